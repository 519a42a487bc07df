package syncerinstall

import (
	"bytes"
	"crypto/ed25519"
	"net/netip"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
)

const ourLine = `restrict,command="/usr/local/lib/kubectl-ha/ha-lb-helper" ssh-ed25519 AAAA kubectl-ha:ha-syncer`

func TestAuthorizeKeepsOtherLines(t *testing.T) {
	old := `restrict,command="sudo -n /usr/local/lib/kubectl-ha/ha-lb-helper" ssh-ed25519 BBBB kubectl-ha:ha-syncer`
	for name, c := range map[string]struct{ before, after string }{
		"no file":                              {"", ourLine + "\n"},
		"another key":                          {"ssh-ed25519 CCCC anna\n", "ssh-ed25519 CCCC anna\n" + ourLine + "\n"},
		"no newline at the end":                {"ssh-ed25519 CCCC anna", "ssh-ed25519 CCCC anna\n" + ourLine + "\n"},
		"already there":                        {"# c\n" + ourLine + "\n\nssh-rsa x\n", "# c\n" + ourLine + "\n\nssh-rsa x\n"},
		"old line":                             {"a\n" + old + "\nb\n", "a\n" + ourLine + "\nb\n"},
		"old line without newline":             {"a\n" + old, "a\n" + ourLine + "\n"},
		"two old lines":                        {old + "\r\na\n" + old + "\n", ourLine + "\na\n"},
		"user's own key with the same comment": {"ssh-ed25519 CCCC kubectl-ha:ha-syncer\n", "ssh-ed25519 CCCC kubectl-ha:ha-syncer\n" + ourLine + "\n"},
		"old line, commented out":              {"#" + old + "\n", "#" + old + "\n" + ourLine + "\n"},
		"binary data":                          {"\x00\xff\r\n\n  \n", "\x00\xff\r\n\n  \n" + ourLine + "\n"},
	} {
		t.Run(name, func(t *testing.T) {
			if got := string(authorize([]byte(c.before), ourLine)); got != c.after {
				t.Errorf("got\n%q\nwant\n%q", got, c.after)
			}
		})
	}
}

func FuzzAuthorize(f *testing.F) {
	f.Add([]byte("ssh-rsa x\n" + ourLine + "\r\n" + ourLine))
	f.Add([]byte("\xff"))
	f.Fuzz(func(t *testing.T, before []byte) {
		after := authorize(before, ourLine)
		if !bytes.Equal(after, authorize(after, ourLine)) {
			t.Errorf("%q changes again the second time", before)
		}
		others := func(text []byte) (all []byte) {
			for line := range bytes.Lines(text) {
				if !isKeyLine(line) {
					all = append(all, line...)
				}
			}
			return all
		}
		kept := others(before)
		if len(kept) > 0 && !bytes.HasSuffix(kept, []byte("\n")) { // the syncer's line follows
			kept = append(kept, '\n')
		}
		if !bytes.Equal(others(after), kept) {
			t.Errorf("%q became %q", before, after)
		}
		if bytes.Count(after, []byte(ourLine+"\n")) != 1+bytes.Count(others(before), []byte(ourLine+"\n")) {
			t.Errorf("%q doesn't have the line exactly once", after)
		}
	})
}

// testKey returns a public key.
func testKey(t *testing.T) ssh.PublicKey {
	t.Helper()
	key, err := ssh.NewPublicKey(ed25519.PublicKey(bytes.Repeat([]byte{1}, ed25519.PublicKeySize)))
	if err != nil {
		t.Fatal(err)
	}
	return key
}

func TestAccess(t *testing.T) {
	key := testKey(t)
	text := strings.TrimSpace(string(ssh.MarshalAuthorizedKey(key)))
	root := &access{user: "root", file: "/root/.ssh/authorized_keys", address: netip.MustParseAddrPort("10.10.4.10:22"), hostKeys: []ssh.PublicKey{key}}
	ops := &access{user: "ops", file: "/home/ops/.ssh/authorized_keys", address: netip.MustParseAddrPort("[fd00::1]:2222"), hostKeys: []ssh.PublicKey{key}}
	for got, want := range map[string]string{
		root.keyLine(key):          `restrict,command="/usr/local/lib/kubectl-ha/ha-lb-helper" ` + text + ` kubectl-ha:ha-syncer`,
		ops.keyLine(key):           `restrict,command="sudo -n /usr/local/lib/kubectl-ha/ha-lb-helper" ` + text + ` kubectl-ha:ha-syncer`,
		string(root.sudoersRule()): "",
		string(ops.sudoersRule()): "# Lets the syncer's SSH key in /home/ops/.ssh/authorized_keys run the helper.\n" +
			`ops ALL=(root) NOPASSWD: /usr/local/lib/kubectl-ha/ha-lb-helper ""` + "\n",
		root.target():     "root@10.10.4.10:22",
		ops.target():      "ops@[fd00::1]:2222",
		root.knownHosts(): "10.10.4.10 " + text + "\n",
		ops.knownHosts():  "[fd00::1]:2222 " + text + "\n",
	} {
		if got != want {
			t.Errorf("got  %q\nwant %q", got, want)
		}
	}
	doas := &access{user: "ops", doas: true}
	if line := doas.keyLine(key); !strings.Contains(line, `command="doas -n /usr/`) || doas.sudoersRule() != nil {
		t.Errorf("with doas: got %q and the rule %q", line, doas.sudoersRule())
	}
	if lines := ops.lines("lb", key); len(lines) != 2 {
		t.Errorf("got changes %q", lines)
	}
	ops.keys, ops.sudoers = authorize(nil, ops.keyLine(key)), append([]byte(quietSudo), ops.sudoersRule()...)
	if lines := ops.lines("lb", key); len(lines) != 0 {
		t.Errorf("got changes %q", lines)
	}
}

func TestReadAccess(t *testing.T) {
	hostKey := string(ssh.MarshalAuthorizedKey(testKey(t)))
	answers := func(user, home, keys string) func(string) (string, error) {
		return func(command string) (string, error) {
			switch {
			case strings.HasPrefix(command, "echo "):
				return user, nil
			case strings.HasPrefix(command, "getent passwd "):
				return home, nil
			case strings.HasPrefix(command, "cat /etc/ssh/"):
				return keys, nil
			case strings.HasSuffix(command, " ops"), strings.HasSuffix(command, " sync"):
				return "what the user can read", nil
			}
			return "", nil
		}
	}
	for name, c := range map[string]struct {
		asked, user, home, keys string
		want, problem           string
	}{
		"user of the connection":     {"", "ops", "/home/ops", hostKey + hostKey, "ops@10.10.4.10:22", ""},
		"user from the cluster file": {"sync", "ops", "/home/sync", hostKey, "sync@10.10.4.10:22", ""},
		"user doesn't exist":         {"sync", "ops", "~sync", hostKey, "", `user "sync" doesn't exist`},
		"invalid host keys":          {"", "root", "/root", "nonsense", "", "reading its host keys"},
	} {
		t.Run(name, func(t *testing.T) {
			w := machinetest.New(t, machinetest.ClusterFile)
			w.Hosts["10.10.4.10"].Answer = answers(c.user, c.home, c.keys)
			a, err := readAccess(t.Context(), balanced(t, w).Hosts[0], c.asked)
			if c.problem != "" {
				if err == nil || !strings.Contains(err.Error(), c.problem) {
					t.Errorf("got %v, want %s", err, c.problem)
				}
				return
			}
			if err != nil || a.target() != c.want || a.file != c.home+"/.ssh/authorized_keys" || string(a.keys) != "what the user can read" {
				t.Errorf("got %+v, %v", a, err)
			}
		})
	}
}
