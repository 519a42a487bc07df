package plan

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
)

// This file chooses the controller that a recovery continues with.

// Candidate is a reachable controller that could become the only etcd member.
type Candidate struct {
	health.Controller
	Data Data
	View etcd.View // if its data is Available, Stored or Halted
	// MovedFrom is valid if the host has a new address, at which the other members don't accept it.
	MovedFrom netip.Addr
}

// Data is the state of a controller's etcd data.
type Data int

// States of etcd's data.
const (
	Missing   Data = iota
	Stopped        // k0s isn't running, so the data's age is unknown
	Broken         // k0s is running, but its etcd doesn't respond
	Available      // its etcd responds
	Stored         // its etcd has no quorum or a new address, and doesn't respond, but its files are readable
	Halted         // a recovery has stopped k0s, and the data hasn't changed since
)

// Candidates returns the reachable controllers in the cluster file, with the state of their data.
func Candidates(s *health.Snapshot) []Candidate {
	var candidates []Candidate
	for _, c := range reachable(s) {
		candidates = append(candidates, candidateOf(c, s.Etcd))
	}
	return candidates
}

func candidateOf(observed controller, state etcd.State) Candidate {
	c := Candidate{Controller: observed}
	checkpoint := c.progress()
	view, responds := state.Views[c.MemberID]
	switch {
	case responds && !view.Status.Learner:
		c.Data, c.View = Available, view
	case checkpoint.Unchanged && checkpoint.Survivor != 0 && !c.replacesSurvivor():
		status := etcd.Status{Cluster: checkpoint.EtcdCluster, ID: checkpoint.Member, Index: checkpoint.Index}
		c.Data, c.View = Halted, etcd.View{Status: status, Members: checkpoint.Members}
	case onlyHasFiles(observed) && (!checkpoint.Isolated || len(c.Stored.Members) == 1):
		c.Data, c.View = Stored, *c.Stored
	case c.EtcdData && c.Starts():
		c.Data = Broken
	case c.EtcdData:
		c.Data = Stopped
	}
	c.MovedFrom = movedFrom(observed, c.View)
	return c
}

// movedFrom returns the address that the member with this view had, if its host has another one now.
func movedFrom(c controller, view etcd.View) netip.Addr {
	member, _ := etcd.State{Members: view.Members}.Member(view.Status.ID)
	return c.MovedFrom(member)
}

// onlyHasFiles reports whether a voter's files are readable, and starting k0s can't make it respond: its host has a new
// address, or its etcd has started and waits for a quorum.
func onlyHasFiles(c controller) bool {
	return c.Stored != nil && c.Stored.IsVoter() && (c.AwaitsPeers || movedFrom(c, *c.Stored).IsValid())
}

// progress returns the checkpoint of an interrupted recovery, or the zero value.
func (c Candidate) progress() k0s.Checkpoint {
	if c.Unfinished.Checkpoint == nil || c.Unfinished.Checkpoint.Backup != nil {
		return k0s.Checkpoint{}
	}
	return *c.Unfinished.Checkpoint
}

// member returns the ID of the candidate's etcd member, or 0 if that's unknown.
func (c Candidate) member() uint64 { return c.View.Status.ID }

// index returns the last log entry that the candidate's etcd knows to be committed.
func (c Candidate) index() uint64 { return c.View.Status.Index }

// chosenBefore reports whether an interrupted recovery had chosen the candidate as the survivor.
func (c Candidate) chosenBefore() bool {
	return c.progress().Member != 0 && c.progress().Member == c.progress().Survivor
}

// replacesSurvivor reports whether the user has started k0s on this candidate again, after an interrupted recovery had
// chosen another survivor. The candidate has no quorum, so its data hasn't changed. It's eligible again, because the
// chosen survivor may be lost.
func (c Candidate) replacesSurvivor() bool {
	return !c.chosenBefore() && c.Starts() && onlyHasFiles(c.Controller)
}

// eligible reports whether the candidate's data is known, and may be the most recent.
func (c Candidate) eligible() bool {
	return c.Data == Available || c.Data == Stored || c.Data == Halted && c.chosenBefore()
}

// isolated reports whether an interrupted recovery has made the candidate the only member, and hasn't started it yet.
func (c Candidate) isolated() bool { return c.Data == Halted && c.progress().Isolated }

// formed reports whether an interrupted recovery has made the candidate the only member, and has also started it.
func (c Candidate) formed() bool {
	return c.Data == Available && c.progress().Isolated && c.progress().Member == c.member() &&
		len(c.View.Members) == 1 && c.View.ReadErr == nil
}

// hasContinuedAlone reports whether the candidate's data has changed since an interrupted recovery made it the only
// member. It's then more recent than that of the previous members.
func (c Candidate) hasContinuedAlone() bool { return c.progress().Isolated && !c.progress().Unchanged }

// isAlone reports whether an interrupted recovery has made the candidate the only member.
func (c Candidate) isAlone() bool { return c.formed() || c.isolated() }

// names returns the names of the candidates that meet a condition.
func names(candidates []Candidate, condition func(Candidate) bool) []string {
	var list []string
	for _, c := range filter(candidates, condition) {
		list = append(list, c.Name)
	}
	return list
}

// situation is what a state says about the data of the reachable controllers.
type situation struct {
	state      etcd.State // only with the views of the candidates
	candidates []Candidate
}

func situationOf(s *health.Snapshot) situation {
	d := situation{candidates: Candidates(s)}
	var ids []uint64
	for _, c := range d.candidates {
		ids = append(ids, c.MemberID)
	}
	d.state = s.Etcd.SeenBy(ids...)
	return d
}

// working reports whether etcd has its quorum, and no interrupted recovery has made a candidate the only member.
func (d situation) working() bool {
	return d.state.HasQuorum() && !slices.ContainsFunc(d.candidates, Candidate.isAlone)
}

// awaits reports whether a recovery still has to add a controller. It doesn't wait for one that's lost.
func (d situation) awaits(c controller) bool {
	return c.Listed && !isLost(c) && slices.ContainsFunc(d.candidates, func(survivor Candidate) bool {
		return survivor.Data == Available && slices.Contains(survivor.progress().Joining, c.Target)
	})
}

// members returns etcd's members before the recovery.
func (d situation) members() []etcd.Member {
	for _, c := range d.candidates {
		if c.formed() || c.Data == Halted && c.chosenBefore() {
			return c.progress().Members
		}
	}
	if i := mostRecent(d.candidates); i >= 0 && d.candidates[i].Data == Stored {
		return d.candidates[i].View.Members
	}
	return d.state.Members
}

// choose gives each candidate its role in the recovery.
func (d situation) choose(selection health.Selection, now time.Time) (recovery, error) {
	i, err := d.survivor(selection)
	if err != nil {
		return recovery{}, err
	}
	r := recovery{survivor: d.candidates[i], members: d.members(), began: now}
	if r.survivor.Data == Halted || r.survivor.formed() {
		r.began = r.survivor.progress().Began
	}
	for _, c := range slices.Delete(slices.Clone(d.candidates), i, i+1) {
		// Once the survivor works, a host with other data may have returned. It stays unchanged, because only the
		// user knows what that data is worth.
		stoppedByUs := c.progress().Unchanged && c.progress().Survivor == r.survivor.member()
		if !r.survivor.formed() || c.Data == Missing || stoppedByUs {
			r.others = append(r.others, c)
		} else if c.isolated() {
			r.abandoned = append(r.abandoned, c)
		}
	}
	return r, nil
}

// survivor returns the index of the candidate that the recovery continues with.
func (d situation) survivor(selection health.Selection) (int, error) {
	if !d.state.HasQuorum() {
		return bestCandidate(d.candidates, d.members())
	}
	i := slices.IndexFunc(d.candidates, Candidate.formed)
	if i < 0 {
		return 0, abandonedError(d.candidates[slices.IndexFunc(d.candidates, Candidate.isolated)], selection)
	}
	alone := d.candidates[i]
	rivals := names(d.candidates, func(c Candidate) bool {
		return c.Data == Available && c.View.ReadErr == nil && c.ID != alone.ID
	})
	if len(rivals) > 0 {
		return 0, fmt.Errorf("an interrupted recovery has made %s the only etcd member, but the previous members have "+
			"a quorum of their own on %s: power off the hosts whose data you don't want, and try again", alone.Name,
			health.List(rivals))
	}
	return i, nil
}

// abandonedError is for the survivor of an interrupted recovery, once other controllers have a quorum.
func abandonedError(c Candidate, selection health.Selection) error {
	return fmt.Errorf("an interrupted recovery has made %s the only member of its etcd, but the other controllers "+
		"have their quorum back. Don't start k0s there, or you have two control planes. To remove it, run: %s",
		c.Name, selection.Suggest("kubectl ha eject "+c.Name))
}

// bestCandidate returns the index of the candidate with the most recent data. If there's a better way to get the quorum
// back, or data of unknown age, or none, it returns an error. members includes the unreachable ones.
//
// A checkpoint never makes a candidate the survivor. It only says how recent the candidate's data is, as long as that
// data hasn't changed since the checkpoint.
func bestCandidate(candidates []Candidate, members []etcd.Member) (int, error) {
	voters := etcd.Voters(members)
	known := names(candidates, func(c Candidate) bool {
		return etcd.Member{ID: c.member()}.In(members) && !c.MovedFrom.IsValid()
	})
	enough := voters > 0 && len(known) >= etcd.Quorum(voters) && !slices.ContainsFunc(candidates, Candidate.isolated)
	toStart := names(candidates, func(c Candidate) bool {
		hasSurvivor := slices.ContainsFunc(candidates, func(s Candidate) bool {
			return s.eligible() && s.member() == c.progress().Survivor
		})
		return c.Data == Stopped || c.Data == Halted && (enough || !hasSurvivor)
	})
	failing := filter(candidates, func(c Candidate) bool { return c.Data == Broken })
	best := mostRecent(candidates)
	switch {
	case best < 0 && len(failing) > 0 && (len(toStart) == 0 || slices.ContainsFunc(failing, Candidate.chosenBefore)),
		slices.ContainsFunc(failing, Candidate.hasContinuedAlone):
		return 0, fmt.Errorf("etcd doesn't start on %s: see `%s` there. If its data is damaged, restore a backup with "+
			"--from-backup", strings.Join(names(failing, func(Candidate) bool { return true }), ", "), failing[0].LogCommand())
	case len(toStart) > 0:
		return 0, fmt.Errorf("k0s is stopped on %s. This may be why the quorum is lost, and the data there may be the most "+
			"recent: run `k0s start` there, and try again", strings.Join(toStart, ", "))
	case best < 0:
		return 0, errors.New("no reachable controller has data: restore a backup with --from-backup")
	}
	if err := checkSameHistory(candidates); err != nil {
		return 0, err
	}
	if enough {
		return 0, fmt.Errorf("%d of %d etcd members respond, which is enough for a quorum, but they can't reach each other: "+
			"check the network, and allow port 2380 between the controllers", len(known), voters)
	}
	return best, nil
}

// mostRecent returns the index of the eligible candidate with the most recent data, or -1. Among equals, it prefers the
// survivor of an interrupted recovery, and then the first.
func mostRecent(candidates []Candidate) int {
	best := -1
	for i, c := range candidates {
		if !c.eligible() {
			continue
		}
		if best < 0 || c.index() > candidates[best].index() || c.index() == candidates[best].index() && c.Data == Halted {
			best = i
		}
	}
	return best
}

// checkSameHistory returns an error if the indexes of two candidates can't be compared. That includes a voter whose
// etcd has failed: a voter that a recovery has removed may have served clients until it learned of its removal.
func checkSameHistory(candidates []Candidate) error {
	var known []Candidate
	for _, c := range candidates {
		if c.Data == Broken && c.Stored != nil && c.Stored.IsVoter() {
			c.View = *c.Stored
		} else if !c.eligible() {
			continue
		}
		for _, other := range known {
			if !etcd.SameHistory(c.View, other.View) {
				return &etcd.HistoryError{A: other.Name, B: c.Name}
			}
		}
		known = append(known, c)
	}
	return nil
}
