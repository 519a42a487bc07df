package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// ControllerState is a reachable host that's a controller in the cluster file.
type ControllerState struct {
	Name         string
	Address      string      // for commands
	Joined       bool        // it's part of the control plane, and the other fields don't matter
	Member       etcd.Member // its etcd member; the ID is 0 if there's none
	EtcdData     bool        // it has data of an etcd member
	Joining      bool        // a join has started, but hasn't finished
	OtherCluster bool        // it belongs to another cluster
}

// Membership compares the controllers in the cluster file with etcd's members.
type Membership struct {
	New      bool // there's no control plane yet
	Hosts    []ControllerState
	Unlisted []etcd.Member // voters that aren't in the file
	Objects  []kube.EtcdMember
	File     string // the cluster file; empty if the hosts come from the kubeconfig's cluster
	Flags    string // that select the cluster in suggested commands, such as " -f cluster.yaml"
}

// Problems says what each host is that isn't a member, and which members aren't in the file. Each problem ends with what to do.
func (m Membership) Problems() []string {
	if m.New {
		return []string{"there's no control plane yet\nTo set it up, run:\n  kubectl ha-init -f " + shell.Word(m.File)}
	}
	var problems []string
	for _, h := range m.Hosts {
		if !h.Joined {
			problems = append(problems, m.describe(h))
		}
	}
	if m.File == "" {
		return problems
	}
	for _, member := range m.Unlisted {
		problems = append(problems, fmt.Sprintf("%s (%s) is a controller, but isn't in %s\nTo add it to the file, run:%s", member.Name,
			member.PeerHost(), m.File, m.command("ha-join", member.PeerHost())))
	}
	return problems
}

func (m Membership) command(name, argument string) string {
	return fmt.Sprintf("\n  kubectl %s%s %s", name, m.Flags, shell.Word(argument))
}

// describe says what a host is that isn't a member, and what to do.
func (m Membership) describe(h ControllerState) string {
	const reset = "\n  k0s stop; k0s reset"
	file := cmp.Or(m.File, "the ConfigMap kubectl-ha")
	join, eject := m.command("ha-join", h.Address), m.command("ha-eject", h.Name)
	described := slices.ContainsFunc(m.Objects, func(o kube.EtcdMember) bool { return strings.EqualFold(o.Name, h.Name) })
	switch {
	case h.OtherCluster:
		return fmt.Sprintf("%s belongs to another cluster\nCorrect its address in %s. Or, to move it to this cluster, run this on it, which "+
			"deletes its data:%s\nThen run:%s", h.Name, file, reset, join)
	case h.Member.ID != 0 && !h.Member.Idle():
		return fmt.Sprintf("%s has lost its data, but is still an etcd member\nTo add it again, run:%s%s", h.Name, eject, join)
	case h.Member.ID != 0 || h.Joining:
		return fmt.Sprintf("%s hasn't finished joining\nIf no command is adding it now, run:%s", h.Name, join)
	case described:
		return fmt.Sprintf("%s is no longer an etcd member, but its removal isn't complete\nTo finish it, run:%s", h.Name, eject)
	case h.EtcdData:
		return fmt.Sprintf("%s is no longer an etcd member, but still has its data\nTo add it again, run this on it:%s\nThen run:%s", h.Name,
			reset, join)
	}
	return fmt.Sprintf("%s is in %s, but isn't a controller yet\nTo add it, run:%s\nIf you've removed it, delete its entry from %s.",
		h.Name, file, join, file)
}
