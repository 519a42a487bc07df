package health

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// Members are etcd's members and their EtcdMember objects.
type Members struct {
	State      etcd.State
	Objects    []kube.EtcdMember
	ObjectsErr error    // why there are no objects
	Upgrading  []string // the controllers on which autopilot is upgrading k0s
	// Ready are members whose hosts are unreachable, but whose API servers are ready. That requires a healthy member.
	Ready []etcd.Member
	// Flags select the cluster in suggested commands, such as " -f cluster.yaml".
	Flags string
}

// Etcd returns the health of etcd.
func Etcd(m Members) Row {
	s := m.State
	row := Row{ID: "etcd", Title: "etcd", Problems: m.Problems()}
	if len(s.Members) == 0 {
		row.Summary = unknown
		row.unchecked("etcd: no member responded")
		return row
	}
	if m.ObjectsErr == nil {
		problems, _ := m.Compare()
		row.Problems = append(row.Problems, problems...)
	}
	healthy, size, strength := 0, int64(0), etcd.Strength{Voters: etcd.Voters(s.Members)}
	for _, member := range s.Members {
		if s.Healthy(member) || member.In(m.Ready) {
			healthy++
			if !member.Learner {
				strength.Healthy++
			}
		}
		size = max(size, s.Views[member.ID].Status.DBSize)
	}
	parts := []string{fmt.Sprintf("%d/%d healthy", healthy, len(s.Members))}
	if leader, found := s.Member(s.Leader()); found {
		parts = append(parts, "leader "+leader.Name)
	}
	parts = append(parts, fmt.Sprintf("%d MB", size/1_000_000))
	if left := strength.MayFail(); !s.HasQuorum() {
		parts = append(parts, "quorum lost")
	} else if left >= 0 { // otherwise, some unreachable members must be healthy
		parts = append(parts, Tolerates(left, healthy < len(s.Members)))
	}
	row.Summary = strings.Join(parts, "; ")
	return row
}

// Problems lists what's wrong with the members. Each problem ends with what to do, on separate lines.
func (m Members) Problems() []string {
	var problems []string
	if len(m.State.Members) > 0 && !m.State.HasQuorum() {
		problems = append(problems, "etcd has lost its quorum, so the API accepts no changes\nStart k0s on the controllers that are down. "+
			"If they're lost for good, run:\n  kubectl ha-recover -f FILE")
	}
	for _, member := range m.State.Members {
		if problem := m.State.Problem(member); problem != nil && !member.In(m.Ready) {
			problems = append(problems, problem.Error()+"\n"+m.memberFix(member))
		}
	}
	if alarms := m.State.AlarmTexts(); len(alarms) > 0 {
		problems = append(problems, "etcd raised an alarm: "+strings.Join(alarms, ", ")+"\n"+m.AlarmFix())
	}
	for _, disagreement := range m.State.Disagreements() {
		problems = append(problems, disagreement+
			"\nIf this persists, check that the controllers can reach each other on port 2380.")
	}
	return problems
}

// memberFix says what to do about an unhealthy member.
func (m Members) memberFix(member etcd.Member) string {
	described := m.described()
	_, responds := m.State.Views[member.ID]
	quorumLost := !m.State.HasQuorum()
	remove := fmt.Sprintf("kubectl etcd-members remove %s%s", member.Argument(), m.Flags)
	switch {
	case slices.Contains(m.Upgrading, member.Name):
		return upgradeFix
	case responds && quorumLost:
		return "Start k0s on the other controllers."
	case responds:
		return "Check k0s's log on its host: journalctl -u k0scontroller"
	case quorumLost:
		return "Check its host, and start k0s there: k0s start"
	case member.Name == "":
		return "If a controller is joining, wait until it's done. If its join failed, run:\n  " + remove
	case len(described) > 0 && !described[member.ID]:
		return "It has no EtcdMember object. If its host no longer exists, run:\n  " + remove
	}
	return fmt.Sprintf("Check its host, and start k0s there: k0s start\nIf the host is lost for good, run:\n  kubectl ha-eject %s%s",
		member.Argument(), m.Flags)
}

// AlarmFix says how to clear the causes of all alarms.
func (m Members) AlarmFix() string {
	var lines []string
	if m.State.Full() {
		lines = append(lines, "The database is full. Delete objects that you don't need, which still works. Then run:",
			"  kubectl etcd-members defrag"+m.Flags)
	}
	for _, a := range m.State.Alarms() {
		// Commands that use the API don't work in this case, because etcd also blocks reads.
		if member, found := m.State.Member(a.Member); found && a.Type == etcd.Corrupt {
			lines = append(lines, fmt.Sprintf("The database of %s is corrupt. On another controller, run:", member),
				"  k0s etcd leave --peer-address "+member.PeerHost(), "Then run:")
		}
	}
	return strings.Join(append(lines, "  kubectl etcd-members alarms disarm"+m.Flags), "\n")
}

// Compare returns the differences between etcd's members and the EtcdMember objects. Harmless ones are notes.
func (m Members) Compare() (problems, notes []string) {
	s, objects := m.State, m.Objects
	if len(objects) == 0 {
		return nil, []string{"the cluster has no EtcdMember objects, which k0s creates since v1.31"}
	}
	described := m.described()
	if len(described) == 0 {
		return []string{"the EtcdMember objects belong to another cluster\nCheck --kubeconfig and --context."}, nil
	}
	for _, object := range objects {
		id, err := strconv.ParseUint(object.MemberID, 16, 64)
		member, found := s.Member(id)
		switch {
		case err != nil:
			notes = append(notes, fmt.Sprintf("EtcdMember %s has no member ID yet", object.Name))
		case !found && object.Joined:
			problems = append(problems, fmt.Sprintf("EtcdMember %[1]s is stale, because etcd has no member %[2]x\n"+
				"If its host no longer exists, run:\n  kubectl delete etcdmember %[1]s", object.Name, id))
		case !found:
			notes = append(notes, fmt.Sprintf("EtcdMember %[1]s belongs to a removed member. To delete it, run:\n"+
				"kubectl delete etcdmember %[1]s", object.Name))
		default:
			problems = append(problems, differences(member, object)...)
		}
	}
	for _, member := range s.Members {
		// Learners have no object yet, and members that don't respond are a problem anyway.
		if _, responds := s.Views[member.ID]; responds && !member.Learner && !described[member.ID] {
			notes = append(notes, fmt.Sprintf("%s has no EtcdMember object yet. k0s creates it soon after the member joins", member))
		}
	}
	return problems, notes
}

// described returns the IDs of the members that have an EtcdMember object.
func (m Members) described() map[uint64]bool {
	described := map[uint64]bool{}
	for _, object := range m.Objects {
		id, err := strconv.ParseUint(object.MemberID, 16, 64)
		if _, found := m.State.Member(id); err == nil && found {
			described[id] = true
		}
	}
	return described
}

// differences compares a member with its EtcdMember object. k0s updates the object when it starts.
func differences(m etcd.Member, object kube.EtcdMember) []string {
	const restart = "\nTo update it, restart k0s on its host: k0s stop; k0s start"
	var found []string
	if m.Name != "" && !strings.EqualFold(m.Name, object.Name) {
		found = append(found, fmt.Sprintf("EtcdMember %[1]s belongs to a member with another name, %[2]s\n"+
			"If its host was renamed, run:\n  kubectl delete etcdmember %[1]s", object.Name, m))
	}
	if object.PeerAddress.IsValid() && !m.HasAddress(object.PeerAddress) {
		found = append(found, fmt.Sprintf("EtcdMember %s has the peer address %s, but etcd has %s%s",
			object.Name, object.PeerAddress, strings.Join(m.PeerURLs, ","), restart))
	}
	if !object.Joined {
		found = append(found, fmt.Sprintf("EtcdMember %s isn't joined, but it's still a member of etcd%s", object.Name, restart))
	}
	return found
}
