package etcdmembers

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// memberList is the result of the command, in all output formats.
type memberList struct {
	APIVersion string   `json:"apiVersion"`
	Kind       string   `json:"kind"`
	Source     string   `json:"source"`  // sourceEtcd or sourceObjects
	Healthy    *bool    `json:"healthy"` // null if the source is sourceObjects
	Quorum     quorum   `json:"quorum"`
	Members    []row    `json:"members"`
	Problems   []string `json:"problems"` // each ends with what to do, on separate lines
	Notes      []string `json:"notes"`
	Warning    string   `json:"warning,omitempty"` // why the list is incomplete
}

const (
	sourceEtcd    = "etcd"
	sourceObjects = "EtcdMember"
)

type quorum struct {
	Voters  int64  `json:"voters"`
	Needed  int64  `json:"needed"`
	Healthy *int64 `json:"healthy,omitempty"` // voters that count towards the quorum
	// MayFail is the number of further failures that etcd tolerates. It's negative if the quorum is lost. If etcd has a
	// quorum, but too many members are unreachable from here to count them, it's missing.
	MayFail *int64 `json:"mayFail,omitempty"`
}

// row is one member.
type row struct {
	Name       string   `json:"name"`
	ID         string   `json:"id"` // hexadecimal, as in etcdctl
	Status     string   `json:"status"`
	Role       string   `json:"role"`
	PeerURLs   []string `json:"peerURLs"`
	ClientURLs []string `json:"clientURLs"`
	Detail     *detail  `json:"detail,omitempty"` // only if the member responded
	Alarms     []string `json:"alarms,omitempty"`
	Errors     []string `json:"errors,omitempty"`
}

// Values of row.Status.
const (
	statusHealthy     = "healthy"
	statusUnhealthy   = "unhealthy"   // it responds, but has a problem
	statusUnreachable = "unreachable" // it doesn't respond
	statusUnstarted   = "unstarted"   // it was added to etcd, but never started
	statusJoined      = "joined"      // from an EtcdMember object, which doesn't include the member's health
	statusLeft        = "left"
)

// Values of row.Role.
const (
	roleLeader  = "leader"
	roleVoter   = "voter"
	roleLearner = "learner"
	roleUnknown = "unknown"
)

type detail struct {
	Version   string  `json:"version"`
	DBSize    int64   `json:"dbSize"`
	DBInUse   int64   `json:"dbSizeInUse"`
	DBQuota   int64   `json:"dbSizeQuota,omitempty"`
	RaftTerm  int64   `json:"raftTerm"`
	RaftIndex int64   `json:"raftIndex"`
	Lag       *int64  `json:"lag,omitempty"`
	Latency   float64 `json:"latencySeconds,omitempty"`
}

// listOf returns the members and everything that's wrong with them.
func listOf(c clusterState) memberList {
	strength := c.Etcd.Strength()
	healthy, mayFail := int64(strength.Healthy), int64(strength.MayFail())
	l := newList(sourceEtcd)
	l.Quorum = quorum{
		Voters: int64(strength.Voters), Needed: int64(etcd.Quorum(strength.Voters)), Healthy: &healthy,
	}
	if mayFail >= 0 || !c.Etcd.HasQuorum() {
		l.Quorum.MayFail = &mayFail
	}
	for _, m := range c.Etcd.Members {
		l.Members = append(l.Members, rowOf(c.Etcd, m))
		if m.Learner {
			l.Notes = append(l.Notes, m.String()+" is a learner, so it doesn't vote yet")
		}
	}
	// As long as etcd itself is fine, other parts of the control plane aren't this command's problem.
	degraded := health.Etcd(c.Etcd).Degraded || len(c.Etcd.Disagreements()) > 0
	findings := health.Diagnose(c.Snapshot).Findings.Without(health.NodeMissing, health.HostnameChanged) // it lists no Nodes
	for _, f := range findings.Without(health.ComponentDown, health.NoAgents, health.BackupMissing) {
		if f.Severity != health.Warning && (degraded || f.ID == health.StaleObject || f.ID == health.OtherCluster) {
			l.Problems = append(l.Problems, f.Error())
		} else {
			l.Notes = append(l.Notes, f.Error())
		}
	}
	noProblems := len(l.Problems) == 0
	l.Healthy = &noProblems
	return l
}

func newList(source string) memberList {
	return memberList{
		APIVersion: "kubectl-ha.io/v1alpha1", Kind: "EtcdMemberList", Source: source,
		Members: []row{}, Problems: []string{}, Notes: []string{},
	}
}

func rowOf(s etcd.State, m etcd.Member) row {
	r := row{
		Name: m.Name, ID: fmt.Sprintf("%x", m.ID), Status: statusHealthy, Role: roleVoter,
		PeerURLs: append([]string{}, m.PeerURLs...), ClientURLs: append([]string{}, m.ClientURLs...),
	}
	for _, a := range s.Alarms() {
		if a.Member == m.ID {
			r.Alarms = append(r.Alarms, a.Type)
		}
	}
	view, responded := s.Views[m.ID]
	switch {
	case !responded && m.Name == "":
		r.Status = statusUnstarted
	case !responded:
		r.Status = statusUnreachable
	case !s.Healthy(m) || len(r.Alarms) > 0:
		r.Status = statusUnhealthy
	}
	switch {
	case m.Learner:
		r.Role = roleLearner
	case m.ID == s.Leader():
		r.Role = roleLeader
	}
	if !responded {
		if err := s.Unreachable[m.ID]; err != nil {
			r.Errors = []string{err.Error()}
		}
		return r
	}
	status := view.Status
	r.Errors = append(r.Errors, status.Errors...)
	if view.ReadErr != nil {
		r.Errors = append(r.Errors, view.ReadErr.Error())
	}
	r.Detail = &detail{
		Version: status.Version, DBSize: status.DBSize, DBInUse: status.DBInUse, DBQuota: status.DBQuota,
		RaftTerm: int64(status.Term), RaftIndex: int64(status.Index), Latency: view.Latency.Seconds(),
	}
	if lag, known := s.Lag(m.ID); known {
		entries := int64(lag)
		r.Detail.Lag = &entries
	}
	return r
}

// listOfObjects returns what the EtcdMember objects contain: which members have joined, but not whether they're
// healthy.
func listOfObjects(objects []kube.EtcdMember) memberList {
	l := newList(sourceObjects)
	for _, o := range objects {
		r := row{
			Name: o.Name, ID: strings.TrimLeft(o.MemberID, "0"), Status: statusLeft, Role: roleUnknown,
			PeerURLs: []string{}, ClientURLs: []string{},
		}
		if id, err := strconv.ParseUint(o.MemberID, 16, 64); err == nil {
			r.ID = fmt.Sprintf("%x", id)
		}
		if o.PeerAddress.IsValid() {
			r.PeerURLs = append(r.PeerURLs, peerURL(o.PeerAddress))
		}
		if o.Joined {
			r.Status, r.Role = statusJoined, roleVoter // k0s only creates objects for voters
			l.Quorum.Voters++
		}
		l.Members = append(l.Members, r)
	}
	l.Quorum.Needed = int64(etcd.Quorum(int(l.Quorum.Voters)))
	return l
}
