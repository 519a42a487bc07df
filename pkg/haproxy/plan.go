package haproxy

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// Desired is the desired state of one HAProxy.
type Desired struct {
	// Servers are all controllers that should have a server line. Only active ones receive traffic. Controllers that
	// aren't in the list are removed.
	Servers []BackendServer
	// Adoption makes the managed block replace the user's own sections for the control plane. If it's nil, no other
	// section may use their ports, unless there's a block already.
	Adoption *Adoption
}

// Plan lists the changes that Apply will make. It's empty if the file and the process are up to date.
type Plan struct {
	Actions []Action

	want  Desired
	cur   *Current
	spec  Spec
	after []byte // the file at the end
}

// Empty says that there's nothing to do.
func (p *Plan) Empty() bool { return len(p.Actions) == 0 }

// Lines describes the actions, one line each.
func (p *Plan) Lines() []string {
	lines := make([]string, len(p.Actions))
	for i, a := range p.Actions {
		lines[i] = a.String()
	}
	return lines
}

// Diff returns the changes to the file as a unified diff without secrets, or an empty string if there are none.
func (p *Plan) Diff() string { return Diff(p.cur.Path, redact(p.cur.Config), redact(p.after)) }

// Reloads says whether the plan reloads or starts HAProxy. Adding and removing servers usually doesn't need a reload.
func (p *Plan) Reloads() bool {
	return slices.ContainsFunc(p.Actions, func(a Action) bool { return a.Kind == ActReload || a.Kind == ActStart })
}

// ErrNoActiveServer says that a plan would leave HAProxy without a server.
var ErrNoActiveServer = errors.New("HAProxy would have no active server left: keep at least one controller")

// LastServerError says that a change would remove a backend's last healthy server.
type LastServerError struct {
	Backend string
	Server  string
}

func (e *LastServerError) Error() string {
	return fmt.Sprintf("can't remove %s from %s, because it's the last healthy server there: start another "+
		"controller first", e.Server, e.Backend)
}

// ConflictError lists the conflicts between the user's part of the file and the managed block.
type ConflictError struct {
	Path      string
	Conflicts []Conflict
}

func (e *ConflictError) Error() string {
	lines := make([]string, len(e.Conflicts))
	for i, c := range e.Conflicts {
		c.File = cmp.Or(c.File, e.Path)
		lines[i] = c.String()
	}
	return strings.Join(lines, "\n")
}

// MakePlan plans how to get from the current to the desired state. It's a pure function.
//
// First come the file and the service. MakePlan writes the file and reloads HAProxy if the block is missing, if its
// settings differ from the spec, if it replaces the user's sections, if there's no free slot for a new server (then the
// block grows if necessary), if the process hasn't loaded it, or if the last reload may have failed. The same
// controllers receive traffic before and after the reload. Others are added and removed afterwards through the runtime
// API, with health checks. If HAProxy isn't running, it starts with the desired controllers.
//
// Then, for each controller and backend (including the fail-open backend):
//
//	desired    running   actions
//	active     ready     -
//	active     drain     check (drain), wait, ready
//	active     maint     check (drain), wait, ready
//	active     absent    address into a free slot, check (drain), wait, ready
//	inactive   ready     drain, maint
//	inactive   drain     maint
//	inactive   maint     -
//	inactive   absent    address into a free slot
//	absent     ready     drain, maint, free the slot
//	absent     drain     maint, free the slot
//	absent     maint     free the slot
//	absent     absent    -
//
// If no server is up in any backend, new ones become ready immediately. They can't take traffic away from a healthy
// server, and a control plane that hasn't started yet needs its servers in place.
//
// A controller is identified by address and port, never by the name of its slot. HAProxy can't rename a server at run
// time, so a controller only takes a slot that has its own name or a neutral one. If controllers swap their addresses,
// HAProxy reloads.
//
// The order is: make all new servers ready, drain the others, write the file if its content changes, and remove the
// drained servers. The file comes late because validating it takes longer than everything else. If a run is interrupted
// at any point, each backend still has a ready server, even after HAProxy restarts, and the next plan finishes the
// work.
func MakePlan(cur *Current, want Desired) (*Plan, error) {
	spec := cur.Spec
	switch {
	case want.Adoption == nil:
	case cur.HasBlock:
		want.Adoption = nil // already done
	case !bytes.Equal(want.Adoption.cfg, cur.Config):
		return nil, &ChangedError{Path: cur.Path}
	default:
		spec = want.Adoption.Fit(cur.wanted)
	}
	if err := errors.Join(spec.Validate(), want.validate()); err != nil {
		return nil, err
	}
	p := &planner{
		Plan:  &Plan{want: want, cur: cur, after: cur.Config, spec: spec},
		slots: cur.Slots,
	}
	p.load(cur.Runtime)
	if err := p.refuseLast(); err != nil {
		return nil, err
	}
	if err := p.fileAndService(); err != nil {
		return nil, err
	}
	p.addServers()
	toRemove := p.toRemove()
	for _, l := range toRemove {
		p.add(ActDrain, l.server, l.ready)
	}
	if final := assignSlots(p.slots, want.Servers, len(p.slots)); !sameMembers(p.slots, final) {
		if err := p.write(final, false); err != nil {
			return nil, err
		}
	}
	for _, l := range toRemove {
		p.add(ActMaint, l.server, l.serving)
		p.add(ActFree, l.server, l.foreign)
	}
	return p.Plan, nil
}

func (d Desired) validate() error {
	var errs []error
	addresses, names := map[netip.Addr]string{}, map[string]bool{}
	active := false
	for _, s := range d.Servers {
		active = active || s.Active
		switch other, taken := addresses[s.Address]; {
		case !s.Address.IsValid() || s.Address.IsUnspecified() || s.Address.Is4In6():
			errs = append(errs, fmt.Errorf("server %q: %q isn't a valid address", s.Name, s.Address))
		case taken:
			errs = append(errs, fmt.Errorf("servers %q and %q: both have the address %s", other, s.Name, s.Address))
		}
		if !ValidName(s.Name) || names[s.Name] {
			errs = append(errs, fmt.Errorf("server %q: the name must be unique, and can only have letters, digits "+
				"and .:-_", s.Name))
		}
		addresses[s.Address], names[s.Name] = s.Name, true
	}
	if !active {
		errs = append(errs, ErrNoActiveServer)
	}
	return errors.Join(errs...)
}

func (d Desired) find(address netip.Addr) (BackendServer, bool) {
	i := slices.IndexFunc(d.Servers, func(s BackendServer) bool { return s.Address == address })
	if i < 0 {
		return BackendServer{}, false
	}
	return d.Servers[i], true
}

// planner tracks the state of the file and the process while it adds actions.
type planner struct {
	*Plan
	slots []Slot
	// running has the servers of each managed backend, in the order of the file.
	running map[string][]ServerState
	// up says that at least one server was up at the beginning.
	up bool
}

func (p *planner) load(runtime *Runtime) {
	p.running = map[string][]ServerState{}
	for _, backend := range p.spec.Backends() {
		p.running[backend.Name] = runtime.Backend(backend.Name)
		p.up = p.up || slices.ContainsFunc(p.running[backend.Name], ServerState.Up)
	}
}

// refuseLast returns an error if a backend that has a healthy server now would end up without one. New servers don't
// count as healthy yet. But the plan waits for them before it removes others, and Apply checks again before it removes
// one.
func (p *planner) refuseLast() error {
	for _, backend := range p.spec.Backends() {
		var removed BackendServer
		stays := false
		for _, s := range p.running[backend.Name] {
			server, known := p.want.find(s.Address)
			switch {
			case !s.Up():
			case known && server.Active && s.Port == backend.Port:
				stays = true
			default:
				removed = BackendServer{Name: s.Slot, Address: s.Address}
			}
		}
		if !removed.Address.IsValid() || stays {
			continue
		}
		added := slices.ContainsFunc(p.want.Servers, func(server BackendServer) bool {
			return server.Active && !slices.ContainsFunc(p.running[backend.Name], func(s ServerState) bool {
				return s.Address == server.Address && s.Port == backend.Port && s.Admin == Ready
			})
		})
		if !added {
			return &LastServerError{Backend: backend.Name, Server: serverLabel(removed)}
		}
	}
	return nil
}

// fileAndService plans to write the file and reload or start HAProxy, if necessary.
func (p *planner) fileAndService() error {
	reason, err := p.reloadReason()
	if err != nil || reason == "" {
		return err
	}
	if p.replaces() {
		p.Actions = append(p.Actions, Action{Kind: ActBackup, Text: p.cur.Path})
	}
	conflicts, err := p.conflicts()
	if err != nil {
		return err
	}
	if len(conflicts) > 0 {
		return &ConflictError{Path: p.cur.Path, Conflicts: conflicts}
	}
	servers := p.serversForReload()
	slots := NewSlots(servers, p.spec.Spares)
	if p.cur.HasBlock {
		slots = assignSlots(p.slots, servers, max(len(p.slots), len(servers)+p.spec.Spares))
	}
	if err := p.write(slots, true); err != nil {
		return err
	}
	service := Action{Kind: ActStart}
	if p.cur.Running {
		service = Action{Kind: ActReload, Text: reason}
	}
	p.Actions = append(p.Actions, service)
	for _, backend := range p.spec.Backends() {
		p.running[backend.Name] = started(backend, slots)
	}
	return nil
}

// replaces says whether the block replaces the user's sections.
func (p *planner) replaces() bool { return p.want.Adoption != nil && p.want.Adoption.Found() }

func (p *planner) conflicts() ([]Conflict, error) {
	if p.want.Adoption != nil {
		return p.want.Adoption.Conflicts(p.spec), nil
	}
	return p.cur.conflicts(p.spec)
}

// started returns the state of a backend after HAProxy has loaded the slots.
func started(backend Backend, slots []Slot) []ServerState {
	states := make([]ServerState, len(slots))
	for i, slot := range slots {
		s := ServerState{Backend: backend.Name, Slot: slot.Name, ID: i + 1, Address: slot.Address, Port: backend.Port,
			Admin: Maint}
		if !slot.Used() {
			s.Address, s.Port = spareAddress(), SparePort
		} else if slot.Enabled {
			s.Admin = Ready
		}
		states[i] = s
	}
	return states
}

// reloadReason says why HAProxy has to reload the file, or returns an empty string if it doesn't.
func (p *planner) reloadReason() (string, error) {
	cur := p.cur
	if p.replaces() {
		return "its configuration replaces existing sections", nil
	}
	if !cur.HasBlock {
		return "its configuration is new", nil
	}
	same, err := ReplaceBlock(cur.Config, Render(p.spec, p.slots))
	if err != nil {
		return "", err
	}
	switch {
	case !bytes.Equal(same, cur.Config):
		return "its settings changed", nil
	case !cur.Running:
		return "it isn't running", nil
	case cur.Unconfirmed:
		return "its certificate is new, or an earlier reload may have failed", nil
	case !cur.Loaded():
		return "it hasn't loaded its configuration yet", nil
	case p.full():
		return "it has no spare server for another controller", nil
	case p.misnamed():
		return "a server has another controller's name", nil
	}
	return "", nil
}

// misnamed says whether a controller runs in a slot with another one's name, because it got that one's address.
func (p *planner) misnamed() bool {
	return slices.ContainsFunc(p.running[p.spec.Backends()[0].Name], func(s ServerState) bool {
		server, known := p.want.find(s.Address)
		return known && slices.ContainsFunc(p.want.Servers, func(other BackendServer) bool {
			return other != server && other.Name == s.Slot
		})
	})
}

// full says whether a new server finds no free slot, in the file or in a backend.
func (p *planner) full() bool {
	if len(p.want.Servers) > len(p.slots) {
		return true
	}
	for _, backend := range p.spec.Backends() {
		trial := &planner{Plan: p.Plan, slots: p.slots, running: map[string][]ServerState{
			backend.Name: slices.Clone(p.running[backend.Name]),
		}}
		for _, server := range p.want.Servers {
			if i, _ := trial.slotOf(backend, server); i < 0 {
				return true
			}
		}
	}
	return false
}

// serversForReload lists the servers to write before a reload: the desired ones and those that currently receive
// traffic. Only the latter are enabled, so that no unchecked server receives traffic. If no server receives traffic,
// all that should be active are enabled.
func (p *planner) serversForReload() []BackendServer {
	ready := p.receivingTraffic()
	servers := slices.Clone(p.want.Servers)
	if len(ready) == 0 {
		return servers
	}
	for i, s := range servers {
		servers[i].Active = slices.ContainsFunc(ready, func(r BackendServer) bool { return r.Address == s.Address })
	}
	for _, r := range ready {
		if _, ok := p.want.find(r.Address); !ok {
			r.Name = freeName(r.Name, servers)
			servers = append(servers, r)
		}
	}
	return servers
}

// receivingTraffic lists the controllers that are ready in every backend that has ready servers. If there are none, it
// lists those that are ready in any backend.
func (p *planner) receivingTraffic() []BackendServer {
	var all, some []BackendServer
	counts := map[netip.Addr]int{}
	backends := 0
	for _, backend := range p.spec.Backends() {
		seen := map[netip.Addr]bool{}
		for _, s := range p.running[backend.Name] {
			if s.Admin != Ready || s.Port != backend.Port || seen[s.Address] {
				continue
			}
			seen[s.Address] = true
			if counts[s.Address]++; counts[s.Address] == 1 {
				some = append(some, BackendServer{Name: s.Slot, Address: s.Address, Active: true})
			}
		}
		if len(seen) > 0 {
			backends++
		}
	}
	for _, s := range some {
		if counts[s.Address] == backends {
			all = append(all, s)
		}
	}
	if len(all) == 0 {
		return some
	}
	return all
}

func freeName(name string, servers []BackendServer) string {
	for slices.ContainsFunc(servers, func(s BackendServer) bool { return s.Name == name }) {
		name += "-old"
	}
	return name
}

// addServers makes every active server ready and assigns a slot to every inactive one.
func (p *planner) addServers() {
	address, ready := map[string][]Line{}, map[string][]Line{}
	for _, server := range p.want.Servers {
		for _, backend := range p.spec.Backends() {
			running := p.running[backend.Name]
			i, taken := p.slotOf(backend, server)
			if i < 0 {
				// This only happens if the file differs from the process, which full() has detected.
				continue
			}
			line := lineOf(running[i], backend)
			if taken {
				address[server.Name] = append(address[server.Name], line)
			}
			if !server.Active || running[i].Admin == Ready {
				continue
			}
			ready[server.Name] = append(ready[server.Name], line)
			running[i].Admin = Ready
		}
	}
	// Start all checks first, so that they run at the same time.
	for _, server := range p.want.Servers {
		p.add(ActAddress, server, address[server.Name])
	}
	if p.up {
		for _, server := range p.want.Servers {
			p.add(ActCheck, server, ready[server.Name])
		}
	}
	for _, server := range p.want.Servers {
		if p.up {
			p.add(ActWait, server, ready[server.Name])
		}
		p.add(ActReady, server, ready[server.Name])
	}
}

// removal is a server that isn't desired or isn't active. ready has its lines that are ready, serving those that aren't
// in maintenance, and foreign those whose address belongs to no desired server.
type removal struct {
	server                  BackendServer
	ready, serving, foreign []Line
}

// toRemove lists all servers that no active controller uses.
func (p *planner) toRemove() []*removal {
	var removals []*removal
	of := func(server BackendServer) *removal {
		i := slices.IndexFunc(removals, func(l *removal) bool { return l.server.Address == server.Address })
		if i < 0 {
			i, removals = len(removals), append(removals, &removal{server: server})
		}
		return removals[i]
	}
	for _, backend := range p.spec.Backends() {
		for _, s := range p.running[backend.Name] {
			server, claimed := p.want.find(s.Address)
			claimed = claimed && p.claims(backend, s)
			spare := s.Unused()
			if claimed && server.Active || spare && s.Admin == Maint || claimed && s.Admin == Maint {
				continue
			}
			if !claimed {
				server = BackendServer{Name: s.Slot, Address: s.Address}
			}
			l, line := of(server), lineOf(s, backend)
			if s.Admin == Ready {
				l.ready = append(l.ready, line)
			}
			if s.Admin != Maint {
				l.serving = append(l.serving, line)
			}
			if !claimed && !spare {
				l.foreign = append(l.foreign, line)
			}
		}
	}
	return removals
}

// claims says whether s is the slot of a desired server. If several slots have its address, it's the one that's closest
// to being ready.
func (p *planner) claims(backend Backend, s ServerState) bool {
	if _, ok := p.want.find(s.Address); !ok || s.Port != backend.Port {
		return false
	}
	order := []AdminState{Ready, Drain, Maint}
	for _, other := range p.running[backend.Name] {
		if other.Address != s.Address || other.Port != s.Port || other.ID == s.ID {
			continue
		}
		a, b := slices.Index(order, other.Admin), slices.Index(order, s.Admin)
		if a < b || a == b && other.ID < s.ID {
			return false
		}
	}
	return true
}

// slotOf finds the slot of a desired server. If the server has none, it takes a free one. The result is -1 if none is
// free.
func (p *planner) slotOf(backend Backend, server BackendServer) (i int, taken bool) {
	running := p.running[backend.Name]
	i = slices.IndexFunc(running, func(s ServerState) bool { return s.Address == server.Address && p.claims(backend, s) })
	if i >= 0 {
		return i, false
	}
	if i = p.freeSlot(backend, server); i >= 0 {
		running[i].Address, running[i].Port = server.Address, backend.Port
	}
	return i, true
}

// freeSlot finds a slot in maintenance that no desired server uses. It prefers a slot with the server's own name, then
// neutral names: first the slot that the server has in the file, then an unused one. The result is -1 if there's none.
func (p *planner) freeSlot(backend Backend, server BackendServer) int {
	running := p.running[backend.Name]
	inFile := slices.IndexFunc(p.slots, func(s Slot) bool { return s.Address == server.Address })
	best, bestRank := -1, 0
	for i, s := range running {
		if s.Admin != Maint || p.claims(backend, s) || s.Slot != server.Name && !neutral(s.Slot) {
			continue
		}
		rank := 1
		switch {
		case s.Slot == server.Name:
			rank = 4
		case i == inFile:
			rank = 3
		case s.Unused():
			rank = 2
		}
		if rank > bestRank {
			best, bestRank = i, rank
		}
	}
	return best
}

// write plans to write the file, unless its content stays the same.
func (p *planner) write(slots []Slot, beforeReload bool) error {
	content, err := p.render(p.after, slots)
	if err != nil {
		return err
	}
	if !bytes.Equal(content, p.after) {
		p.Actions = append(p.Actions, Action{Kind: ActWrite, Slots: slots, BeforeReload: beforeReload,
			Text: p.cur.Path + ": " + describeSlots(slots)})
	}
	p.slots, p.after = slots, content
	return nil
}

// render returns the file with these slots.
func (p *Plan) render(file []byte, slots []Slot) ([]byte, error) {
	block := Render(p.spec, slots)
	_, found, err := FindBlock(file)
	if err == nil && !found && p.want.Adoption != nil {
		return p.want.Adoption.Replace(block)
	}
	return ReplaceBlock(file, block)
}

// describeSlots summarizes the servers of a block.
func describeSlots(slots []Slot) string {
	var active, prepared []string
	unused := 0
	for _, s := range slots {
		switch {
		case !s.Used():
			unused++
		case s.Enabled:
			active = append(active, s.Name)
		default:
			prepared = append(prepared, s.Name)
		}
	}
	var parts []string
	if len(active) > 0 {
		parts = append(parts, strings.Join(active, ", "))
	}
	if len(prepared) > 0 {
		parts = append(parts, "disabled: "+strings.Join(prepared, ", "))
	}
	return strings.Join(append(parts, fmt.Sprintf("%d spare", unused)), "; ")
}

// add plans a runtime step, unless it has no server lines.
func (p *planner) add(kind ActionKind, server BackendServer, lines []Line) {
	if len(lines) > 0 {
		p.Actions = append(p.Actions, Action{Kind: kind, Server: server, Lines: lines,
			Text: describeLines(lines, p.spec.Backends())})
	}
}

func lineOf(s ServerState, backend Backend) Line {
	return Line{Backend: backend.Name, Slot: s.Slot, Port: backend.Port}
}

func spareAddress() netip.Addr { return netip.MustParseAddr(SpareHost) }
