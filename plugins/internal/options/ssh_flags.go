package options

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/pflag"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
)

// SSHFlags say how to connect to hosts where the cluster file doesn't.
type SSHFlags struct {
	SSHUser   string
	SSHKey    string
	SSHPort   int // 0 uses the port from ssh_config
	SSHConfig string
}

func (f *SSHFlags) addSSHFlags(flags *pflag.FlagSet) {
	flags.StringVar(&f.SSHKey, "ssh-key", "", "private key for hosts that have no keyPath in the cluster file")
	flags.StringVar(&f.SSHUser, "ssh-user", "", "user for hosts that aren't in the cluster file")
	flags.IntVar(&f.SSHPort, "ssh-port", 0, "port of hosts that aren't in the cluster file")
	flags.StringVar(&f.SSHConfig, "ssh-config", "", "file to use instead of ~/.ssh/config and /etc/ssh/ssh_config")
}

func (f *SSHFlags) validateSSHFlags() error {
	if f.SSHPort < 0 || f.SSHPort > 65535 {
		return fmt.Errorf("--ssh-port=%d: want a port number", f.SSHPort)
	}
	return nil
}

// targets adds --ssh-user and --ssh-port to hosts from the command line, [USER@]HOST[:PORT], that have none.
func (f *SSHFlags) targets(hosts []string) []string {
	completed := make([]string, len(hosts))
	for i, target := range hosts {
		completed[i] = config.CompleteTarget(target, f.SSHUser, f.SSHPort)
	}
	return completed
}

// addKey gives --ssh-key to the hosts of a file that have no key.
func (f *SSHFlags) addKey(file *config.File) {
	add := func(c config.Connection) {
		switch {
		case c.SSH != nil:
			c.SSH.KeyPath = cmp.Or(c.SSH.KeyPath, f.key())
		case c.OpenSSH != nil:
			c.OpenSSH.KeyPath = cmp.Or(c.OpenSSH.KeyPath, f.key())
		}
	}
	for _, h := range file.Cluster.Hosts {
		add(h.Conn)
	}
	if file.LoadBalancer != nil {
		for _, h := range file.LoadBalancer.Hosts {
			add(h.Conn)
		}
	}
}

// Connection returns the SSH settings for a host if only its address is known.
func (f *SSHFlags) Connection(address string) config.Connection {
	return config.Connection{SSH: &config.SSH{Address: address, User: f.SSHUser, Port: f.SSHPort, KeyPath: f.SSHKey}}
}

// Override applies the flags to a connection from the ConfigMap kubectl-ha. Another user may have written the
// ConfigMap, so it drops the paths of keys that don't exist on this machine. ssh_config then selects the key.
func (f *SSHFlags) Override(c config.Connection) config.Connection {
	switch {
	case c.SSH != nil:
		s := *c.SSH
		s.User, s.Port = cmp.Or(f.SSHUser, s.User), cmp.Or(f.SSHPort, s.Port)
		s.KeyPath = cmp.Or(f.key(), ifExists(s.KeyPath))
		if s.Bastion != nil {
			bastion := *s.Bastion
			bastion.KeyPath = ifExists(bastion.KeyPath)
			s.Bastion = &bastion
		}
		c.SSH = &s
	case c.OpenSSH != nil:
		o := *c.OpenSSH
		o.User, o.Port = cmp.Or(f.SSHUser, o.User), cmp.Or(f.SSHPort, o.Port)
		o.KeyPath = cmp.Or(f.key(), ifExists(o.KeyPath))
		c.OpenSSH = &o
	}
	return c
}

// key returns the absolute path of --ssh-key.
func (f *SSHFlags) key() string {
	if f.SSHKey == "" {
		return ""
	}
	path, err := filepath.Abs(f.SSHKey)
	if err != nil {
		return f.SSHKey // the current directory was deleted; opening the key reports the error
	}
	return path
}

// ifExists returns the path if it's a regular file, or else an empty string.
func ifExists(path string) string {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return ""
	}
	return path
}
