package config

import (
	"maps"
	"reflect"
	"slices"
	"strings"
)

// ConnectionsTo returns the ways to connect to a host that isn't in the file: with the settings of each host in the
// file, and then with ssh_config alone.
func (c *Cluster) ConnectionsTo(address string) []Connection {
	var all []Connection
	add := func(conn Connection) {
		if !slices.ContainsFunc(all, func(other Connection) bool { return reflect.DeepEqual(conn, other) }) {
			all = append(all, conn)
		}
	}
	for _, h := range c.Hosts {
		if !h.Conn.Localhost {
			add(h.Conn.to(address))
		}
	}
	add(Connection{SSH: &SSH{Address: address}})
	return all
}

// to returns the connection to another host with the same settings.
func (c Connection) to(address string) Connection {
	if c.OpenSSH != nil {
		o := *c.OpenSSH
		o.Address, o.Options = address, maps.Clone(o.Options)
		maps.DeleteFunc(o.Options, func(name string, _ any) bool {
			return slices.Contains([]string{"hostname", "hostkeyalias"}, strings.ToLower(name)) // these are about a single host
		})
		return Connection{OpenSSH: &o}
	}
	s := *c.SSH
	s.Address, s.HostKey = address, ""
	return Connection{SSH: &s}
}
