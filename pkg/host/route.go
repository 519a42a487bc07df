package host

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/crypto/ssh"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
)

// hop is a host or bastion, with its settings from the cluster file and ssh_config.
type hop struct {
	user    string
	address string // host name or IP address, without brackets
	port    int
	alias   string // HostKeyAlias from ssh_config

	keyPath        string   // keyPath from the cluster file; if set, no other key is used
	identities     []string // identity files from ssh_config or ssh's defaults
	otherKeys      []string // other hosts' keys from the cluster file
	identitiesOnly bool
	agent          string // socket of the SSH agent, if there's one

	pinned         ssh.PublicKey // hostKey from the cluster file
	knownHosts     []string
	hashKnownHosts bool
	revokedKeys    string // RevokedHostKeys from ssh_config, if set

	proxyCommand string // ProxyCommand from ssh_config, if set; only for the first hop
}

func (h hop) portString() string { return strconv.Itoa(h.port) }

// String returns "user@address:port".
func (h hop) String() string { return h.user + "@" + net.JoinHostPort(h.address, h.portString()) }

// maxHops limits the number of bastions, so that a ProxyJump loop in ssh_config ends.
const maxHops = 8

// route returns the hops to a host, with the bastions first. A bastion in the cluster file overrides ssh_config's
// ProxyJump.
func (c *Connector) route(ctx context.Context, s *config.SSH, from sshConfig) ([]hop, error) {
	return c.routeThrough(ctx, s, from, maxHops)
}

func (c *Connector) routeThrough(ctx context.Context, s *config.SSH, from sshConfig, depth int) ([]hop, error) {
	if depth == 0 {
		return nil, fmt.Errorf("more than %d bastions: check ssh_config for a ProxyJump loop", maxHops)
	}
	if err := checkDestination(s); err != nil {
		return nil, err
	}
	settings, err := from.settings(ctx, s)
	if err != nil {
		return nil, err
	}
	hop, err := c.resolve(s, settings)
	if err != nil {
		return nil, err
	}
	var before []*config.SSH
	switch {
	case s.Bastion != nil:
		before = append(before, s.Bastion)
	case settings.last("proxycommand", "none") != "none":
		hop.proxyCommand = strings.NewReplacer("%%", "%", "%h", hop.address, "%n", s.Address, "%p", hop.portString(),
			"%r", hop.user).
			Replace(settings.last("proxycommand", ""))
	default:
		for jump := range strings.SplitSeq(settings.last("proxyjump", ""), ",") {
			if jump == "" || jump == "none" {
				continue
			}
			bastion, err := parseJump(jump, hop.user)
			if err != nil {
				return nil, err
			}
			before = append(before, bastion)
		}
	}
	var hops []hopList
	for _, bastion := range before {
		through, err := c.routeThrough(ctx, bastion, sshConfig{file: from.file, options: bastion.Options}, depth-1)
		if err != nil {
			return nil, fmt.Errorf("bastion %s: %w", bastion.Address, err)
		}
		hops = append(hops, through)
	}
	return append(slices.Concat(hops...), hop), nil
}

// checkDestination refuses an address or user that a shell would interpret. ssh_config can put both into commands on
// this machine, with ProxyCommand and `Match exec`. OpenSSH only checks that since version 9.6.
func checkDestination(s *config.SSH) error {
	special := func(r rune) bool { return r <= ' ' || strings.ContainsRune("'\"`$;&|<>(){}*?/", r) }
	for _, word := range []string{s.Address, strings.TrimSuffix(s.User, "$")} {
		if strings.HasPrefix(word, "-") || strings.ContainsFunc(word, special) {
			return fmt.Errorf("%q isn't a valid address or user for SSH", word)
		}
	}
	return nil
}

type hopList = []hop

// parseJump parses one entry of ProxyJump: [ssh://][user@]host[:port].
func parseJump(jump, user string) (*config.SSH, error) {
	s := &config.SSH{User: user}
	rest := strings.TrimSuffix(strings.TrimPrefix(jump, "ssh://"), "/")
	if at := strings.LastIndex(rest, "@"); at >= 0 {
		s.User, rest = rest[:at], rest[at+1:]
	}
	s.Address = strings.Trim(rest, "[]")
	if host, port, err := net.SplitHostPort(rest); err == nil {
		n, err := strconv.ParseUint(port, 10, 16)
		if err != nil {
			return nil, fmt.Errorf("reading ProxyJump %q: %q isn't a port number", jump, port)
		}
		s.Address, s.Port = host, int(n)
	}
	if s.Address == "" {
		return nil, fmt.Errorf("reading ProxyJump %q: it has no host", jump)
	}
	return s, nil
}

// resolve combines the settings from the cluster file and ssh_config. The cluster file takes precedence. resolve
// ignores settings that weaken the verification of host keys: StrictHostKeyChecking, VerifyHostKeyDNS and
// NoHostAuthenticationForLocalhost.
func (c *Connector) resolve(s *config.SSH, settings sshSettings) (hop, error) {
	h := hop{
		user:           settings.last("user", "root"),
		address:        settings.last("hostname", s.Address),
		alias:          settings.last("hostkeyalias", ""),
		keyPath:        s.KeyPath,
		identitiesOnly: settings.last("identitiesonly", "no") == "yes",
		agent:          settings.agentSocket(),
		hashKnownHosts: settings.last("hashknownhosts", "no") == "yes",
	}
	if s.User != "" {
		h.user = s.User
	}
	var err error
	if h.port, err = strconv.Atoi(settings.last("port", "22")); err != nil {
		return hop{}, fmt.Errorf("reading the SSH configuration for %s: port: %w", s.Address, err)
	}
	if s.HostKey != "" {
		if h.pinned, err = parseHostKey(s.HostKey); err != nil {
			return hop{}, err
		}
	}
	if h.identities, err = expandAll(settings.all("identityfile")); err != nil {
		return hop{}, err
	}
	if h.otherKeys, err = expandAll(s.OtherKeys); err != nil {
		return hop{}, err
	}
	if h.knownHosts, err = c.knownHostsFiles(settings); err != nil {
		return hop{}, err
	}
	if revoked := settings.last("revokedhostkeys", "none"); revoked != "none" {
		if h.revokedKeys, err = expand(revoked); err != nil {
			return hop{}, err
		}
	}
	return h, nil
}
