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

// adopter collects the parts of an Adoption, and the reasons against it.
type adopter struct {
	cluster Cluster
	path    string // of the file for the block
	user    userSections
	found   []*frontend
	// taken has the sections to replace, and the ports that each of them serves.
	taken map[*section][]int

	bind     netip.Addr // that the block listens on
	lost     []Lost
	refusals []Refusal
}

// frontend is a section that listens on some of the control plane's ports.
type frontend struct {
	*section
	ports   []int
	binds   []BoundPort // those that include these ports
	servers []string    // that it forwards to, as HOST:PORT
}

// loops says whether all connections to the section lead back to it. Such a section can't belong to another cluster.
func (f *frontend) loops() bool {
	return len(f.servers) > 0 && !slices.ContainsFunc(f.servers, func(server string) bool {
		host, port, _ := net.SplitHostPort(server)
		address, _ := ipaddr.Parse(host)
		return host != "localhost" && !address.IsLoopback() || !slices.ContainsFunc(f.binds, func(b BoundPort) bool {
			bind, known := bindAddress(b.Address)
			return known && isWildcard(bind) && port == strconv.Itoa(b.First)
		})
	})
}

// frontends finds the sections that listen on the control plane's ports.
func (u userSections) frontends(ports Ports) []*frontend {
	var found []*frontend
	for _, s := range u.all() {
		f := &frontend{section: s}
		for _, b := range s.bound() {
			for _, port := range []int{ports.KubeAPI, ports.Konnectivity, ports.ControllerJoin} {
				if !b.Contains(port) {
					continue
				}
				if !slices.Contains(f.ports, port) {
					f.ports = append(f.ports, port)
				}
				f.binds = append(f.binds, b)
			}
		}
		if len(f.ports) == 0 {
			continue
		}
		for _, from := range slices.Concat([]*section{s}, u.backends(s, "default_backend"), u.backends(s, "use_backend")) {
			for _, l := range from.all("server") {
				f.servers = append(f.servers, serverAddress(l.word(2), f.ports[0]))
			}
			for _, l := range from.all("server-template") {
				f.servers = append(f.servers, serverAddress(l.word(3), f.ports[0]))
			}
		}
		found = append(found, f)
	}
	return found
}

// backends returns the backends that a section names in these directives.
func (u userSections) backends(s *section, directive string) []*section {
	var found []*section
	for _, l := range s.all(directive) {
		for _, backend := range u.all() {
			if backend.isBackend() && backend.name == l.word(1) {
				found = append(found, backend)
			}
		}
	}
	return found
}

// serverAddress returns a server's address as HOST:PORT. Without a port, HAProxy connects to the one that the client
// used.
func serverAddress(text string, port int) string {
	host := trimFamily(text)
	if address, ok := parseServerAddress(text); ok {
		host = address.Addr().String()
		if address.Port() != 0 {
			port = int(address.Port())
		}
	} else if i := strings.LastIndexByte(host, ':'); i >= 0 {
		if number, err := strconv.Atoi(host[i+1:]); err == nil {
			port = number
		}
		host = host[:i]
	}
	return net.JoinHostPort(host, strconv.Itoa(port))
}

// UserServers returns the servers behind the user's own sections that listen on these ports, as HOST:PORT.
func (c *Current) UserServers(ports Ports) ([]string, error) {
	sections, err := readUserSections(c.Config, c.Others)
	if err != nil {
		return nil, err
	}
	var servers []string
	for _, f := range sections.frontends(ports) {
		servers = append(servers, f.servers...)
	}
	slices.Sort(servers)
	return slices.Compact(servers), nil
}

func (a *adopter) refuse(s *section, l line, remedy, reason string, args ...any) {
	a.refusals = append(a.refusals, Refusal{File: s.file, Line: l.number, Reason: fmt.Sprintf(reason, args...),
		Remedy: remedy})
}

func (a *adopter) addLost(l line, format string, args ...any) {
	a.lost = append(a.lost, Lost{Line: l.number, Text: fmt.Sprintf(format, args...)})
}

// belongs says whether a section forwards to controllers of this cluster. It refuses if the section also forwards to
// others.
func (a *adopter) belongs(f *frontend) bool {
	serves := func(server string) bool {
		return slices.Contains(a.cluster.Controllers, server) && slices.ContainsFunc(f.ports, func(port int) bool {
			return strings.HasSuffix(server, ":"+strconv.Itoa(port))
		})
	}
	if !slices.ContainsFunc(f.servers, serves) {
		return f.loops()
	}
	for _, server := range f.servers {
		if slices.Contains(a.cluster.Unrelated, server) {
			a.refuse(f.section, f.lines[0], "use a separate section for this cluster, or delete the server",
				"%s also forwards to %s, which isn't a controller of this cluster", f, server)
			break
		}
	}
	return true
}

// selectSections selects the frontends that belong to this cluster, and their backends.
func (a *adopter) selectSections() {
	a.taken = map[*section][]int{}
	var binds []netip.Addr
	for _, f := range a.found {
		if !f.isFrontend() || !a.belongs(f) {
			continue
		}
		a.taken[f.section] = append(a.taken[f.section], f.ports...)
		for _, backend := range a.user.backends(f.section, "default_backend") {
			a.taken[backend] = append(a.taken[backend], f.ports...)
		}
		binds = append(binds, a.checkBinds(f)...)
	}
	a.chooseBind(binds)
	for _, s := range a.user.all() {
		switch {
		case a.taken[s] == nil:
		case s.file != "":
			a.refuse(s, s.lines[0], "set configPath to this file in the LoadBalancer document, or move the section to "+a.path,
				"%s serves this control plane, but isn't in %s", s, a.path)
		default:
			a.checkSection(s)
		}
	}
}

// checkBinds checks the bind lines of a section that's going to be replaced, and returns their addresses.
func (a *adopter) checkBinds(f *frontend) []netip.Addr {
	var addresses []netip.Addr
	for _, l := range f.all("bind") {
		for _, text := range strings.Split(l.word(1), ",") {
			b, ok := parseBind(text)
			if !ok || b.First != b.Last || !slices.Contains(f.ports, b.First) {
				a.refuse(f.section, l, "move that address to its own section", "%s also listens on %s", f, text)
				continue
			}
			address, _ := bindAddress(b.Address)
			addresses = append(addresses, address)
		}
		a.checkBindOptions(f.section, l)
	}
	return addresses
}

// chooseBind chooses the address that the block listens on. Clients, workers and controllers have to reach it. So it
// only keeps a section's address if that's the one where all of them connect.
func (a *adopter) chooseBind(binds []netip.Addr) {
	isOnly := func(address netip.Addr) bool { return slices.Equal(a.cluster.Addresses, []netip.Addr{address}) }
	switch {
	case len(binds) == 0:
		return
	case !slices.ContainsFunc(binds, func(address netip.Addr) bool { return !isOnly(address) }):
		a.bind = binds[0]
		return
	case slices.Contains(binds, netip.IPv6Unspecified()):
		a.bind = netip.IPv6Unspecified()
	}
	for _, f := range a.found {
		for _, b := range f.binds {
			if address, ok := bindAddress(b.Address); a.taken[f.section] != nil && !(ok && isWildcard(address)) {
				a.lost = append(a.lost, Lost{Line: b.Line, Text: fmt.Sprintf("bind %s: kubectl-ha listens on all "+
					"addresses", b.Address)})
			}
		}
	}
}

// refuseCollisions refuses sections that stay, but listen where the block has to.
func (a *adopter) refuseCollisions() {
	for _, f := range a.found {
		if a.taken[f.section] != nil {
			continue
		}
		for _, b := range f.binds {
			address, known := bindAddress(b.Address)
			if known && !sameSocket(a.bind, address) && !(isWildcard(a.bind) && slices.Contains(a.cluster.Addresses, address)) {
				continue
			}
			reason := fmt.Sprintf("%s listens on port %d, which the control plane needs", f, f.ports[0])
			if i := slices.IndexFunc(f.servers, func(s string) bool {
				return !slices.Contains(a.cluster.Controllers, s)
			}); i >= 0 {
				reason += fmt.Sprintf(", and forwards to %s, which isn't a controller of this cluster", f.servers[i])
			}
			a.refuse(f.section, line{number: b.Line}, "bind it to an address or port that this cluster doesn't use, "+
				"or delete it if it isn't needed", "%s", reason)
			break
		}
	}
}

func (a *adopter) checkBindOptions(s *section, l line) {
	for i := 2; i < len(l.words); i++ {
		switch word := l.words[i]; word {
		case "v4v6", "v6only":
		case "name", "id", "maxconn", "backlog", "nice", "tcp-ut", "mss", "process", "thread", "shards", "guid-prefix":
			i++
			a.addLost(l, "bind option %s %s", word, l.word(i))
		case "defer-accept", "tfo":
			a.addLost(l, "bind option %s", word)
		case "ssl":
			a.refuse(s, l, "remove ssl and crt", "%s terminates TLS, but clients need a TLS connection to the API "+
				"server itself", s)
			return
		default:
			a.refuse(s, l, "remove it, or move the section to another port", "%s has the bind option %s, which kubectl-ha "+
				"doesn't support", s, word)
			return
		}
	}
}

// checkSection checks everything in a section that's going to be replaced.
func (a *adopter) checkSection(s *section) {
	if s.conditional {
		a.refuse(s, s.lines[0], "remove the condition", "%s is inside an .if, or contains one", s)
	}
	if s.mode() != "tcp" {
		a.refuse(s, s.lines[0], "use mode tcp", "%s uses mode %s", s, s.mode())
	}
	for defaults := s.defaults; defaults != nil; defaults = defaults.defaults {
		for _, l := range defaults.all("default-server") {
			a.checkServerOptions(s, l, 1)
		}
		for _, l := range defaults.all("tcp-request") {
			a.checkDirective(s, l)
		}
	}
	for _, l := range s.lines[1:] {
		if l.dynamic {
			a.refuse(s, l, "write the value itself", "%s uses an environment variable in %s", s, describe(l))
		}
		a.checkDirective(s, l)
	}
}

// checkMentions refuses if a section that stays refers to one that's going to be replaced.
func (a *adopter) checkMentions() {
	for _, s := range a.user.all() {
		if a.taken[s] == nil {
			continue
		}
		for _, other := range a.user.all() {
			if a.taken[other] != nil {
				continue
			}
			for _, l := range other.lines {
				if mentions(l, s.name) {
					a.refuse(other, l, "give it its own section", "%s also uses %s: %s", other, s, describe(l))
				}
			}
		}
	}
}

// checkTools refuses if another tool would restore only some of the sections. HAProxy might then reject the file.
func (a *adopter) checkTools(cfg []byte) {
	blocks := toolBlocks(cfg)
	var inside, outside *section
	for _, s := range a.user.own {
		switch {
		case a.taken[s] == nil:
		case slices.ContainsFunc(blocks, func(b toolBlock) bool { return b.contains(s.start()) }):
			inside = s
		default:
			outside = s
		}
	}
	if inside != nil && outside != nil {
		a.refuse(inside, inside.lines[0], "remove the task from that tool, then delete its markers here",
			"%s is between the markers of another tool, such as Ansible, but %s isn't", inside, outside)
	}
}

// mentions says whether a directive refers to the frontend or backend with that name.
func mentions(l line, name string) bool {
	for i, word := range l.words {
		if word == name && i > 0 && slices.Contains([]string{"default_backend", "use_backend", "table"}, l.words[i-1]) {
			return true
		}
		if strings.HasPrefix(word, name+"/") {
			return true
		}
		for _, end := range []string{")", ",", "/"} {
			if strings.Contains(word, "("+name+end) {
				return true
			}
		}
	}
	return false
}

// adoption returns the result. Call it only if there are no refusals.
func (a *adopter) adoption(cfg []byte) *Adoption {
	adoption := &Adoption{Bind: a.bind, cfg: cfg, others: a.user}
	adoption.others.own = nil
	for _, s := range a.user.own {
		if a.taken[s] == nil {
			adoption.others.own = append(adoption.others.own, s)
			continue
		}
		adoption.sections = append(adoption.sections, s)
		adoption.Sections = append(adoption.Sections, AdoptedSection{
			Keyword: s.keyword, Name: s.name,
			FirstLine: s.lines[0].number, LastLine: s.lines[len(s.lines)-1].number,
		})
	}
	slices.SortStableFunc(a.lost, func(x, y Lost) int { return x.Line - y.Line })
	adoption.Lost = slices.Compact(a.lost)
	return adoption
}
