package haproxy

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/ipaddr"
)

// BoundPort is a TCP port or port range that the user's part of a configuration listens on.
type BoundPort struct {
	// First and Last are equal for a single port.
	First, Last int
	// Address is written as in the file. An empty address and "*" mean all IPv4 addresses.
	Address string
	// Line is the line of the bind directive, counted from 1. Section is its section, such as "listen stats".
	Line    int
	Section string
}

// Contains says whether the port is in the range.
func (b BoundPort) Contains(port int) bool { return b.First <= port && port <= b.Last }

// bound lists the ports of the section's bind lines.
func (s *section) bound() []BoundPort {
	var bound []BoundPort
	if !s.isFrontend() && s.keyword != "peers" && s.keyword != "log-forward" {
		return nil
	}
	for _, l := range s.all("bind") {
		for _, text := range strings.Split(l.word(1), ",") {
			if b, ok := parseBind(text); ok {
				b.Line, b.Section = l.number, s.String()
				bound = append(bound, b)
			}
		}
	}
	return bound
}

// parseBind reads one address of a bind line: [ipv4@|ipv6@][address]:port[-port].
func parseBind(text string) (BoundPort, bool) {
	text = trimFamily(text)
	i := strings.LastIndexByte(text, ':')
	if i < 0 || strings.ContainsAny(text, "@/") {
		return BoundPort{}, false
	}
	first, last, ranged := strings.Cut(text[i+1:], "-")
	if !ranged {
		last = first
	}
	b := BoundPort{Address: strings.Trim(text[:i], "[]")}
	var err1, err2 error
	b.First, err1 = strconv.Atoi(first)
	b.Last, err2 = strconv.Atoi(last)
	return b, err1 == nil && err2 == nil && 0 < b.First && b.First <= b.Last && b.Last <= 65535
}

func trimFamily(text string) string {
	for _, family := range []string{"ipv4@", "ipv6@", "ipv4:", "ipv6:", "tcp@", "tcp4@", "tcp6@"} {
		if rest, ok := strings.CutPrefix(text, family); ok {
			return rest
		}
	}
	return text
}

// Conflict is something in the user's part of the configuration that prevents adding the block.
type Conflict struct {
	// File is the path of the file. It's empty if that's the file with the block.
	File string
	Line int
	Text string
}

func (c Conflict) String() string { return position(c.File, c.Line) + ": " + c.Text }

// conflicts lists the conflicts with a spec. Without a block, any other section on its ports is one, because only Adopt
// can tell whether it's in the way.
func (c *Current) conflicts(spec Spec) ([]Conflict, error) {
	sections, err := readUserSections(c.Config, c.Others)
	if err != nil {
		return nil, err
	}
	if block, found, _ := FindBlock(c.Config); found {
		return sections.conflicts(block.Start, spec, sameSocket), nil
	}
	return sections.conflicts(place(c.Config, len(c.Config)), spec, anyAddress), nil
}

// conflicts lists the user's sections that use a port or a name of the spec's block, and defaults that the block can't
// override. The block starts at offset. The function taken says whether a section's address conflicts with the block's.
// If the port of the statistics page is taken, that isn't a conflict, because the block then has no such page (see
// Spec.FitTo).
func (u userSections) conflicts(offset int, spec Spec, taken func(bind, other netip.Addr) bool) []Conflict {
	ports := []int{spec.Ports.KubeAPI, spec.Ports.Konnectivity, spec.Ports.ControllerJoin}
	// HAProxy 3.3 and later require distinct names across frontends and backends.
	names := []string{KubeAPIFrontend, ControllerJoinFrontend}
	if spec.Ports.Konnectivity != 0 {
		names = append(names, KonnectivityFrontend)
	}
	if spec.StatsListen != "" {
		names = append(names, StatsSection)
	}
	for _, b := range spec.Backends() {
		names = append(names, b.Name)
	}
	var conflicts []Conflict
	if defaults := lastDefaults(u.above(offset)); defaults != nil {
		for _, l := range harmful(defaults) {
			conflicts = append(conflicts, Conflict{defaults.file, l.number, fmt.Sprintf("%s has %s, which would also "+
				"apply to the control plane: move it to the sections that need it", defaults, describe(l))})
		}
	}
	if slices.ContainsFunc(u.all(), func(s *section) bool {
		return s.keyword == "global" && len(s.all("noreuseport")) > 0
	}) {
		taken = func(a, b netip.Addr) bool { return a == b || isWildcard(a) || isWildcard(b) }
	}
	for _, s := range u.all() {
		if (s.isFrontend() || s.isBackend()) && slices.Contains(names, s.name) {
			conflicts = append(conflicts, Conflict{s.file, s.lines[0].number, fmt.Sprintf(
				"%s has a name that kubectl-ha needs: rename it", s)})
		}
		for _, b := range s.bound() {
			address, known := bindAddress(b.Address)
			for _, port := range ports {
				if b.Contains(port) && (!known || taken(spec.Bind, address)) {
					conflicts = append(conflicts, Conflict{s.file, b.Line, fmt.Sprintf("%s listens on port %d, which the control "+
						"plane needs: change one of the ports", s, port)})
				}
			}
		}
	}
	return conflicts
}

// anyAddress makes every other section on the same port a conflict.
func anyAddress(netip.Addr, netip.Addr) bool { return true }

// sameSocket says whether two sections would listen on the same socket. HAProxy accepts that, but then each connection
// goes to a random one of them. If one section listens on all addresses and another on a single one, each gets its own
// connections.
func sameSocket(a, b netip.Addr) bool { return a == b || isWildcard(a) && isWildcard(b) }

func isWildcard(address netip.Addr) bool { return !address.IsValid() || address.IsUnspecified() }

func lastDefaults(sections []*section) *section {
	for _, s := range slices.Backward(sections) {
		if s.keyword == "defaults" {
			return s
		}
	}
	return nil
}

// harmful lists defaults that would disable our servers, break their connections or make HAProxy reject the block. A
// section can't override them. For example, any remaining PROXY protocol option still makes HAProxy send the PROXY
// header, and HAProxy doesn't accept frontends and backends below defaults with rules.
func harmful(defaults *section) []line {
	options := []string{"disabled", "proxy-v2-options", "send-proxy-v2-ssl", "send-proxy-v2-ssl-cn"}
	rules := []string{"disabled", "tcp-request", "tcp-response", "http-request", "http-response", "http-after-response"}
	var lines []line
	for ; defaults != nil; defaults = defaults.defaults {
		for _, l := range defaults.lines[1:] {
			if slices.Contains(rules, l.words[0]) || l.words[0] == "default-server" && slices.ContainsFunc(l.words,
				func(word string) bool { return slices.Contains(options, word) }) {
				lines = append(lines, l)
			}
		}
	}
	return lines
}

// FitTo adapts a spec to the user's part of the configuration. The block gets no statistics page if another section
// already uses that port. It gets no log format if the configuration has no log target, because HAProxy would print a
// warning. If Bind isn't set, an existing block keeps its address. For a file with sections to replace, use
// Adoption.Fit.
func (s Spec) FitTo(cfg []byte, others Others) (Spec, error) {
	block, found, err := FindBlock(cfg)
	if err != nil {
		return s, err
	}
	offset := block.Start
	if !found {
		offset = place(cfg, len(cfg))
	} else if !s.Bind.IsValid() {
		s.Bind = parseSpec(cfg[block.Start:block.End]).Bind
	}
	sections, err := readUserSections(cfg, others)
	return s.fit(sections, offset), err
}

// fit is FitTo for a block that starts at offset.
func (s Spec) fit(sections userSections, offset int) Spec {
	s.NoLog = !logsSomewhere(sections.above(offset))
	_, text, err := net.SplitHostPort(s.StatsListen)
	if err != nil {
		return s
	}
	port, err := strconv.Atoi(text)
	if err != nil {
		return s
	}
	for _, section := range sections.all() {
		if slices.ContainsFunc(section.bound(), func(b BoundPort) bool { return b.Contains(port) }) {
			s.StatsListen = ""
		}
	}
	return s
}

// logsSomewhere says whether a section after these inherits a log target.
func logsSomewhere(sections []*section) bool {
	global, inherited := false, false
	for _, s := range sections {
		switch s.keyword {
		case "global":
			global = global || len(s.all("log")) > 0
		case "defaults":
			inherited = false
			for _, l := range s.lines[1:] {
				switch {
				case l.words[0] == "log" && l.word(1) == "global":
					inherited = inherited || global
				case l.words[0] == "log":
					inherited = true
				case l.words[0] == "no" && l.word(1) == "log":
					inherited = false
				}
			}
		}
	}
	return inherited
}

// bindAddress parses the address of a bind line. The result is the zero Addr for all IPv4 addresses, and :: for all
// IPv6 addresses.
func bindAddress(text string) (netip.Addr, bool) {
	switch text {
	case "", "*", "0.0.0.0":
		return netip.Addr{}, true
	case "::", ":":
		return netip.IPv6Unspecified(), true
	}
	a, err := ipaddr.Parse(text)
	return a, err == nil
}
