package config

import (
	"bytes"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// Write returns a cluster file for the cluster and its load balancer, which may be nil.
func Write(cluster *Cluster, lb *LoadBalancer) ([]byte, error) {
	documents := []func(mapping){cluster.fields}
	if lb != nil {
		documents = append(documents, lb.fields)
	}
	var b bytes.Buffer
	encoder := yaml.NewEncoder(&b)
	encoder.SetIndent(2)
	for _, d := range documents {
		node, err := written(d)
		if err == nil {
			err = encoder.Encode(node)
		}
		if err != nil {
			return nil, fmt.Errorf("writing the cluster file: %w", err)
		}
	}
	if err := encoder.Close(); err != nil {
		return nil, fmt.Errorf("writing the cluster file: %w", err)
	}
	return b.Bytes(), nil
}

// quotedFlags quotes the words in installFlags that would otherwise be split.
func quotedFlags(flags []string) []string {
	quoted := make([]string, len(flags))
	for i, word := range flags {
		quoted[i] = word
		if words, err := flagWordsOf(word); err != nil || !slices.Equal(words, []string{word}) {
			quoted[i] = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
		}
	}
	return quoted
}

// Portable returns what other machines need to reach the given controllers and the load balancer. If k0s balances the
// load itself, it returns the virtual address instead. Only a key in the home directory keeps its path, with "~",
// because other users may have theirs in the same place.
//
// The result is stored in a ConfigMap, and a user who can write that must not control the hosts (see ParseConfigMap).
// So it has no secrets, host keys, roles, paths on the hosts or settings of HAProxy. Commands read those on the hosts.
func (f *File) Portable(controllers []*HostEntry, home string) (*Cluster, *LoadBalancer) {
	c := &Cluster{Name: portableName(f.Cluster.Name), K0s: K0s{Config: f.Cluster.K0s.Config.ports()}}
	for _, h := range controllers {
		conn := h.Conn.portable(h.Address(), home)
		c.Hosts = append(c.Hosts, &HostEntry{Conn: conn, Role: RoleController, PrivateAddress: h.PrivateAddress})
	}
	if f.LoadBalancer == nil || f.LoadBalancer.Internal() {
		if address := f.Cluster.K0s.Config.VirtualAddress(); f.Cluster.K0s.Config.CPLB() && address != "" {
			balancing := c.K0s.Config.parent("spec", "network", "controlPlaneLoadBalancing", "enabled")
			balancing["enabled"] = true
			balancing["keepalived"] = map[string]any{"vrrpInstances": []any{map[string]any{"virtualIPs": []any{address}}}}
		}
		return c, nil
	}
	lb := &LoadBalancer{Address: f.LoadBalancer.Address, Syncer: newLoadBalancer().Syncer}
	for _, h := range f.LoadBalancer.Hosts {
		address := h.Address()
		if address == "" && len(f.LoadBalancer.Hosts) == 1 {
			address = lb.Address // without hosts, it would be a load balancer that the user manages
		}
		if conn := h.Conn.portable(address, home); !conn.Localhost { // localhost would be a different machine
			lb.Hosts = append(lb.Hosts, &HAProxyEntry{Conn: conn, PrivateAddress: h.PrivateAddress})
		}
	}
	return c, lb
}

// portableName returns the cluster's name with only such characters that it can be part of a file's name.
func portableName(name string) string {
	return regexp.MustCompile(`[^\w.-]`).ReplaceAllString(name, "-")
}

// ports returns the part of the configuration that sets the load balancer's ports.
func (o Object) ports() Object {
	p := Object{}
	for _, port := range []struct {
		number, defaultPort int
		path                []string
	}{
		{o.APIPort(), DefaultAPIPort, []string{"spec", "api", "port"}},
		{o.K0sAPIPort(), DefaultK0sAPIPort, []string{"spec", "api", "k0sApiPort"}},
		{o.KonnectivityPort(), DefaultKonnectivityPort, []string{"spec", "konnectivity", "agentPort"}},
	} {
		if port.number != port.defaultPort {
			p.parent(port.path...)[port.path[len(port.path)-1]] = port.number
		}
	}
	return p
}

// portable returns the connection from another machine. localhost becomes an SSH connection to the host's address.
func (c Connection) portable(address, home string) Connection {
	switch {
	case c.SSH != nil:
		return Connection{SSH: c.SSH.portable(home)}
	case c.OpenSSH != nil:
		o := c.OpenSSH
		return Connection{OpenSSH: &OpenSSH{Address: o.Address, User: o.User, Port: o.Port,
			KeyPath: portablePath(o.KeyPath, home)}}
	case c.Localhost && address != "":
		return Connection{SSH: &SSH{Address: address, User: defaultUser, Port: defaultSSHPort}}
	}
	return c
}

func (s *SSH) portable(home string) *SSH {
	p := &SSH{Address: s.Address, User: s.User, Port: s.Port, KeyPath: portablePath(s.KeyPath, home)}
	if s.Bastion != nil {
		p.Bastion = s.Bastion.portable(home)
	}
	return p
}

func portablePath(path, home string) string {
	if rest, below := strings.CutPrefix(filepath.Clean(path), strings.TrimSuffix(home, "/")+"/"); below && home != "" {
		return "~/" + rest
	}
	return ""
}
