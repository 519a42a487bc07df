package etcd

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Disagreements lists contradictions between the reachable members about the cluster ID, the member list or the leader.
// If there are any, no single member's answer is reliable.
func (s State) Disagreements() []string { return s.disagreements() }

// disagreements ignores the answers of the excepted members.
func (s State) disagreements(except ...uint64) []string {
	clusters, lists, leaders := reports{}, reports{}, reports{}
	for _, id := range slices.Sorted(maps.Keys(s.Views)) {
		if slices.Contains(except, id) {
			continue
		}
		view, name := s.Views[id], s.name(id)
		clusters.add(fmt.Sprintf("%x", view.Status.Cluster), name)
		if !view.Status.Learner {
			lists.add(s.namesOf(view.Members), name)
		}
		if view.Status.Leader != 0 {
			leaders.add(s.name(view.Status.Leader), name)
		}
	}
	var all []string
	for _, c := range []struct {
		about   string
		reports reports
	}{
		{"the cluster ID", clusters},
		{"the member list", lists},
		{"the leader", leaders},
	} {
		if len(c.reports) > 1 {
			all = append(all, fmt.Sprintf("etcd members disagree on %s: %s", c.about, c.reports))
		}
	}
	return all
}

func (s State) name(id uint64) string {
	if m, found := s.Member(id); found {
		return m.String()
	}
	return fmt.Sprintf("%x", id)
}

// namesOf turns a member list into a text with everything that matters for a comparison.
func (s State) namesOf(members []Member) string {
	names := make([]string, len(members))
	for i, m := range members {
		names[i] = s.name(m.ID)
		if m.Learner {
			names[i] += " (learner)"
		}
	}
	slices.Sort(names)
	return strings.Join(names, ", ")
}

// reports maps each reported value to the members that report it.
type reports map[string][]string

func (r reports) add(value, member string) { r[value] = append(r[value], member) }

func (r reports) String() string {
	var texts []string
	for _, value := range slices.Sorted(maps.Keys(r)) {
		verb := "reports"
		if len(r[value]) > 1 {
			verb = "report"
		}
		texts = append(texts, fmt.Sprintf("%s %s %s", strings.Join(r[value], " and "), verb, value))
	}
	return strings.Join(texts, "; ")
}
