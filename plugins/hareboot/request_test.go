package hareboot

import "testing"

func TestOnlyTheSameArgumentsAreTheSameRequest(t *testing.T) {
	first := request{Command: "true", Hosts: []string{"a", "b"}}
	for name, c := range map[string]struct {
		flags request
		same  bool
	}{
		"another order":   {request{Command: "true", Hosts: []string{"b", "a"}}, true},
		"another command": {request{Command: "false", Hosts: first.Hosts}, false},
		"other hosts":     {request{Command: "true"}, false},
	} {
		if same := c.flags.id() == first.id(); same != c.same {
			t.Errorf("%s: got %t", name, same)
		}
	}
}
