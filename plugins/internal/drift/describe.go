package drift

import (
	"fmt"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
)

// Change is a setting that differs from the cluster file.
type Change struct {
	Where string `json:"part"` // such as "k0s.yaml"
	Text  string `json:"text"` // such as "+ spec.api.extraArgs.event-ttl: 2h"
}

// NewWorkerConfig returns the change for a kubelet that gets other settings from the controllers.
func NewWorkerConfig() Change { return Change{"k0s", "restart with the new configuration"} }

// maxChanges limits the changes of one kind, because a host can report any number of settings.
const maxChanges = 100

// changesOf returns a change for each text.
func changesOf[T any](where string, texts []T) []Change {
	var changes []Change
	for i, text := range texts {
		if i == maxChanges {
			return append(changes, Change{where, fmt.Sprintf("and %d more", len(texts)-i)})
		}
		changes = append(changes, Change{where, fmt.Sprint(text)})
	}
	return changes
}

// Groups combines the hosts that change in the same way. It leaves out those that don't change.
func Groups(updates []*Update) [][]*Update {
	var groups [][]*Update
	for _, u := range Changed(updates) {
		if i := slices.IndexFunc(groups, func(g []*Update) bool { return slices.Equal(g[0].Changes, u.Changes) }); i >= 0 {
			groups[i] = append(groups[i], u)
		} else {
			groups = append(groups, []*Update{u})
		}
	}
	return groups
}

// Names lists the hosts for a message.
func Names(updates []*Update) string {
	names := make([]string, len(updates))
	for i, u := range updates {
		names[i] = u.Name()
	}
	return health.List(names)
}

// Table returns a heading, followed by one line for each change.
func Table(heading string, changes []Change) string {
	width, previous := 0, ""
	for _, c := range changes {
		width = max(width, len(c.Where))
	}
	lines := []string{heading}
	for _, c := range changes {
		where := c.Where
		if where == previous {
			where = ""
		}
		previous = c.Where
		text := strings.ReplaceAll(strings.TrimRight(c.Text, "\n"), "\n", "\n"+strings.Repeat(" ", width+6))
		lines = append(lines, fmt.Sprintf("  %-*s  %s", width, where, text))
	}
	return strings.Join(lines, "\n")
}

// String lists all changes. It's empty if there are none.
func (d *Drift) String() string {
	var tables []string
	if len(d.Dynamic.Changes) > 0 {
		tables = append(tables, Table("Changes in the cluster:", d.Dynamic.Changes))
	}
	for _, g := range Groups(d.Hosts()) {
		tables = append(tables, Table("Changes on "+Names(g)+":", g[0].Changes))
	}
	for _, n := range d.Nodes {
		tables = append(tables, n.String())
	}
	return strings.Join(tables, "\n")
}

// String lists the changes.
func (u *NodeUpdate) String() string { return Table("Changes on the Node "+u.Name+":", u.Changes) }

// Hooks describes hooks of a host as they're written in the cluster file.
func Hooks(h *config.HostEntry, before, after []string) []Change {
	var changes []Change
	for _, hook := range before {
		changes = append(changes, Change{Where: "run before", Text: h.Written(hook)})
	}
	for _, hook := range after {
		changes = append(changes, Change{Where: "run after", Text: h.Written(hook)})
	}
	return changes
}
