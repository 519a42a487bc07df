package config

import (
	"cmp"
	"fmt"
	"net"
	"strconv"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/ipaddr"
)

// parseTarget parses [USER@]HOST[:PORT]. An IPv6 address with a port needs brackets. Missing parts are empty.
func parseTarget(text string) (*SSH, error) {
	target := &SSH{Address: text}
	if user, rest, found := cutLast(text, "@"); found {
		if err := checkUser(user); err != nil {
			return nil, err
		}
		target.User, target.Address = user, rest
	}
	if host, port, ok := hostPort(target.Address); ok {
		target.Address = host
		if _, err := fmt.Sscanf(port, "%d", &target.Port); err != nil || target.Port == 0 {
			return nil, fmt.Errorf("port %s is out of range: use a number from 1 to 65535", port)
		}
	}
	target.Address = ipaddr.WithoutBrackets(target.Address)
	if err := checkHost(target.Address); err != nil {
		return nil, fmt.Errorf("%w. Use the format [USER@]HOST[:PORT]", err)
	}
	return target, nil
}

// CheckTarget returns an error if a host on the command line isn't in the format [USER@]HOST[:PORT].
func CheckTarget(text string) error {
	if _, err := parseTarget(text); err != nil {
		return fmt.Errorf("host %q: %w", text, err)
	}
	return nil
}

// CompleteTarget adds a user and a port to [USER@]HOST[:PORT] where it has none. They can be empty.
func CompleteTarget(text, user string, port int) string {
	target, err := parseTarget(text)
	if err != nil {
		return text // reading it reports the error
	}
	if target.Port == 0 && port != 0 {
		text = net.JoinHostPort(target.Address, strconv.Itoa(port))
		user, target.User = cmp.Or(target.User, user), ""
	}
	if target.User == "" && user != "" {
		text = user + "@" + text
	}
	return text
}

// Find returns the host for [USER@]HOST[:PORT], or nil. HOST can be the connection's address, privateAddress or
// hostname. If several hosts have the same address, the port selects one.
func (c *Cluster) Find(target string) *HostEntry {
	wanted, err := parseTarget(target)
	if err != nil {
		return nil
	}
	for _, h := range c.Hosts {
		named := SameAddress(wanted.Address, h.Conn.Address()) || SameAddress(wanted.Address, h.PrivateAddress) ||
			strings.EqualFold(wanted.Address, h.Hostname)
		if named && (wanted.Port == 0 || wanted.Port == h.Conn.port()) {
			return h
		}
	}
	return nil
}

// port returns the SSH port. For openSSH, ssh_config can override it.
func (c Connection) port() int {
	switch {
	case c.SSH != nil:
		return c.SSH.Port
	case c.OpenSSH != nil:
		return cmp.Or(c.OpenSSH.Port, defaultSSHPort)
	}
	return 0
}
