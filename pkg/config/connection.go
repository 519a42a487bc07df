package config

import (
	"cmp"
	"fmt"
	"net"
	"strconv"

	"github.com/kubectl-ha/kubectl-ha/pkg/ipaddr"
)

// Connection describes how to connect to a machine. Exactly one of its fields is set.
type Connection struct {
	SSH       *SSH
	OpenSSH   *OpenSSH
	Localhost bool

	forwarded bool // see Forwarded
}

// fields declares the fields of a connection, which are part of a host's entry.
func (c *Connection) fields(m mapping) {
	optionalField(m, "ssh", &c.SSH, (*SSH).fields)
	optionalField(m, "openSSH", &c.OpenSSH, (*OpenSSH).fields)
	boolField(m, "localhost", &c.Localhost, value.localhost)
	m.check(c.checkSingle)
}

// SSH is a connection whose settings come from the cluster file.
type SSH struct {
	Address string // hostname or IP address, without brackets
	User    string
	Port    int
	KeyPath string         // absolute after Load; default: the SSH agent's keys and ssh's default identity files
	HostKey string         // the only host key to accept, such as "ssh-ed25519 AAAA…"; default: the keys in known_hosts
	Bastion *SSH           // the machine to connect through, or nil
	Options map[string]any // options of ssh_config, which take precedence over the file

	OtherKeys []string // more private key files to try if KeyPath is empty
}

func (s *SSH) fields(m mapping) {
	textField(m, "address", &s.Address, value.sshAddress)
	textField(m, "user", &s.User, func(v value) string { return cmp.Or(v.user(), defaultUser) })
	portField(m, "port", &s.Port, defaultSSHPort)
	textField(m, "keyPath", &s.KeyPath, value.local)
	textField(m, "hostKey", &s.HostKey, value.hostKey)
	optionalField(m, "bastion", &s.Bastion, (*SSH).fields)
	m.field("options", func(v value) { s.Options = v.sshOptions() }, func() any { return s.Options })
}

// OpenSSH is a connection whose settings come from ssh_config.
type OpenSSH struct {
	Address    string // hostname, IP address or alias in ssh_config
	User       string // default: from ssh_config
	Port       int    // default: from ssh_config
	KeyPath    string
	ConfigPath string
	Options    map[string]any
}

func (o *OpenSSH) fields(m mapping) {
	textField(m, "address", &o.Address, value.openSSHAddress)
	textField(m, "user", &o.User, value.user)
	portField(m, "port", &o.Port, 0)
	textField(m, "keyPath", &o.KeyPath, value.local)
	textField(m, "configPath", &o.ConfigPath, value.local)
	m.field("options", func(v value) { o.Options = v.sshOptions() }, func() any { return o.Options })
	m.field("disableMultiplexing", func(v value) { v.boolean() }, func() any { return nil }) // from k0sctl; we always use one connection
}

// Address returns the address without user and port. For localhost, it's "127.0.0.1".
func (c Connection) Address() string {
	switch {
	case c.SSH != nil:
		return c.SSH.Address
	case c.OpenSSH != nil:
		return c.OpenSSH.Address
	case c.Localhost:
		return "127.0.0.1"
	}
	return ""
}

// String returns "user@address:port" or "localhost". It leaves out parts that come from ssh_config.
func (c Connection) String() string {
	switch {
	case c.SSH != nil:
		return endpoint(c.SSH.User, c.SSH.Address, c.SSH.Port)
	case c.OpenSSH != nil:
		return endpoint(c.OpenSSH.User, c.OpenSSH.Address, c.OpenSSH.Port)
	case c.Localhost:
		return "localhost"
	}
	return "no connection"
}

// ID is like String, but differs for hosts that have the same address behind different bastions.
func (c Connection) ID() string {
	if c.SSH != nil && c.SSH.Bastion != nil {
		return c.String() + " via " + Connection{SSH: c.SSH.Bastion}.ID()
	}
	return c.String()
}

// key returns a text that's the same for all connections to the same port of the same machine.
func (c Connection) key() string {
	switch {
	case c.SSH != nil:
		key := fmt.Sprintf("%s %d", ipaddr.Canonical(c.SSH.Address), c.SSH.Port)
		if c.SSH.Bastion != nil {
			key += " via " + Connection{SSH: c.SSH.Bastion}.key()
		}
		return key
	case c.OpenSSH != nil:
		return fmt.Sprintf("%s %d", ipaddr.Canonical(c.OpenSSH.Address), cmp.Or(c.OpenSSH.Port, defaultSSHPort))
	}
	return c.String()
}

// Forwarded reports whether the address belongs to a gateway, which forwards different ports to different hosts.
func (c Connection) Forwarded() bool { return c.forwarded }

// LeadsTo reports whether both connections lead to the same port of the same machine.
func (c Connection) LeadsTo(other Connection) bool { return c.key() == other.key() }

// findForwarded marks both connections if they lead to different hosts, although they have the same address.
func findForwarded(a, b *Connection) {
	if SameAddress(a.Address(), b.Address()) && a.port() != b.port() {
		a.forwarded, b.forwarded = true, true
	}
}

// addressOf returns the private address, or else the connection's address, if it's an IP address that other hosts can
// reach.
func addressOf(private string, c Connection) string {
	if private != "" {
		return private
	}
	if address := ipaddr.Canonical(c.Address()); !c.forwarded && checkPeer(address) == nil {
		return address
	}
	return ""
}

func endpoint(user, address string, port int) string {
	s := address
	if port != 0 {
		s = net.JoinHostPort(address, strconv.Itoa(port))
	}
	if user != "" {
		s = user + "@" + s
	}
	return s
}
