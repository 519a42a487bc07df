package config

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/kubectl-ha/kubectl-ha/pkg/ipaddr"
)

// ParseConfigMap parses the cluster file in the ConfigMap kube-system/kubectl-ha. Messages refer to it by name. A user
// who can write the ConfigMap isn't necessarily an administrator of the hosts or of this machine. So ParseConfigMap
// doesn't allow variables, and only keeps the fields that Portable writes.
func ParseConfigMap(name string, data []byte) (*File, error) {
	s, err := sourceOf(name)
	if err != nil {
		return nil, err
	}
	s.LookupEnv = nil
	docs, problems := documents(name, data)
	r := reader{name: name}
	for _, doc := range docs {
		r.refuseVariables(doc)
	}
	if problems = append(problems, r.problems...); len(problems) > 0 {
		return nil, problems.sorted()
	}
	f, err := s.Parse(data)
	if err != nil {
		return nil, err
	}
	cluster, lb := f.Portable(f.Cluster.Controllers(), s.Home)
	if err := checkConnections(cluster, lb); err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	kept, err := Write(cluster, lb)
	if err != nil {
		return nil, err
	}
	return s.Parse(kept)
}

// refuseVariables reports dollar signs. Portable never writes any.
func (r *reader) refuseVariables(n *yaml.Node) {
	if n.Kind == yaml.ScalarNode && strings.Contains(n.Value, "$") {
		r.fail(n.Line, "", "%q contains a dollar sign, but variables don't work here: write the value itself", n.Value)
	}
	for _, child := range n.Content {
		r.refuseVariables(child)
	}
}

// checkConnections returns an error unless all connections have plain addresses and user names. The user's ssh_config
// can insert them into a command on this machine (ProxyCommand, Match exec).
func checkConnections(cluster *Cluster, lb *LoadBalancer) error {
	var errs []error
	for _, h := range cluster.Hosts {
		errs = append(errs, h.Conn.checkPlain())
	}
	if lb != nil {
		for _, h := range lb.Hosts {
			errs = append(errs, h.Conn.checkPlain())
		}
	}
	return errors.Join(errs...)
}

func (c Connection) checkPlain() error {
	user := ""
	switch {
	case c.SSH != nil:
		user = c.SSH.User
		if c.SSH.Bastion != nil {
			if err := (Connection{SSH: c.SSH.Bastion}).checkPlain(); err != nil {
				return err
			}
		}
	case c.OpenSSH != nil:
		user = c.OpenSSH.User
	default:
		return errors.New("a controller is localhost, which is another machine for each user")
	}
	if _, err := ipaddr.Parse(c.Address()); err != nil && !IsHostName(c.Address()) {
		return fmt.Errorf("%q isn't a valid IP address or hostname", c.Address())
	}
	if user != "" && !IsUserName(user) {
		return fmt.Errorf("%q isn't a valid user name", user)
	}
	return nil
}

// IsUserName reports whether a text from a host or the cluster is a plain user name, optionally with a domain.
func IsUserName(text string) bool {
	return regexp.MustCompile(`^\w[-\w.@]*(\\\w[-\w.@]*)?$`).MatchString(text)
}
