package health

import (
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
)

// Unfinished is the record of the work that commands have begun on a host, and that its other facts don't show. The host
// stores each part next to its subject, so `k0s reset` voids Update and Checkpoint. See decision 3.
type Unfinished struct {
	// Hooks says that a command has begun to set up the host, but hasn't run its "after" hooks.
	Hooks bool `json:",omitempty"`
	// Update says that the host still has its previous settings for a rollback. On workers, it's only observed for
	// ha apply.
	Update bool `json:",omitempty"`
	// Checkpoint is from a recovery, restore or move of a controller.
	Checkpoint *k0s.Checkpoint `json:",omitempty"`
}

// Phase is how far an unfinished command has come on a host.
type Phase string

// Phases.
const (
	PhaseNone      Phase = "none"
	PhaseRestoring Phase = "restoring" // a restore has steps left that need the backup
	PhaseRestored  Phase = "restored"  // a restore only has the steps of ha init left
	PhaseStopped   Phase = "stopped"   // a recovery has stopped k0s
	PhaseIsolated  Phase = "isolated"  // a recovery has made the controller the only member of its etcd
	PhaseJoining   Phase = "joining"   // the other controllers were joining this one after a recovery
	PhaseMoving    Phase = "moving"    // the controller is changing to a new address
	PhaseUpdating  Phase = "updating"
)

// Phase returns the phase of the command that has to finish first. Hooks don't count, because no command waits for them.
func (u Unfinished) Phase() Phase {
	switch c := u.Checkpoint; {
	case c == nil:
	case c.NeedsBackup():
		return PhaseRestoring
	case c.Backup != nil:
		return PhaseRestored
	case c.MovedFrom != "":
		return PhaseMoving
	case c.Isolated:
		return PhaseIsolated
	case len(c.Joining) > 0:
		return PhaseJoining
	case c.Unchanged:
		return PhaseStopped
	}
	if u.Update {
		return PhaseUpdating
	}
	return PhaseNone
}

// Command returns the command that has to finish first: "apply", "recover", or "" for none.
func (u Unfinished) Command() string {
	switch u.Phase() {
	case PhaseNone:
		return ""
	case PhaseMoving, PhaseUpdating:
		return "apply"
	default:
		return "recover"
	}
}

// Recovers reports whether ha recover hasn't finished on the controller.
func (c Controller) Recovers() bool { return c.Unfinished.Command() == "recover" }

// anyIn reports whether a command has stopped in this phase on one of the controllers.
func (s *Snapshot) anyIn(phase Phase) bool {
	return slices.ContainsFunc(s.Controllers, func(c Controller) bool { return c.Unfinished.Phase() == phase })
}
