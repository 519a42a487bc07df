package syncer

import (
	"bytes"
	_ "embed"
	"fmt"
	"html/template"
	"io"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/lbhelper/wire"
)

// maxChanges is how many recent changes the page lists.
const maxChanges = 30

//go:embed page.html
var pageHTML string

var pageTemplate = template.Must(template.New("page").Parse(pageHTML)) //nolint:gochecknoglobals // it never changes

// page shows this replica's state on an HTML page, without scripts or external files.
type page struct {
	namespace, identity string
	balancers           []LoadBalancer
	controllers         func() ([]Controller, bool)
	now                 func() time.Time

	mu       sync.Mutex
	leader   string
	outcomes map[string]seenOutcome // by the key of the load balancer
	changes  []seenChange           // newest first
}

// seenOutcome is the result of a load balancer's last sync.
type seenOutcome struct {
	outcome
	at time.Time
}

// seenChange is a change that was made to HAProxy.
type seenChange struct {
	At           time.Time
	LoadBalancer string
	Action       string
}

func newPage(o Options, controllers func() ([]Controller, bool)) *page {
	return &page{
		namespace: o.Namespace, identity: o.Identity, balancers: o.LoadBalancers, controllers: controllers,
		now:      time.Now,
		outcomes: map[string]seenOutcome{},
	}
}

// setLeader records which replica is the leader.
func (p *page) setLeader(identity string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.leader = identity
}

// observe records the result of a sync.
func (p *page) observe(lb LoadBalancer, o outcome) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := p.now()
	p.outcomes[lb.key()] = seenOutcome{o, now}
	for _, action := range o.actions {
		p.changes = slices.Insert(p.changes, 0, seenChange{now, lb.Address, action})
	}
	p.changes = p.changes[:min(len(p.changes), maxChanges)]
}

// reset deletes everything that only the leader knows.
func (p *page) reset() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.leader = "" // unknown until the next election
	clear(p.outcomes)
	p.changes = nil
}

// ServeHTTP returns the page.
func (p *page) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	var b bytes.Buffer
	if err := pageTemplate.Execute(&b, p.view()); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.Header().Set("Content-Security-Policy", "default-src 'none'; style-src 'unsafe-inline'; base-uri 'none'; "+
		"form-action 'none'")
	w.Header().Set("Cache-Control", "no-store")
	_, _ = io.WriteString(w, respell(b.String())) // the client may have disconnected
}

// pageView has the data for the template.
type pageView struct {
	Now                         time.Time
	Namespace, Identity, Leader string
	Leading, Known              bool
	Health                      []health.Row
	Controllers                 []controllerView
	Balancers                   []balancerView
	Changes                     []seenChange
}

type controllerView struct {
	Controller
	// State is serving, leaving, or waiting if a load balancer doesn't send it traffic yet. It's empty on replicas that
	// aren't the leader.
	State string
}

type balancerView struct {
	Name, Result, Message, HAProxy string
	Uptime                         time.Duration
	At                             time.Time
	Backends                       []string
	Servers                        []serverView
}

type serverView struct {
	Name, Address string
	Cells         []cellView // one per backend
}

type cellView struct {
	State, Check string
	Sessions     int
}

func (p *page) view() pageView {
	controllers, known := p.controllers()
	p.mu.Lock()
	defer p.mu.Unlock()
	v := pageView{
		Now: p.now().UTC(), Namespace: p.namespace, Identity: p.identity, Leader: p.leader,
		Leading: p.leader == p.identity,
		Known:   known, Changes: slices.Clone(p.changes),
	}
	var balancers []health.LoadBalancer
	var address netip.Addr // the virtual one
	var holders, unreachable []string
	waiting := map[netip.Addr]bool{}
	for _, lb := range p.balancers {
		o := p.outcomes[lb.key()]
		for _, c := range o.waiting {
			waiting[c.Address] = true
		}
		if v.Leading {
			v.Balancers = append(v.Balancers, viewBalancer(lb, controllers, o))
		}
		if v.Leading && o.result != "" {
			balancers = append(balancers, healthOf(lb, o.outcome))
			if o.report == nil {
				unreachable = append(unreachable, lb.Address)
				continue
			}
			address = o.report.VirtualAddress
			if o.report.HasAddress {
				holders = append(holders, lb.Address)
			}
		}
	}
	if len(balancers) > 0 {
		v.Health = append(v.Health, health.LoadBalancers(balancers, wantedServers(controllers), v.Now, health.Selection{}))
	}
	if address.IsValid() {
		virtual := health.VirtualAddress{Address: address.String(), Holders: holders, Unreachable: unreachable}
		v.Health = append(v.Health, virtual.Row(health.Selection{}))
	}
	var members []kube.EtcdMember
	for _, c := range controllers {
		members = append(members, kube.EtcdMember{Name: c.Name, Backup: c.Backup})
	}
	if row, scheduled := health.Backups(members, v.Now, health.Selection{}); scheduled {
		v.Health = append(v.Health, row)
	}
	for _, c := range controllers {
		state := ""
		switch {
		case c.Upgrading:
			state = "upgrading"
		case c.Leaving:
			state = "leaving"
		case waiting[c.Address]:
			state = "waiting"
		case v.Leading:
			state = "serving"
		}
		v.Controllers = append(v.Controllers, controllerView{c, state})
	}
	return v
}

// healthOf returns what the rules for a healthy load balancer need.
func healthOf(lb LoadBalancer, o outcome) health.LoadBalancer {
	b := health.LoadBalancer{Host: health.Host{Name: lb.Address}}
	if o.report == nil {
		b.SSH = &health.Cause{Kind: health.Failed, Text: fmt.Sprint(o.err)}
		return b
	}
	b.Running = o.report.Running
	for _, s := range o.report.Servers {
		if !slices.Contains(b.Backends, s.Backend) {
			b.Backends = append(b.Backends, s.Backend)
		}
		check, _, _ := strings.Cut(s.Check, " ")
		b.Servers = append(b.Servers, haproxy.ServerState{
			Backend: s.Backend, Slot: s.Slot, Address: s.Address, Port: s.Port, Admin: haproxy.AdminState(s.Admin),
			Status: s.Status,
			Check:  check, CheckText: s.Check, Sessions: s.Sessions,
		})
	}
	return b
}

// wantedServers returns the servers that every HAProxy should have.
func wantedServers(controllers []Controller) []haproxy.BackendServer {
	var servers []haproxy.BackendServer
	for _, c := range controllers {
		if c.Address.IsValid() && !c.Leaving {
			servers = append(servers, haproxy.BackendServer{Name: c.Name, Address: c.Address, Active: true})
		}
	}
	return servers
}

func viewBalancer(lb LoadBalancer, controllers []Controller, o seenOutcome) balancerView {
	v := balancerView{Name: lb.Address, Result: string(o.result), At: o.at.UTC(), Message: o.message()}
	if o.report == nil {
		return v
	}
	if o.report.Process != nil {
		v.HAProxy = o.report.Process.Version
		v.Uptime = time.Duration(o.report.Process.UptimeSeconds) * time.Second
	}
	rows := map[netip.Addr]map[string]wire.ServerState{}
	for _, s := range o.report.Servers {
		if !slices.Contains(v.Backends, s.Backend) {
			v.Backends = append(v.Backends, s.Backend)
		}
		if s.Unused {
			continue
		}
		if rows[s.Address] == nil {
			rows[s.Address] = map[string]wire.ServerState{}
		}
		rows[s.Address][s.Backend] = s
	}
	for address, servers := range rows {
		row := serverView{Name: nameAt(controllers, address), Address: address.String()}
		for _, backend := range v.Backends {
			s, found := servers[backend]
			cell := cellView{State: "absent"}
			if found {
				cell = cellView{State: stateOf(s), Check: s.Check, Sessions: s.Sessions}
			}
			row.Cells = append(row.Cells, cell)
		}
		v.Servers = append(v.Servers, row)
	}
	slices.SortFunc(v.Servers, func(a, b serverView) int { return strings.Compare(a.Name+a.Address, b.Name+b.Address) })
	return v
}

// nameAt returns the name of the controller with this address, or an empty string if there's none.
func nameAt(controllers []Controller, address netip.Addr) string {
	for _, c := range controllers {
		if c.Address == address {
			return c.Name
		}
	}
	return ""
}

// Short returns the state and the number of sessions.
func (c cellView) Short() string {
	if c.State == "absent" {
		return "–"
	}
	return fmt.Sprintf("%s · %d", c.State, c.Sessions)
}
