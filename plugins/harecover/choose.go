package harecover

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
)

// candidate is a reachable controller that could become the only etcd member.
type candidate struct {
	name string
	data data
	// index is the last log entry that its etcd knows to be committed.
	index uint64
	role  string // from an interrupted recovery
	// awaits has the SSH addresses of controllers that an interrupted recovery was adding to this one.
	awaits []string
}

// data is the state of a controller's etcd data.
type data int

const (
	missing   data = iota
	stopped        // k0s isn't running, so the data's age is unknown
	broken         // k0s is running, but its etcd doesn't respond
	available      // its etcd responds
)

// Roles of hosts in a recovery, which pkg/k0s stores on them. The survivor's role also has the path of the copy of its data.
const (
	roleSurvivor = "survivor"
	roleExcluded = "excluded"
	// roleAwaiting marks the survivor once it works again. It's followed by the SSH addresses of the controllers that still have to join.
	roleAwaiting = "awaiting "
)

// choose returns the index of the candidate with the most recent data. If there's a better way to get the quorum back, or no data, it returns
// an error. voters is the number of etcd's voters, including unreachable ones.
func choose(candidates []candidate, voters int) (int, error) {
	if i := slices.IndexFunc(candidates, func(c candidate) bool { return strings.HasPrefix(c.role, roleSurvivor) }); i >= 0 {
		return i, nil
	}
	named := func(state data) []string {
		var names []string
		for _, c := range candidates {
			if c.data == state && c.role != roleExcluded {
				names = append(names, c.name)
			}
		}
		return names
	}
	switch {
	case voters > 0 && len(named(available)) >= etcd.Quorum(voters):
		return 0, fmt.Errorf("%d of %d etcd members respond, which is enough for a quorum, but they can't reach each other: check the network, "+
			"and allow port 2380 between the controllers", len(named(available)), voters)
	case len(named(stopped)) > 0:
		return 0, fmt.Errorf("k0s is stopped on %s. This may be why the quorum is lost, and the data there may be the most recent: run `k0s start` "+
			"there, and try again", strings.Join(named(stopped), ", "))
	case len(named(available)) == 0 && len(named(broken)) > 0:
		return 0, fmt.Errorf("etcd doesn't start on %s: see `journalctl -u k0scontroller` there. If its data is damaged, restore a backup with "+
			"--from-backup", strings.Join(named(broken), ", "))
	case len(named(available)) == 0:
		return 0, errors.New("no reachable controller has data: restore a backup with --from-backup")
	}
	best := -1
	for i, c := range candidates {
		if c.data == available && c.role != roleExcluded && (best < 0 || c.index > candidates[best].index) {
			best = i
		}
	}
	return best, nil
}
