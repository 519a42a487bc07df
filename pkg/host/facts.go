package host

import (
	"cmp"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"net/netip"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// Facts describes a host. Unknown facts are empty.
type Facts struct {
	Hostname       string // from the kernel
	MachineID      string // /etc/machine-id
	BootID         string // changes at every boot
	Arch           string // as in the names of k0s's releases (amd64, arm64, arm, riscv64), or else "unknown"
	InitSystem     string // "systemd" or "openrc"
	PackageManager string // "apt", "dnf", "yum", "apk", "zypper" or "pacman"
	SELinux        string // "enforcing", "permissive" or "disabled"
	Firewalld      bool   // firewalld is running
	UFW            bool   // ufw is enabled
	Elevate        string // "sudo" or "doas" if commands need that, because the user isn't root
	Socat          bool   // socat is installed
	RebootRequired bool   // its files say so; see also NeedsReboot

	ClockOffset      time.Duration // the host's clock minus ours
	ClockOffsetError time.Duration // maximum error of ClockOffset: half of the round trip, plus the clock's resolution

	Addresses  []netip.Addr              // of all interfaces, without loopback and link-local addresses
	Interfaces map[string][]netip.Prefix // the same addresses for each interface
	Uplink     string                    // interface of the default route
	// PrivateUplink is the interface with a gateway to a private network. k0sctl looks for a host's private address there.
	PrivateUplink string
	ListeningTCP  map[int]string // port → name of the process, or "" if it's unknown

	K0sPath    string            // path of the k0s binary
	K0sVersion string            // "v1.36.3+k0s.2"
	K0sArgs    []string          // command line in k0s's service, whether it runs or not
	Services   map[string]string // k0scontroller, k0sworker, haproxy → "active", "inactive", "failed", …, if they exist
	Disabled   []string          // those of Services that don't start at boot
	EtcdData   bool              // /var/lib/k0s/etcd/member exists

	DiskFreeData *int64 // free bytes in /var/lib/k0s, or where it will be; nil if that's unknown
}

// HasFirewall reports whether firewalld or ufw filter the host's traffic.
func (f *Facts) HasFirewall() bool { return f.Firewalld || f.UFW }

//go:embed facts.sh
var factsScript string

// Facts gathers all facts in one round trip.
func (h *Conn) Facts(ctx context.Context) (*Facts, error) {
	asked := time.Now()
	output, err := h.query(ctx, shell.Trusted(factsScript)) //nolint:forbidigo // an embedded script
	if err != nil {
		return nil, fmt.Errorf("gathering facts about %s: %w", h.name, err)
	}
	facts, hostClock, err := parseFacts(string(output.stdout))
	if err != nil {
		return nil, fmt.Errorf("gathering facts about %s: %w", h.name, err)
	}
	facts.Elevate = h.elevate
	facts.ClockOffset, facts.ClockOffsetError = hostClock.offset(asked, output.began) // the clock comes first
	return facts, nil
}

// reading is a time from a host's clock, and its maximum error.
type reading struct {
	at     time.Time
	within time.Duration
}

// offset compares the reading with our clock. The host read its clock at an unknown moment between request and
// response, so offset assumes the middle.
func (r reading) offset(asked, answered time.Time) (offset, within time.Duration) {
	half := answered.Sub(asked) / 2
	return r.at.Sub(asked.Add(half)), half + r.within
}

// parseFacts parses the output of facts.sh.
func parseFacts(output string) (*Facts, reading, error) {
	f := &Facts{
		Interfaces:   map[string][]netip.Prefix{},
		ListeningTCP: map[int]string{},
		Services:     map[string]string{},
	}
	var clock reading
	var routes []string
	complete := false
	for line := range strings.Lines(output) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		if !validFact(key, value) {
			if key == "hostname" {
				return nil, reading{}, fmt.Errorf("its hostname %.64q isn't valid: change it with hostnamectl", value)
			}
			continue
		}
		switch key {
		case "clock":
			clock = parseClock(value)
		case "hostname":
			f.Hostname = value
		case "machine-id":
			f.MachineID = value
		case "boot-id":
			f.BootID = value
		case "reboot-required":
			f.RebootRequired = true
		case "disabled":
			f.Disabled = append(f.Disabled, value)
		case "machine":
			f.Arch = arch(value)
		case "init":
			f.InitSystem = value
		case "packages":
			f.PackageManager = value
		case "selinux":
			f.SELinux = value
		case "firewalld":
			f.Firewalld = value == "running"
		case "ufw":
			f.UFW = true
		case "socat":
			f.Socat = true
		case "address":
			f.addAddress(value)
		case "route":
			routes = append(routes, value)
		case "listen":
			local, process, _ := strings.Cut(value, " ")
			f.addListener(portOf(local, 10), process)
		case "listen-hex":
			local, process, _ := strings.Cut(value, " ")
			f.addListener(portOf(local, 16), process)
		case "k0s-path":
			f.K0sPath = value
		case "k0s-version":
			f.K0sVersion = value
		case "k0s-args":
			f.K0sArgs = serviceArgs(value)
		case "etcd-data":
			f.EtcdData = true
		case "service":
			name, state, _ := strings.Cut(value, " ")
			f.Services[name] = state
		case "free-data":
			f.DiskFreeData = kilobytes(value)
		case "end":
			complete = true
		}
	}
	if !complete || clock.at.IsZero() {
		return nil, reading{}, errors.New("the output is incomplete: check that /bin/sh is a POSIX shell there")
	}
	f.PrivateUplink, f.Uplink = uplinks(routes)
	slices.SortFunc(f.Addresses, netip.Addr.Compare)
	f.Addresses = slices.Compact(f.Addresses)
	return f, clock, nil
}

var (
	machineIDPattern = regexp.MustCompile(`^[0-9a-fA-F]{32}$`)
	bootIDPattern    = regexp.MustCompile(`^[0-9a-f-]{36}$`)
	versionPattern   = regexp.MustCompile(`^v?\d+\.\d+\.\d+[-+.0-9A-Za-z]{0,64}$`)
)

// validFact reports whether a value has the form that its key needs. A host can print anything.
func validFact(key, value string) bool {
	switch key {
	case "hostname":
		return config.IsHostName(value)
	case "machine-id":
		return machineIDPattern.MatchString(value)
	case "boot-id":
		return bootIDPattern.MatchString(value)
	case "k0s-version":
		return versionPattern.MatchString(value)
	case "init":
		return value == "systemd" || value == "openrc"
	case "packages":
		_, known := commandsOf(value)
		return known
	case "selinux":
		return value == "enforcing" || value == "permissive" || value == "disabled"
	case "k0s-path":
		if !path.IsAbs(value) {
			return false
		}
	}
	return !strings.ContainsFunc(value, func(r rune) bool { return !unicode.IsPrint(r) })
}

// arch converts the kernel's architecture to the one in the names of k0s's releases.
func arch(machine string) string {
	switch machine {
	case "x86_64", "amd64":
		return "amd64"
	case "aarch64", "arm64", "armv8l":
		return "arm64"
	case "armv7l", "armv7", "armhf", "arm":
		return "arm"
	case "riscv64", "ppc64le", "s390x":
		return machine
	}
	return "unknown"
}

// serviceArgs splits the command line that `k0s install` writes. For OpenRC, it quotes each argument. For systemd, it
// escapes their spaces.
func serviceArgs(line string) []string {
	if quoted, found := strings.CutPrefix(line, `"'`); found {
		return strings.Split(strings.TrimSuffix(quoted, `' "`), "' '")
	}
	args := strings.Fields(line)
	for i, arg := range args {
		args[i] = strings.ReplaceAll(arg, `\x20`, " ")
	}
	return args
}

// parseClock parses seconds since 1970, with or without a fraction. If it can't, it returns the zero time.
func parseClock(s string) reading {
	whole, fraction, _ := strings.Cut(s, ".")
	seconds, err := strconv.ParseInt(whole, 10, 64)
	if err != nil {
		return reading{}
	}
	if fraction == "" {
		return reading{at: time.Unix(seconds, 0).Add(time.Second / 2), within: time.Second / 2}
	}
	nanoseconds, err := strconv.ParseInt((fraction + "000000000")[:9], 10, 64)
	if err != nil {
		return reading{}
	}
	return reading{at: time.Unix(seconds, nanoseconds)}
}

// addAddress parses "eth0 10.10.0.2/16". The interface can also look like "eth0@if5".
func (f *Facts) addAddress(value string) {
	name, address, _ := strings.Cut(value, " ")
	name, _, _ = strings.Cut(name, "@")
	if !strings.Contains(address, "/") {
		address += "/32" // point-to-point interfaces have no prefix
	}
	prefix, err := netip.ParsePrefix(address)
	if err != nil || prefix.Addr().IsLoopback() || prefix.Addr().IsLinkLocalUnicast() {
		return
	}
	f.Interfaces[name] = append(f.Interfaces[name], prefix)
	f.Addresses = append(f.Addresses, prefix.Addr())
}

// uplinks returns the interface with the first route that leads to a private network through a gateway, or through a
// private gateway. It also returns the default route's interface.
func uplinks(routes []string) (private, standard string) {
	isPrivate := func(text string) bool {
		address, err := netip.ParseAddr(text) // "default" isn't an address
		return err == nil && address.Is4() && address.IsPrivate()
	}
	for _, route := range routes { // such as "10.0.0.0/8 via 10.0.0.1 dev eth0"
		fields := strings.Fields(route)
		destination, _, _ := strings.Cut(route, " ")
		network, _, _ := strings.Cut(destination, "/")
		gateway, name := after(fields, "via"), after(fields, "dev")
		if gateway != "" && (isPrivate(network) || isPrivate(gateway)) {
			private = cmp.Or(private, name)
		}
		if destination == "default" {
			standard = cmp.Or(standard, name)
		}
	}
	return private, standard
}

// after returns the field after the one with this name, or an empty string.
func after(fields []string, name string) string {
	if i := slices.Index(fields, name); i >= 0 && i+1 < len(fields) {
		return fields[i+1]
	}
	return ""
}

// addListener adds a listening port. If several sockets use the same port, it keeps the name of a process that's known.
func (f *Facts) addListener(port int, process string) {
	if port == 0 || process == "" && f.ListeningTCP[port] != "" {
		return
	}
	f.ListeningTCP[port] = process
}

// portOf returns the port in "10.0.0.1:6443", "[::]:22", "*:80" or the kernel's format "0100007F:192B", or 0 if there's
// none.
func portOf(local string, base int) int {
	port, err := strconv.ParseUint(local[strings.LastIndex(local, ":")+1:], base, 16)
	if err != nil {
		return 0
	}
	return int(port)
}

// kilobytes converts kilobytes to bytes. If the text isn't a number, it returns 0.
func kilobytes(s string) *int64 {
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil {
		return nil
	}
	return new(n << 10)
}
