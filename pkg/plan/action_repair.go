package plan

import (
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
)

// This file has the actions of the repairs before an update.

// RenewCertificates restarts controllers whose certificates have expired. A renewed etcd member can't connect to
// members with expired certificates, so it may have no quorum until the next controller has restarted. Meanwhile, the
// members with expired certificates keep their quorum over existing connections.
type RenewCertificates struct{ Restarting }

// Describe implements Action.
func (a RenewCertificates) Describe() Description {
	return a.describe("renew-certificates", "Renew the expired certificates")
}

func (a RenewCertificates) effect(p prediction) {
	p.eachController(a.Hosts, func(c *controller) {
		c.Certificates = slices.Clone(c.Certificates)
		for i, certificate := range c.Certificates {
			if !certificate.Authority {
				c.Certificates[i].Expires = p.Now().Add(certificateLifetime)
			}
		}
		p.restart(c)
	})
}

// AwaitRepaired waits until everything runs on controllers whose k0s couldn't start.
type AwaitRepaired struct {
	On
	noEffect
}

// Describe implements Action.
func (a AwaitRepaired) Describe() Description {
	return a.describe("await-controllers", "Wait for the controllers")
}

// BeginMove writes a checkpoint with the previous address to each moved host.
type BeginMove struct{ Moves Moves }

// Describe implements Action.
func (a BeginMove) Describe() Description {
	var moved On
	for _, v := range a.Moves {
		moved.Hosts = append(moved.Hosts, v.Host)
	}
	return moved.describe("begin-move", "Mark the controllers as moving")
}

func (a BeginMove) effect(p prediction) {
	for _, v := range a.Moves {
		p.eachController([]Host{v.Host}, func(c *controller) {
			c.Unfinished.Checkpoint = &k0s.Checkpoint{Cluster: c.CA, Began: p.Taken, MovedFrom: v.From.String()}
		})
	}
}

// MoveMembers changes the peer URLs in etcd's member list.
type MoveMembers struct{ Moves Moves }

// Describe implements Action.
func (MoveMembers) Describe() Description {
	return Description{ID: "move-members", Title: "Change their addresses in etcd"}
}

func (a MoveMembers) effect(p prediction) {
	members := slices.Clone(p.Etcd.Members)
	for i, m := range members {
		for _, v := range filter(a.Moves, func(v Move) bool { return v.Member.ID == m.ID }) {
			members[i].PeerURLs = []string{"https://" + etcd.PeerAt(v.To)}
		}
	}
	p.setMembers(members)
}

// RestartMoved restarts k0s with the new addresses, unless an interrupted run has done that.
type RestartMoved struct {
	Restarting
	Moves Moves
}

// Describe implements Action.
func (a RestartMoved) Describe() Description {
	return a.describe("restart-moved", "Restart k0s with the new addresses")
}

func (a RestartMoved) effect(p prediction) {
	members := p.Etcd.Members
	p.eachController(a.Hosts, func(c *controller) {
		if c.PeerAddress != c.Address { // that's why a member that still runs can't reach its peers
			delete(p.isolated, c.MemberID)
		}
		c.PeerAddress = c.Address
		p.restart(c)
	})
	p.setMembers(members)
}

// RemovePreviousAddresses removes the old addresses from the load balancer. HAProxy gets the new ones at the same time.
type RemovePreviousAddresses struct {
	noEffect
	Moves Moves
}

// Describe implements Action.
func (RemovePreviousAddresses) Describe() Description {
	return Description{ID: "remove-from-load-balancer", Title: "Remove the old addresses from the load balancer"}
}

// AddNewAddresses adds the new addresses to any kind of load balancer.
type AddNewAddresses struct{ noEffect }

// Describe implements Action.
func (AddNewAddresses) Describe() Description {
	return Description{ID: "add-to-load-balancer", Title: "Add the new addresses"}
}

// VerifyMove waits until the API responds at the address that clients use.
type VerifyMove struct{ noEffect }

// Describe implements Action.
func (VerifyMove) Describe() Description {
	return Description{ID: "verify-move", Title: "Verify the API"}
}

// FinishMove deletes the checkpoints from BeginMove.
type FinishMove struct{ On }

// Describe implements Action.
func (a FinishMove) Describe() Description {
	return a.describe("finish-move", "Mark the controllers as moved")
}

func (a FinishMove) effect(p prediction) {
	p.eachController(a.Hosts, func(c *controller) { c.Unfinished.Checkpoint = nil })
}

// RaiseQuota restarts the members of a full etcd with the quota in the cluster file.
type RaiseQuota struct{ Restarting }

// Describe implements Action.
func (a RaiseQuota) Describe() Description { return a.describe("raise-quota", "Raise etcd's quota") }

func (a RaiseQuota) effect(p prediction) {
	p.eachController(a.Hosts, func(c *controller) {
		p.restart(c)
		view := p.Etcd.Views[c.MemberID]
		view.Status.DBQuota, c.Drift.QuotaDiffers = p.Drift.Quota, false
		p.Etcd.Views[c.MemberID] = view
	})
}

// DisarmAlarm makes etcd accept writes again.
type DisarmAlarm struct{}

// Describe implements Action.
func (DisarmAlarm) Describe() Description {
	return Description{ID: "disarm-alarm", Title: "Disarm the alarm"}
}

func (DisarmAlarm) effect(p prediction) {
	for id, view := range p.Etcd.Views {
		view.Status.Alarms = nil
		p.Etcd.Views[id] = view
	}
	p.elect()
}

// RestartFailed restarts failed controllers with the settings in the cluster file, but with their present version.
type RestartFailed struct {
	Restarting
	Losses
	// Down are the hosts whose etcd or API server has failed. If one recovers by itself, it serves clients again. The
	// repair then skips that controller, and the update stage changes its settings.
	Down []Host
}

// Describe implements Action.
func (a RestartFailed) Describe() Description {
	return a.describe("restart-failed", "Restart the failed controllers", a.consequences()...)
}

func (a RestartFailed) effect(p prediction) {
	p.eachController(a.Hosts, func(c *controller) {
		d := &c.Drift
		d.Repairable, d.WorkerConfig = false, false
		if !upgrades(*d) && d.Dynamic == d.RepairDynamic {
			d.Changes, d.Inherited = nil, nil
		}
		c.Config = nil
		p.restart(c)
	})
}

// RestartDown restarts controllers whose etcd or API server has failed, unless they've recovered by themselves.
type RestartDown struct {
	Restarting
	Losses
}

// Describe implements Action.
func (a RestartDown) Describe() Description {
	return a.describe("restart-failed", "Restart the failed controllers", a.consequences()...)
}

func (a RestartDown) effect(p prediction) { p.eachController(a.Hosts, p.restart) }

// ReviveAPI restarts controllers with the settings from before an interrupted update.
type ReviveAPI struct{ Restarting }

// Describe implements Action.
func (a ReviveAPI) Describe() Description {
	return a.describe("revive-api", "Restore the previous settings")
}

func (a ReviveAPI) effect(p prediction) { p.eachController(a.Hosts, p.restart) }

// DropMember stops and disables k0s on a controller, moves its etcd data aside, and removes its member. The host keeps
// everything else, including its running pods.
type DropMember struct {
	On
	Member etcd.Member
}

// Describe implements Action.
func (a DropMember) Describe() Description {
	return a.describe("drop-member", "Remove the broken etcd member", Consequence{
		DeletesData, "%s gets a new etcd member, with the others' data. Its own etcd data stays on the disk.", a.Hosts,
	})
}

func (a DropMember) effect(p prediction) {
	p.eachController(a.Hosts, func(c *controller) {
		p.stop(c)
		dropData(c)
		c.Disabled, c.LastError = true, ""
	})
	p.setMembers(filter(p.Etcd.Members, func(m etcd.Member) bool { return m.ID != a.Member.ID }))
}
