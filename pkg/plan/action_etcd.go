package plan

import (
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
)

// This file has the actions that are one request to etcd. The field Through is the member that receives the request.
// Package etcdmembers runs them.

// NoUpgradeRuns is the check of a stage that changes etcd's voters.
const NoUpgradeRuns Check = "k0s's autopilot isn't upgrading the controllers"

// asSubject returns an etcd member as the subject of a consequence.
func asSubject(m etcd.Member) []Host { return []Host{{ID: m.String(), Name: m.Argument()}} }

// changeViews calls a function for a copy of each member's view.
func (p prediction) changeViews(change func(*etcd.View)) {
	for id, view := range p.Etcd.Views {
		change(&view)
		p.Etcd.Views[id] = view
	}
}

// EtcdPromote makes a learner a voter. etcd refuses that if the learner hasn't caught up.
type EtcdPromote struct{ Member, Through etcd.Member }

// Describe implements Action.
func (EtcdPromote) Describe() Description {
	return Description{ID: "etcd-promote", Title: "Promote the learner"}
}

func (a EtcdPromote) effect(p prediction) {
	members := slices.Clone(p.Etcd.Members)
	for i, m := range members {
		members[i].Learner = m.Learner && m.ID != a.Member.ID
	}
	p.changeViews(func(v *etcd.View) { v.Status.Learner = v.Status.Learner && v.Status.ID != a.Member.ID })
	p.setMembers(members)
}

// EtcdRemove removes a member, and waits until etcd no longer lists it.
type EtcdRemove struct{ Member, Through etcd.Member }

// Describe implements Action.
func (a EtcdRemove) Describe() Description {
	return Description{ID: "etcd-remove", Title: "Remove the etcd member", Consequences: []Consequence{
		{DeletesData, "etcd will continue without %s.", asSubject(a.Member)},
	}}
}

func (a EtcdRemove) effect(p prediction) {
	for i, c := range p.Controllers {
		if c.MemberID == a.Member.ID { // k0s keeps running, but its etcd shuts down
			p.stop(&p.Controllers[i])
			p.Controllers[i].Service = c.Service
		}
	}
	p.setMembers(filter(p.Etcd.Members, func(m etcd.Member) bool { return m.ID != a.Member.ID }))
}

// EtcdMoveLeader transfers the leadership.
type EtcdMoveLeader struct{ From, To etcd.Member }

// Describe implements Action.
func (EtcdMoveLeader) Describe() Description {
	return Description{ID: "etcd-move-leader", Title: "Transfer the leadership"}
}

func (a EtcdMoveLeader) effect(p prediction) {
	p.changeViews(func(v *etcd.View) {
		if v.Status.Leader != 0 {
			v.Status.Leader = a.To.ID
		}
	})
}

// EtcdDisarm disarms an alarm.
type EtcdDisarm struct {
	Alarm   etcd.Alarm
	Text    string // the alarm for people
	Through etcd.Member
}

// Describe implements Action.
func (a EtcdDisarm) Describe() Description {
	return Description{ID: "etcd-disarm", Title: "Disarm the alarm", Consequences: []Consequence{
		{NoRisk, "%s will be disarmed.", []Host{{ID: a.Text, Name: a.Text}}},
	}}
}

func (a EtcdDisarm) effect(p prediction) {
	p.changeViews(func(v *etcd.View) {
		v.Status.Alarms = filter(v.Status.Alarms, func(alarm etcd.Alarm) bool { return alarm != a.Alarm })
	})
}

// EtcdCompact deletes the history of all keys. The API server can't do that while etcd is full.
type EtcdCompact struct {
	noEffect
	Through etcd.Member
}

// Describe implements Action.
func (EtcdCompact) Describe() Description {
	return Description{ID: "etcd-compact", Title: "Delete the history of all keys"}
}

// EtcdDefragment defragments a running member, and waits until all members are healthy again.
type EtcdDefragment struct{ Member etcd.Member }

// Describe implements Action.
func (a EtcdDefragment) Describe() Description {
	return Description{ID: "etcd-defragment", Title: "Defragment the member", Consequences: []Consequence{
		{Restarts, "%s won't respond while it's being defragmented.", asSubject(a.Member)},
	}}
}

func (a EtcdDefragment) effect(p prediction) {
	p.changeViews(func(v *etcd.View) {
		if v.Status.ID == a.Member.ID {
			v.Status.DBSize = v.Status.DBInUse
		}
	})
}
