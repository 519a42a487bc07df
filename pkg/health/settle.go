package health

import (
	"cmp"
	"slices"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
)

// Limits for how long it's worth waiting, besides startTime.
const (
	restartTime  = 20 * time.Second // k0s restarts etcd or an API server
	electionTime = 3 * time.Second  // the members agree on a new leader
	retryTime    = 3 * time.Second  // a request that has failed is sent again
)

// Unsettled returns what may soon work by itself, and how long it's worth waiting for that. The limit is 0 if there's
// nothing to wait for. The text completes "waiting until ...". It leaves out the controllers that meet except.
func Unsettled(s *Snapshot, except func(Controller) bool) (what string, limit time.Duration) {
	if s.Etcd.HasQuorum() && len(s.Etcd.Alarms()) > 0 { // k0s's components fail until someone disarms them
		return "", 0
	}
	trying := tryingControllers(s)
	quorum := mayGetQuorum(s, trying)
	var names []string
	for _, c := range trying {
		if timeout := c.timeout(s.Etcd, quorum); timeout > 0 && !except(c) {
			names, limit = append(names, c.Name), max(limit, timeout)
		}
	}
	switch {
	case len(names) > 0:
		return "k0s is ready on " + List(names), limit
	case s.Etcd.HasQuorum() && len(s.Etcd.Disagreements()) > 0:
		return "etcd's members agree", electionTime
	case s.hasGaps():
		return "all hosts respond", retryTime
	}
	return "", 0
}

// hasGaps reports whether a host or an API server has responded to some requests, but not to others.
func (s *Snapshot) hasGaps() bool {
	lacksObjects := s.Objects != nil && s.Objects.Unknown != nil
	return slices.ContainsFunc(s.Controllers, func(c Controller) bool {
		return c.CA != "" && (c.SSH != nil || c.Serving() && lacksObjects)
	})
}

// tryingControllers returns the voters on which k0s runs or restarts, and which have no lasting reason to fail.
func tryingControllers(s *Snapshot) []Controller {
	lasting := controllerFindings(s).With(
		OtherCluster, DiskFull, AddressChanged, AddressWrong, CertificateExpired, CAExpired, ConfigInvalid, EtcdDamaged,
		KubeletExpired)
	var trying []Controller
	for _, c := range s.Controllers {
		member, isMember := c.Member(s.Etcd.Members)
		mayVote := isMember && !member.Idle() || !s.Etcd.HasQuorum()
		runs := c.Starts() || c.Service == "deactivating"
		hasJoined := c.EtcdData || c.Token // before k0s v1.35.5, a new member votes before it has data
		if c.SSH == nil && hasJoined && mayVote && runs && len(lasting.About(c.Name)) == 0 {
			trying = append(trying, c)
		}
	}
	return trying
}

// mayGetQuorum reports whether enough members are running.
func mayGetQuorum(s *Snapshot, trying []Controller) bool {
	running, withData := len(trying), 0
	for _, c := range s.Controllers {
		if c.Serves {
			running++
		}
		if c.EtcdData || c.SSH != nil {
			withData++
		}
	}
	isAlone := func(c Controller) bool { return c.Unfinished.Phase() == PhaseIsolated }
	voters := cmp.Or(etcd.Voters(s.Etcd.Members), withData)
	return s.Etcd.HasQuorum() || running >= etcd.Quorum(voters) || slices.ContainsFunc(trying, isAlone)
}

// timeout returns how long it can take until a controller is ready. If etcd can't get a quorum, that's only until its
// member has started.
func (c Controller) timeout(state etcd.State, quorum bool) time.Duration {
	switch {
	case !quorum && (c.MemberID != 0 || c.AwaitsPeers):
		return 0
	case c.API == nil && state.Views[c.MemberID].HasQuorum() && !c.Starting():
		return 0
	case quorum && c.Uptime < startTime && !c.Crashing: // its uptime can be unknown
		return startTime
	}
	return restartTime
}
