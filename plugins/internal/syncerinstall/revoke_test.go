package syncerinstall

import "testing"

func TestWithoutKeyRevertsAuthorize(t *testing.T) {
	const line = `restrict,command="` + helperPath + `" ssh-ed25519 AAAA ` + keyMarker
	for _, before := range []string{"", "ssh-ed25519 BBBB anna\n", "ssh-ed25519 CCCC " + keyMarker + "\n# a comment\n"} {
		if got := withoutKey(authorize([]byte(before), line)); string(got) != before {
			t.Errorf("got %q, want %q", got, before)
		}
	}
}
