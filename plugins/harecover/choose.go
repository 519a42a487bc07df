package harecover

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
)

// candidate is a reachable controller that could become the only etcd member.
type candidate struct {
	name       string
	log        string // the command that shows k0s's log there
	data       data
	view       etcd.View          // if its data is available, stored or halted
	checkpoint k0s.Checkpoint     // from an interrupted recovery; zero if there's none
	move       *controlplane.Move // nil unless its host has a new address, at which the other members don't accept it
}

// data is the state of a controller's etcd data.
type data int

const (
	missing   data = iota
	stopped        // k0s isn't running, so the data's age is unknown
	broken         // k0s is running, but its etcd doesn't respond
	available      // its etcd responds
	stored         // its etcd has no quorum or a new address, and doesn't respond, but its files are readable
	halted         // a recovery has stopped k0s, and the data hasn't changed since
)

// halt returns a candidate whose view comes from its checkpoint.
func (c candidate) halt() candidate {
	status := etcd.Status{Cluster: c.checkpoint.EtcdCluster, ID: c.checkpoint.Member, Index: c.checkpoint.Index}
	c.data, c.view = halted, etcd.View{Status: status, Members: c.checkpoint.Members}
	return c
}

// member returns the ID of its etcd member, or 0 if that's unknown.
func (c candidate) member() uint64 { return c.view.Status.ID }

// index returns the last log entry that its etcd knows to be committed.
func (c candidate) index() uint64 { return c.view.Status.Index }

// chosenBefore reports whether an interrupted recovery had chosen it as the survivor.
func (c candidate) chosenBefore() bool {
	return c.checkpoint.Member != 0 && c.checkpoint.Member == c.checkpoint.Survivor
}

// eligible reports whether its data is known, and may be the most recent.
func (c candidate) eligible() bool {
	return c.data == available || c.data == stored || c.data == halted && c.chosenBefore()
}

// isolated reports whether an interrupted recovery has made it the only member, and hasn't started it yet.
func (c candidate) isolated() bool { return c.data == halted && c.checkpoint.Isolated }

// formed reports whether it runs as the only member, because of a recovery that was interrupted after that.
func (c candidate) formed() bool {
	return c.data == available && c.checkpoint.Isolated && c.checkpoint.Member == c.member() &&
		len(c.view.Members) == 1 && c.view.ReadErr == nil
}

// names returns the names of the candidates that meet a condition.
func names(candidates []candidate, condition func(candidate) bool) []string {
	var list []string
	for _, c := range candidates {
		if condition(c) {
			list = append(list, c.name)
		}
	}
	return list
}

// choose returns the index of the candidate with the most recent data. If there's a better way to get the quorum back,
// or data of unknown age, or none, it returns an error. voters is the number of etcd's voters, including unreachable
// ones.
//
// A checkpoint never makes a candidate the survivor. It only says how recent data is that hasn't changed since.
func choose(candidates []candidate, voters int) (int, error) {
	known := names(candidates, func(c candidate) bool { return c.member() != 0 && c.move == nil })
	enough := voters > 0 && len(known) >= etcd.Quorum(voters) && !slices.ContainsFunc(candidates, candidate.isolated)
	toStart := names(candidates, func(c candidate) bool {
		hasSurvivor := slices.ContainsFunc(candidates, func(s candidate) bool {
			return s.eligible() && s.member() == c.checkpoint.Survivor
		})
		return c.data == stopped || c.data == halted && (enough || !hasSurvivor)
	})
	failing := names(candidates, func(c candidate) bool { return c.data == broken })
	best := mostRecent(candidates)
	failingSurvivor := slices.ContainsFunc(candidates, func(c candidate) bool {
		return c.data == broken && c.chosenBefore()
	})
	switch {
	case best < 0 && len(failing) > 0 && (len(toStart) == 0 || failingSurvivor):
		first := slices.IndexFunc(candidates, func(c candidate) bool { return c.data == broken })
		return 0, fmt.Errorf("etcd doesn't start on %s: see `%s` there. If its data is damaged, "+
			"restore a backup with --from-backup", strings.Join(failing, ", "), candidates[first].log)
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
func mostRecent(candidates []candidate) int {
	best := -1
	for i, c := range candidates {
		if !c.eligible() {
			continue
		}
		if best < 0 || c.index() > candidates[best].index() || c.index() == candidates[best].index() && c.data == halted {
			best = i
		}
	}
	return best
}

// checkSameHistory returns an error if the indexes of two eligible candidates can't be compared.
func checkSameHistory(candidates []candidate) error {
	for i, a := range candidates {
		for _, b := range candidates[:i] {
			if a.eligible() && b.eligible() && !etcd.SameHistory(a.view, b.view) {
				return &etcd.HistoryError{A: b.name, B: a.name}
			}
		}
	}
	return nil
}
