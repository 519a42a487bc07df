package host

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
)

// sshSettings are the settings from ssh_config for one destination. They map a lower-case name to all values, in order.
type sshSettings map[string][]string

// last returns a setting's last value, or the default if it has none.
func (s sshSettings) last(name, defaultValue string) string {
	values := s[name]
	if len(values) == 0 || values[len(values)-1] == "" {
		return defaultValue
	}
	return values[len(values)-1]
}

// all returns all values of a setting that can be repeated.
func (s sshSettings) all(name string) []string { return s[name] }

// words returns the words of a setting that's a list. If the setting is "none", there are none.
func (s sshSettings) words(name string) []string {
	words := strings.Fields(s.last(name, ""))
	if slices.Contains(words, "none") {
		return nil
	}
	return words
}

// agentSocket returns the SSH agent's socket: IdentityAgent from ssh_config, or else $SSH_AUTH_SOCK.
func (s sshSettings) agentSocket() string {
	socket := s.last("identityagent", "SSH_AUTH_SOCK")
	switch {
	case socket == "none":
		return ""
	case socket == "SSH_AUTH_SOCK":
		return os.Getenv("SSH_AUTH_SOCK")
	case strings.HasPrefix(socket, "$"):
		return os.Getenv(strings.Trim(socket, "${}"))
	}
	if expanded, err := expand(socket); err == nil {
		return expanded
	}
	return socket
}

// sshConfig says where the settings for a destination come from.
type sshConfig struct {
	file    string         // instead of ~/.ssh/config and /etc/ssh/ssh_config; empty for those
	options map[string]any // from the cluster file; they take precedence
}

// settings gets the ssh_config settings for a destination from `ssh -G`, which doesn't connect. rig's own parser fails
// if ssh_config contains `Match user` or a ProxyCommand. If ssh isn't installed, settings returns OpenSSH's defaults.
func (from sshConfig) settings(ctx context.Context, s *config.SSH) (sshSettings, error) {
	program, err := exec.LookPath("ssh")
	if err != nil {
		if from.file != "" || len(from.options) > 0 {
			return nil, fmt.Errorf("reading %s: %w: install OpenSSH's client", cmp.Or(from.file, "the options of "+
				"ssh_config"), err)
		}
		return defaultSettings(s), nil
	}
	args := []string{"-G"}
	if from.file != "" {
		args = append(args, "-F", from.file)
	}
	for _, name := range slices.Sorted(maps.Keys(from.options)) {
		if value := optionValue(name, from.options[name]); value != "" {
			args = append(args, "-o", name+"="+value)
		}
	}
	if s.User != "" {
		args = append(args, "-l", s.User)
	}
	if s.Port != 0 && s.Port != 22 { // 22 may just be the cluster file's default, so ssh_config can override it
		args = append(args, "-p", strconv.Itoa(s.Port))
	}
	output, err := exec.CommandContext(ctx, program, append(args, "--", s.Address)...).Output()
	var failed *exec.ExitError
	switch {
	case ctx.Err() != nil:
		err = context.Cause(ctx)
	case errors.As(err, &failed):
		err = errors.New(strings.TrimSpace(string(failed.Stderr)))
	}
	if err != nil {
		return nil, fmt.Errorf("reading the SSH configuration for %s: %w", s.Address, err)
	}
	return parseSettings(output), nil
}

// optionValue converts a value to the format of ssh_config(5).
func optionValue(name string, value any) string {
	switch v := value.(type) {
	case nil:
		return ""
	case bool:
		if v {
			return "yes"
		}
		return "no"
	case []any:
		separator := " "
		if lower := strings.ToLower(name); strings.HasSuffix(lower, "algorithms") || slices.Contains(commaLists(), lower) {
			separator = ","
		}
		words := make([]string, len(v))
		for i, word := range v {
			words[i] = optionValue(name, word)
		}
		return strings.Join(words, separator)
	}
	return fmt.Sprint(value)
}

// commaLists returns the options whose values are separated by commas, besides those that end with "algorithms".
func commaLists() []string {
	return []string{"ciphers", "macs", "proxyjump", "preferredauthentications", "kbdinteractivedevices"}
}

// parseSettings parses the output of `ssh -G`, which has a name and a value on each line.
func parseSettings(output []byte) sshSettings {
	settings := sshSettings{}
	for line := range bytes.Lines(output) {
		name, value, _ := strings.Cut(strings.TrimSpace(string(line)), " ")
		if name != "" {
			settings[name] = append(settings[name], value)
		}
	}
	return settings
}

// defaultSettings returns those of OpenSSH's defaults that we need.
func defaultSettings(s *config.SSH) sshSettings {
	settings := sshSettings{
		"identityfile":         {"~/.ssh/id_ed25519", "~/.ssh/id_ecdsa", "~/.ssh/id_rsa"},
		"userknownhostsfile":   {"~/.ssh/known_hosts ~/.ssh/known_hosts2"},
		"globalknownhostsfile": {"/etc/ssh/ssh_known_hosts /etc/ssh/ssh_known_hosts2"},
	}
	if s.Port != 0 {
		settings["port"] = []string{strconv.Itoa(s.Port)}
	}
	return settings
}

// knownHostsFiles returns the known_hosts files. New keys are added to the first one. It treats an empty
// $SSH_KNOWN_HOSTS like an unset one, while rig would stop verifying host keys.
func (c *Connector) knownHostsFiles(settings sshSettings) ([]string, error) {
	if len(c.KnownHosts) > 0 {
		return expandAll(c.KnownHosts)
	}
	if path := os.Getenv("SSH_KNOWN_HOSTS"); path != "" {
		return expandAll([]string{path})
	}
	return expandAll(slices.Concat(settings.words("userknownhostsfile"), settings.words("globalknownhostsfile")))
}

func expandAll(paths []string) ([]string, error) {
	var all []string
	for _, path := range paths {
		expanded, err := expand(path)
		if err != nil {
			return nil, err
		}
		all = append(all, expanded)
	}
	return all, nil
}

// expand replaces a leading "~/".
func expand(path string) (string, error) {
	rest, ok := strings.CutPrefix(path, "~/")
	if !ok {
		return path, nil
	}
	home, err := os.UserHomeDir()
	if err != nil {
		return "", fmt.Errorf("expanding %s: %w", path, err)
	}
	return filepath.Join(home, rest), nil
}
