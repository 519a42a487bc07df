package plan

import (
	"fmt"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
)

// Action is one change to a cluster, or one wait. CONTRIBUTING.md shows how to add one.
type Action interface {
	// Describe returns what users see.
	Describe() Description
	// effect changes a prediction like the action changes the cluster.
	effect(p prediction)
}

// Description is an action in the user's words.
type Description struct {
	ID           string // names the action in JSON progress; stays the same when the title changes
	Title        string // a short instruction, such as "Install HAProxy"
	Hosts        []Host // controllers and workers that it changes
	Consequences []Consequence
}

// Risk returns the highest risk of the action's consequences.
func (d Description) Risk() Risk {
	risk := NoRisk
	for _, c := range d.Consequences {
		if len(c.Subjects) > 0 {
			risk = max(risk, c.Risk)
		}
	}
	return risk
}

// Risk says how much an action can hurt.
type Risk int

// Risks, the lowest first.
const (
	NoRisk Risk = iota
	Restarts
	EvictsPods
	DeletesData
)

// String returns the risk's name in JSON.
func (r Risk) String() string {
	return [...]string{"none", "restarts", "evicts-pods", "deletes-data"}[r]
}

// Consequence is something that must not happen unless the user has seen it in the plan.
type Consequence struct {
	Risk     Risk
	Format   string // one or two sentences, with %s for the subjects
	Subjects []Host // without any, the consequence doesn't apply
}

// String returns the sentences.
func (c Consequence) String() string { return fmt.Sprintf(c.Format, health.List(Names(c.Subjects))) }

// Host is a controller or worker in a plan.
type Host struct {
	ID   string // see health.Host
	Name string // for people
}

// In reports whether a list has the host.
func (h Host) In(hosts []Host) bool {
	return slices.ContainsFunc(hosts, func(other Host) bool { return other.ID == h.ID })
}

// Names returns the names of the hosts.
func Names(hosts []Host) []string {
	names := make([]string, len(hosts))
	for i, h := range hosts {
		names[i] = h.Name
	}
	return names
}

// On is the list of hosts that an action works on. With an empty list, the action isn't planned.
type On struct{ Hosts []Host }

func (o On) isEmpty() bool { return len(o.Hosts) == 0 }

// describe returns the description of an action on these hosts.
func (o On) describe(id, title string, consequences ...Consequence) Description {
	return Description{ID: id, Title: title, Hosts: o.Hosts, Consequences: consequences}
}

// noEffect is embedded in actions whose changes don't show in a health.Snapshot.
type noEffect struct{}

func (noEffect) effect(prediction) {}

// Check is a precondition of a stage that the observed state can't answer: it needs the hosts or this machine. Checks
// change nothing, and run before the confirmation prompt. Their problems are reported together with Stage.Problems.
type Check string

// Checks of stages that add hosts.
const (
	HostsCanFormCluster  Check = "the hosts have the right addresses, names and clocks, and their ports are free"
	InstallationsWork    Check = "k0s on the controllers works with the cluster file, and has the files that it needs"
	WorkersUseOurServers Check = "no worker runs a controller, or uses a restored copy of the control plane"
	ReleaseIsAvailable   Check = "new hosts can get the cluster's k0s version"
	NodeNamesAreFree     Check = "no other host has a Node with the name of a new one"
	RoutesAreOpen        Check = "the hosts can reach each other's ports"
	BalancersCanBeSetUp  Check = "the load balancers can serve this control plane, and serve no other"
	BalancersWork        Check = "the load balancers serve this control plane, or no longer serve clients"
	SyncerIsAvailable    Check = "the syncer's image and helper can be installed"
	KubeconfigIsOurs     Check = "the kubeconfig doesn't belong to another cluster"
	NoDataWasMovedAside  Check = "no interrupted restore has moved etcd's data aside"
	SettingsMatch        Check = "running hosts have the settings in the cluster file; only a warning"
)

// Checks of a recovery or restore.
const (
	RolesMatch           Check = "no controller runs k0s with another role or data directory"
	SurvivorCanTakeOver  Check = "no quorum exists elsewhere, and the survivor has room for a copy of its data"
	BackupFitsHosts      Check = "the hosts can get the backup's k0s version and files"
	SeedHasRoom          Check = "the first controller has room for the backup"
	OriginalIsGone       Check = "the backup's control plane doesn't run at our address, load balancers or workers"
	BalancersAcceptHosts Check = "the load balancers can forward to the restored control plane"
	HostsCanRejoin       Check = "the controllers have room for their present data"
)
