package report

import (
	"io"
	"strings"
	"testing"
)

func TestSpelling(t *testing.T) {
	separate := Spelling{Plugins: map[string]string{"init": "ha-init", "etcd-members": "etcd-members"}}
	program := Spelling{Program: []string{"./kubectl-ha"}}
	for _, c := range []struct {
		spelling   Spelling
		line, want string
	}{
		{Spelling{}, "kubectl ha init -f x", "kubectl ha init -f x"},
		{separate, "kubectl ha init -f x", "kubectl ha-init -f x"},
		{separate, "kubectl ha etcd-members defrag", "kubectl etcd-members defrag"},
		{separate, "kubectl ha apply -f x", "kubectl ha apply -f x"},
		{program, "kubectl ha apply -f x", "./kubectl-ha apply -f x"},
		{program, "kubectl get nodes", "kubectl get nodes"},
	} {
		var text strings.Builder
		out := NewFilter(&text)
		Respell(out, c.spelling)
		if _, err := io.WriteString(out, "run "+c.line+"\n"); err != nil || text.String() != "run "+c.want+"\n" {
			t.Errorf("got the text %q, %v; want %q", text.String(), err, c.want)
		}
		if got := strings.Join(Command(out, strings.Fields(c.line)), " "); got != c.want {
			t.Errorf("got the command %q, want %q", got, c.want)
		}
	}
}
