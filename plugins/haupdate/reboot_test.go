package haupdate

import "testing"

func TestOnlyTheSameArgumentsAreTheSameRequest(t *testing.T) {
	first := rebootFlags{Reboot: always, Command: "true", Hosts: []string{"a", "b"}}
	for name, c := range map[string]struct {
		flags rebootFlags
		same  bool
	}{
		"another order":   {rebootFlags{Reboot: always, Command: "true", Hosts: []string{"b", "a"}}, true},
		"another command": {rebootFlags{Reboot: always, Command: "false", Hosts: first.Hosts}, false},
		"other hosts":     {rebootFlags{Reboot: always, Command: "true"}, false},
	} {
		if same := c.flags.request() == first.request(); same != c.same {
			t.Errorf("%s: got %t", name, same)
		}
	}
}
