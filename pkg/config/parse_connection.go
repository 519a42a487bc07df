package config

import (
	"encoding/base64"
	"errors"
	"fmt"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/kubectl-ha/kubectl-ha/pkg/ipaddr"
)

const (
	defaultUser    = "root"
	defaultSSHPort = 22
)

// checkSingle checks that a host's entry has exactly one connection.
func (c *Connection) checkSingle(f fields) {
	var given []value
	for _, name := range []string{"winRM", "ssh", "openSSH", "localhost"} {
		if v := f.at(name); v.present() && (name != "localhost" || c.Localhost) {
			given = append(given, v)
		}
	}
	switch {
	case len(given) == 0 && !f.lost:
		f.fail("no connection: add ssh, openSSH or localhost")
	case len(given) > 1:
		given[1].fail("there's already a connection in %s: remove one of the two",
			given[0].r.layout.describe(given[0].line))
	}
}

// localhost parses "localhost: true" and "localhost: {enabled: true}".
func (v value) localhost() bool {
	if !v.present() || v.node.Kind != yaml.MappingNode {
		return v.boolean()
	}
	var enabled bool
	v.read(func(m mapping) { boolField(m, "enabled", &enabled, value.boolean) })
	return enabled
}

func (v value) sshAddress() string {
	s, ok := v.required("write the host's IP address or name")
	if !ok {
		return ""
	}
	s = ipaddr.WithoutBrackets(s)
	if err := checkHost(s); err != nil {
		v.fail("%v", err)
	}
	return s
}

func (v value) openSSHAddress() string {
	text, ok := v.required("write the host's IP address, its name, or its alias in ssh_config")
	if ok && (strings.HasPrefix(text, "-") || strings.ContainsFunc(text, isBlank) ||
		strings.ContainsAny(text, shellCharacters)) {
		v.fail("%q isn't a valid address or alias", text)
	}
	return ipaddr.WithoutBrackets(text)
}

// sshOptions parses values for ssh's -o, which can be single values or lists.
func (v value) sshOptions() map[string]any {
	v.expect(form{kind: formMap})
	entries := v.entries()
	if len(entries) == 0 {
		return nil
	}
	options := make(map[string]any, len(entries))
	for _, e := range entries {
		if variableName(e.name) != e.name {
			e.fail("%q isn't a valid option of ssh_config", e.name)
		}
		if e.present() && e.node.Kind == yaml.MappingNode {
			e.fail("must be a single value or a list, but is %s", e.kind())
			continue
		}
		options[e.name] = e.plain()
	}
	return options
}

func (v value) user() string {
	s := v.str()
	if s == "" {
		return ""
	}
	if err := checkUser(s); err != nil {
		v.fail("%v", err)
	}
	return s
}

// shellCharacters aren't allowed in the names of users and hosts, because ssh_config can use those in shell commands
// (ProxyCommand, Match exec). OpenSSH rejects them too, since 9.6.
const shellCharacters = "'`\";&<>|(){}"

func checkUser(s string) error {
	switch {
	case s == "":
		return errors.New("there's no user before the @: add one, or remove the @")
	case strings.HasPrefix(s, "-") || strings.ContainsFunc(s, isBlank) || strings.ContainsAny(s, shellCharacters):
		return fmt.Errorf("%q isn't a valid user name", s)
	}
	return nil
}

func isBlank(r rune) bool { return r == ' ' || isControl(r) }

// hostKey parses a public key in the format of known_hosts, such as "ssh-ed25519 AAAA…".
func (v value) hostKey() string {
	s := v.str()
	if s == "" {
		return ""
	}
	words := strings.Fields(s)
	if len(words) >= 2 {
		if _, err := base64.StdEncoding.DecodeString(words[1]); err == nil {
			return words[0] + " " + words[1]
		}
	}
	v.fail("not a public key: copy it from known_hosts, without the hostname, such as ssh-ed25519 AAAA…")
	return ""
}
