package lab

import (
	"errors"
	"fmt"
	"io"
	"net/netip"
	"regexp"
)

// Flavour is what a host has installed when it's new.
type Flavour string

// The flavours of hosts.
const (
	// Bare is a server without HAProxy. apt-get can install that without a network.
	Bare Flavour = "bare"
	// HAProxy is a server that runs Debian's HAProxy, with the package's default configuration.
	HAProxy Flavour = "haproxy"
	// RPM is a server that's similar to RHEL: it has dnf instead of apt-get, and runs firewalld. dnf can install HAProxy and
	// keepalived without a network.
	RPM Flavour = "rpm"
	// Hardened is a bare server with Debian 13 and settings from the CIS benchmarks. sshd allows no forwarding and one
	// session in each connection. ufw only allows SSH, /tmp has noexec, the umask is 027, and logins print a greeting.
	Hardened Flavour = "hardened"
	// Alpine is a server that's similar to Alpine Linux: it has OpenRC, BusyBox's tools and doas, but no bash. sshd allows
	// no TCP forwarding. It has no package manager, so HAProxy is installed, but not running.
	Alpine Flavour = "alpine"
	// K0s is a bare server with a k0s executable, which isn't running.
	K0s Flavour = "k0s"
)

// HostSpec describes a host in a lab.
type HostSpec struct {
	// Name is the host's hostname.
	Name string
	// Octets are the last two octets of the host's address. The lab's subnet determines the first two.
	Octets [2]byte
	// Flavour is Bare by default.
	Flavour Flavour
	// Private hides the host from this machine. Only the lab's other hosts can reach it, so SSH needs one of them as a bastion.
	Private bool
}

// Config describes a lab.
type Config struct {
	// Name is unique on this machine. It has at most 30 lower-case letters, digits and dashes.
	Name string
	// Subnet is the lab's /16. Default: the first free one from 10.10.0.0/16 to 10.95.0.0/16.
	Subnet netip.Prefix
	// Hosts are one or more hosts with unique names and addresses.
	Hosts []HostSpec
	// Executable is the file that hosts with the flavour K0s have as /usr/local/bin/k0s.
	Executable string
	// StateDir is the folder for the state of all labs. Default: DefaultStateDir.
	StateDir string
	// Log receives the progress of building images. If it's nil, that's discarded.
	Log io.Writer
}

const maxNameLength = 30

var namePattern = regexp.MustCompile(`^[a-z0-9]([a-z0-9-]*[a-z0-9])?$`)

func validName(name string) error {
	if len(name) > maxNameLength || !namePattern.MatchString(name) {
		return fmt.Errorf("lab name %q: use lower-case letters, digits and dashes, %d at most", name, maxNameLength)
	}
	return nil
}

// validate returns all mistakes in the configuration.
func (c Config) validate() error {
	errs := []error{validName(c.Name)}
	if c.Subnet.IsValid() && (!c.Subnet.Addr().Is4() || c.Subnet.Bits() != 16 || c.Subnet != c.Subnet.Masked()) {
		errs = append(errs, fmt.Errorf("subnet %s: a lab has a whole IPv4 /16, such as 10.11.0.0/16", c.Subnet))
	}
	if len(c.Hosts) == 0 {
		errs = append(errs, errors.New("a lab has at least one host"))
	}
	names, octets := map[string]bool{}, map[[2]byte]string{}
	for _, h := range c.Hosts {
		errs = append(errs, h.validate())
		if h.Flavour == K0s && c.Executable == "" {
			errs = append(errs, fmt.Errorf("host %s: flavour %s: the configuration names no executable", h.Name, K0s))
		}
		if names[h.Name] {
			errs = append(errs, fmt.Errorf("host %s: the name is there twice", h.Name))
		}
		if other, taken := octets[h.Octets]; taken {
			errs = append(errs, fmt.Errorf("host %s: has the address of host %s", h.Name, other))
		}
		names[h.Name], octets[h.Octets] = true, h.Name
	}
	return errors.Join(errs...)
}

func (h HostSpec) validate() error {
	var errs []error
	if len(h.Name) > maxNameLength || !namePattern.MatchString(h.Name) {
		errs = append(errs, fmt.Errorf("host name %q: use lower-case letters, digits and dashes, %d at most", h.Name, maxNameLength))
	}
	switch h.Octets {
	case [2]byte{0, 0}, [2]byte{0, 1}, [2]byte{255, 255}:
		errs = append(errs, fmt.Errorf("host %s: octets %d.%d are the network's own", h.Name, h.Octets[0], h.Octets[1]))
	}
	switch h.Flavour {
	case "", Bare, HAProxy, RPM, Hardened, Alpine, K0s:
	default:
		errs = append(errs, fmt.Errorf("host %s: flavour %q: use %s, %s, %s, %s, %s or %s", h.Name, h.Flavour,
			Bare, HAProxy, RPM, Hardened, Alpine, K0s))
	}
	return errors.Join(errs...)
}

// address returns the host's address in a lab's subnet.
func (h HostSpec) address(subnet netip.Prefix) netip.Addr {
	a := subnet.Addr().As4()
	a[2], a[3] = h.Octets[0], h.Octets[1]
	return netip.AddrFrom4(a)
}
