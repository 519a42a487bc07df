package plan

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// prediction is a copy of a state, which the effects of actions change. It shares what's behind pointers with the
// original, so effects replace such values instead of changing them.
type prediction struct {
	*health.Snapshot
	isolated map[uint64]bool // running members that have no leader, although enough voters run
}

func newPrediction(state *health.Snapshot) prediction {
	s := *state
	s.Controllers, s.Workers = slices.Clone(s.Controllers), slices.Clone(s.Workers)
	s.Etcd = etcd.NewState(slices.Collect(maps.Values(s.Etcd.Views)))
	p := prediction{&s, map[uint64]bool{}}
	for id, view := range s.Etcd.Views {
		p.isolated[id] = view.Status.Leader == 0 && len(p.runningVoters(view)) >= etcd.Quorum(etcd.Voters(view.Members))
	}
	return p
}

// eachController calls a function for the controllers among the hosts.
func (p prediction) eachController(hosts []Host, change func(*controller)) {
	for i := range p.Controllers {
		if HostOf(p.Controllers[i].Host).In(hosts) {
			change(&p.Controllers[i])
		}
	}
}

// eachWorker calls a function for the workers among the hosts.
func (p prediction) eachWorker(hosts []Host, change func(*worker)) {
	for i := range p.Workers {
		if HostOf(p.Workers[i].Host).In(hosts) {
			change(&p.Workers[i])
		}
	}
}

// changeObjects changes a copy of the objects.
func (p prediction) changeObjects(change func(*health.Objects)) {
	objects := *p.Objects
	objects.Nodes, objects.EtcdMembers = slices.Clone(objects.Nodes), slices.Clone(objects.EtcdMembers)
	change(&objects)
	p.Objects = &objects
}

// changeCheckpoint changes a copy of a controller's checkpoint.
func changeCheckpoint(c *controller, change func(*k0s.Checkpoint)) {
	if c.Unfinished.Checkpoint != nil {
		checkpoint := *c.Unfinished.Checkpoint
		change(&checkpoint)
		c.Unfinished.Checkpoint = &checkpoint
	}
}

// useAddress writes the address from the cluster file to a controller's k0s.yaml.
func (p prediction) useAddress(c *controller) {
	c.Configured, c.Bypasses, c.Uncertified, c.ExternalAddress = true, false, false, p.Address.Host
	c.VirtualAddresses, c.Balances = p.Address.Virtual, len(p.Address.Virtual) > 0
	if p.Address.Internal {
		c.ExternalAddress = ""
	}
}

// stop stops k0s on a controller. Its member list stays in its files.
func (p prediction) stop(c *controller) {
	if view, responds := p.Etcd.Views[c.MemberID]; responds {
		c.Stored = &view
	}
	delete(p.Etcd.Views, c.MemberID)
	delete(p.isolated, c.MemberID)
	c.MemberID, c.Running, c.AwaitsPeers = 0, false, false
	c.API = &health.Cause{Kind: health.Failed, Text: "k0s is stopped"}
	if c.Installed() {
		c.Service = "inactive"
	}
	p.elect()
}

// start starts k0s on a controller that has etcd data.
func (p prediction) start(c *controller) {
	c.Service, c.Running, c.Missing, c.AwaitsPeers = "active", true, nil, false
	if _, responds := p.Etcd.Views[c.MemberID]; !responds {
		if c.Stored == nil {
			p.makeOnlyMember(c)
		}
		view := *c.Stored
		for _, other := range p.Etcd.Views {
			isAhead := other.HasQuorum() || other.Status.Index > view.Status.Index
			if isAhead && etcd.SameHistory(view, other) { // the member catches up
				view.Members, view.Status.Index = other.Members, other.Status.Index
			}
		}
		p.Etcd.Views[view.Status.ID] = view
		c.MemberID, c.Stored = c.Stored.Status.ID, nil
	}
	changeCheckpoint(c, func(checkpoint *k0s.Checkpoint) { checkpoint.Unchanged = false })
	p.elect()
	for i, other := range p.Controllers {
		if p.awaits(other, c) {
			p.start(&p.Controllers[i])
		}
	}
}

// awaits reports whether a controller's etcd runs, and only responds once a peer gives it a quorum.
func (p prediction) awaits(c controller, peer *controller) bool {
	return c.AwaitsPeers && c.Stored != nil && !p.Etcd.HasQuorum() && c.PeerAddress == c.Address &&
		etcd.SameHistory(*c.Stored, p.Etcd.Views[peer.MemberID])
}

// memberFor returns the member that a controller has, or else a new one, at the controller's address.
func (p prediction) memberFor(c *controller) etcd.Member {
	member := etcd.Member{Name: c.Name, PeerURLs: []string{"https://" + etcd.PeerAt(c.Address)}}
	if c.Stored != nil {
		member.ID = c.Stored.Status.ID
	} else { // etcd chooses the ID, so any other one will do
		member.ID = uint64(1 + slices.IndexFunc(p.Controllers, func(other controller) bool { return other.ID == c.ID }))
	}
	return member
}

// makeOnlyMember gives a stopped controller data in which it's the only member.
func (p prediction) makeOnlyMember(c *controller) {
	member := p.memberFor(c)
	c.EtcdData, c.Stored = true, &etcd.View{Status: etcd.Status{ID: member.ID}, Members: []etcd.Member{member}}
}

// setMembers gives all members that respond a new member list.
func (p prediction) setMembers(members []etcd.Member) {
	for id, view := range p.Etcd.Views {
		view.Members = members
		p.Etcd.Views[id] = view
	}
	p.elect()
}

// runningVoters returns the voters in a member's list whose etcd runs.
func (p prediction) runningVoters(view etcd.View) []etcd.Member {
	return filter(view.Members, func(m etcd.Member) bool {
		_, responds := p.Etcd.Views[m.ID]
		return !m.Learner && (responds || slices.ContainsFunc(p.Controllers, func(c controller) bool {
			return c.Serves && c.Runs(m)
		}))
	})
}

// elect finds out which members have a quorum, and so which API servers work. It keeps the leader if it can.
func (p prediction) elect() {
	leader, views := p.Etcd.Leader(), p.Etcd.Views
	for id, view := range views {
		running := p.runningVoters(view)
		view.Status.Leader, view.ReadErr = 0, nil
		if len(running) >= etcd.Quorum(etcd.Voters(view.Members)) && !p.isolated[id] {
			view.Status.Leader = running[0].ID
			if (etcd.Member{ID: leader}).In(running) {
				view.Status.Leader = leader
			}
		}
		views[id] = view
	}
	p.Etcd = etcd.NewState(slices.Collect(maps.Values(views)))
	for i, c := range p.Controllers {
		if view, responds := views[c.MemberID]; responds && view.HasQuorum() {
			p.Controllers[i].API = nil
		} else if responds {
			p.Controllers[i].API = &health.Cause{Kind: health.Failed, Text: "its etcd has no leader"}
		}
	}
	if p.Etcd.HasQuorum() && p.Objects.Unknown != nil {
		p.Objects = new(health.Objects) // they can be read again, but what they'll say is unknown
	}
}

// dropData takes etcd's data from a stopped controller, with the checkpoint in it.
func dropData(c *controller) { c.EtcdData, c.Stored, c.Unfinished.Checkpoint = false, nil, nil }

// Differences compares a predicted state with an observed one, in everything that effects predict. Tests use it to show
// that the effects are right. It leaves out hosts that are unreachable in either state.
func Differences(predicted, observed *health.Snapshot) []string {
	expected, found := summarize(predicted), summarize(observed)
	var lines []string
	for _, subject := range slices.Sorted(maps.Keys(expected)) {
		if text, known := found[subject]; known && text != expected[subject] {
			lines = append(lines, fmt.Sprintf("%s: predicted %q, but observed %q", subject, expected[subject], text))
		}
	}
	return lines
}

// summarize describes each reachable host, and etcd.
func summarize(s *health.Snapshot) map[string]string {
	texts := map[string]string{"etcd": fmt.Sprintf("quorum=%t", s.Etcd.HasQuorum())}
	if s.Etcd.HasQuorum() {
		var voters []string
		for _, m := range filter(s.Etcd.Members, func(m etcd.Member) bool { return !m.Idle() }) {
			voters = append(voters, m.PeerHost())
		}
		slices.Sort(voters)
		texts["etcd"] += fmt.Sprint(" voters=", voters)
	}
	if len(unreachable(s)) == 0 {
		texts["keys"] = summarizeKeys(s)
	}
	for _, c := range reachable(s) {
		texts[c.ID] = fmt.Sprintf("CA=%t data=%t installed=%t started=%t serving=%t unfinished=%s",
			hasCA(c), c.EtcdData, c.Installed(), c.Starts(), c.Serving(), c.Unfinished.Phase())
	}
	for _, w := range filter(s.Workers, func(w worker) bool { return w.SSH == nil }) {
		texts[w.ID] = fmt.Sprintf("joined=%t started=%t bypasses=%t", w.Joined(), w.Starts(), w.Bypasses)
	}
	return texts
}

// summarizeKeys lists how far the members have come in a rotation. It doesn't name them, because one that joins can take
// after any other. A prediction doesn't know the fingerprint of a new CA either.
func summarizeKeys(s *health.Snapshot) string {
	var uses []string
	for _, c := range reachable(s) {
		if r := c.Keys.Rotation; r != nil && c.Serving() {
			uses = append(uses, fmt.Sprintf("new=%t trust=%s", c.CA == r.New.CA, r.Trust))
		}
	}
	slices.Sort(uses)
	return strings.Join(slices.Compact(uses), ", ")
}

// markNode sets a Node's value of kube.DrainAnnotation.
func markNode(nodes []kube.Node, name, mark string) {
	for i := range nodes {
		if nodes[i].Name == name {
			nodes[i].DrainedBy = mark
		}
	}
}
