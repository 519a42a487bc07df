// Package preview has the short form of a plan: what ha apply adds, changes and removes. People review it, and
// pipelines save it as JSON.
package preview

import (
	"fmt"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/drift"
)

// Kind is the kind in a preview's JSON.
const Kind = "Plan"

// Preview is what a plan does. It has no secrets.
type Preview struct {
	APIVersion string `json:"apiVersion"`
	Kind       string `json:"kind"`
	Cluster    string `json:"cluster"`
	CA         string `json:"ca,omitempty"` // fingerprint; empty for a new cluster
	FileSHA256 string `json:"fileSHA256"`   // see config.File

	Changes      []Change      `json:"changes"`
	Consequences []Consequence `json:"consequences"`
	Clients      string        `json:"clients,omitempty"` // what they notice; empty if no controller stops
	LeftOut      []string      `json:"leftOut,omitempty"` // why the cluster still won't match the file
}

// Action is what happens to the subjects of a Change.
type Action string

// Actions.
const (
	Repair Action = "repair"
	Add    Action = "add"
	Remove Action = "remove"
	Update Action = "change"
)

// Change is the same change to several hosts, or a change to another part of the cluster.
type Change struct {
	Action   Action         `json:"action"`
	Subjects []string       `json:"subjects"`
	Details  []drift.Change `json:"details,omitempty"`
}

// Consequence is a plan.Consequence.
type Consequence struct {
	Risk     string   `json:"risk"`
	Text     string   `json:"text"`
	Template string   `json:"template"` // the text, with %s for the subjects
	Subjects []string `json:"subjects"`
}

// Append adds a change to one subject. It combines subjects that change in the same way, and sorts by action.
func (p *Preview) Append(action Action, subject string, details ...drift.Change) {
	i := slices.IndexFunc(p.Changes, func(c Change) bool { return c.Action == action && slices.Equal(c.Details, details) })
	switch {
	case i < 0:
		p.Changes = append(p.Changes, Change{action, []string{subject}, details})
		order := []Action{Repair, Add, Remove, Update}
		slices.SortStableFunc(p.Changes, func(a, b Change) int {
			return slices.Index(order, a.Action) - slices.Index(order, b.Action)
		})
	case !slices.Contains(p.Changes[i].Subjects, subject):
		p.Changes[i].Subjects = append(p.Changes[i].Subjects, subject)
	}
}

// Empty reports whether the plan changes nothing.
func (p *Preview) Empty() bool { return len(p.Changes)+len(p.Consequences) == 0 }

// Tables lists the changes for people.
func (p *Preview) Tables() string {
	var text strings.Builder
	for _, c := range p.Changes {
		heading := strings.ToUpper(string(c.Action[:1])) + string(c.Action[1:]) + " " + health.List(c.Subjects) + ":"
		text.WriteString(drift.Table(heading, c.Details) + "\n")
	}
	return text.String()
}

// Effects says what restarts, and what clients notice.
func (p *Preview) Effects() string {
	var text strings.Builder
	for _, c := range p.Consequences {
		text.WriteString(c.Text + "\n")
	}
	if !strings.Contains(text.String(), p.Clients) {
		text.WriteString(p.Clients + "\n")
	}
	for _, reason := range p.LeftOut {
		text.WriteString("Left out: " + reason + "\n")
	}
	return text.String()
}

// Items returns one line for each thing that happens to each subject. An interrupted run leaves fewer items, and no
// others.
func (p *Preview) Items() []string {
	var items []string
	for _, c := range p.Changes {
		for _, subject := range c.Subjects {
			for _, d := range c.Details {
				items = append(items, fmt.Sprintf("%s %s: %s: %s", c.Action, subject, d.Where, d.Text))
			}
		}
	}
	for _, c := range p.Consequences {
		for _, subject := range c.Subjects {
			items = append(items, fmt.Sprintf(c.Template, subject))
		}
	}
	return items
}
