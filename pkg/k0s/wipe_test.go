package k0s

import (
	"errors"
	"os/exec"
	"reflect"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

const listData = "ls -A /data 2>/dev/null | head -n 1"

func TestWipe(t *testing.T) {
	remove := shell.Remove("/etc/cni").String() + " && " + removeEmptyDirs
	m := newMachine(t, map[string]answer{listData: {output: "bin\n"}, leftovers: {output: "/etc/cni\n/etc/k0s/k0s.yaml"}, remove: {}})
	m.files[TokenPath] = file{"secret", 0o600}
	node := &Instance{Conn: m, DataDir: "/data"}
	if data, err := node.HasData(t.Context()); err != nil || !data {
		t.Errorf("got %v, %v", data, err)
	}
	if got, err := node.Leftovers(t.Context()); err != nil || !reflect.DeepEqual(got, []string{"/etc/cni", "/etc/k0s/k0s.yaml"}) {
		t.Errorf("got %q, %v", got, err)
	}
	if err := node.Wipe(t.Context(), "/etc/cni"); err != nil || m.files[TokenPath].data != UsedToken {
		t.Errorf("the token wasn't overwritten: %v, %v", err, m.files)
	}
	m.answers = map[string]answer{listData: {}, leftovers: {}, remove: {err: errBroken}}
	if data, err := node.HasData(t.Context()); err != nil || data {
		t.Errorf("got %v, %v", data, err)
	}
	if got, err := node.Leftovers(t.Context()); err != nil || len(got) > 0 {
		t.Errorf("got %q, %v", got, err)
	}
	if err := node.Wipe(t.Context(), "/etc/cni"); !errors.Is(err, errBroken) {
		t.Errorf("got %v", err)
	}
}

func TestScriptsHaveValidSyntax(t *testing.T) {
	m := newMachine(t, nil)
	node := &Instance{Conn: m, DataDir: "/it's data"}
	_, _ = node.Leftovers(t.Context())
	_, _ = node.HasData(t.Context())
	_ = node.Wipe(t.Context())
	_ = node.EndAPIConnections(t.Context())
	_ = node.ReleaseAddress(t.Context())
	if len(m.commands) != 5 {
		t.Errorf("got %d commands, want 5", len(m.commands))
	}
	for _, command := range m.commands {
		check := exec.Command("sh", "-n")
		check.Stdin = strings.NewReader(command)
		if out, err := check.CombinedOutput(); err != nil {
			t.Errorf("%v: %s\n%s", err, out, command)
		}
	}
}
