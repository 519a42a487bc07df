package health

import "github.com/kubectl-ha/kubectl-ha/pkg/k0s"

// Drift says how a controller or worker differs from the cluster file. It's only observed for ha apply.
type Drift struct {
	Unknown *Cause `json:",omitempty"` // why the host couldn't be compared

	Changes   []string // why k0s has to restart: other settings, or an update that hasn't finished
	Immutable *Cause   `json:",omitempty"` // why one of these settings can't change on a running host
	Running   bool     // k0s has a process
	Bundles   bool     // an image bundle is among the files that differ

	Version         string // of the running k0s, or else of its binary
	Upgrade         string // the new version or local binary; empty if k0s stays the same
	BadVersion      *Cause `json:",omitempty"` // why the host can't change to that version
	PreviousVersion string // from before an unfinished update; empty if the host can't roll back

	NodeChanges []string // in its Node's labels and taints
	Evicts      bool     // one of the new taints evicts pods

	// The other fields are for controllers.
	WorkerConfig   bool        // a setting in k0s.yaml differs that workers get from the controllers
	Inherited      []string    // those of the changes that a controller needs, too, after it has joined this one
	QuotaDiffers   bool        // etcd's quota or its raw arguments differ in k0s.yaml
	Charts         []k0s.Chart // in its new k0s.yaml
	InstallsCharts bool        // Helm is enabled after the update
	Dynamic        bool        // it uses the ClusterConfig object after the update

	GainsNode bool // its role changes to controller+worker
	LosesNode bool // its role is controller, but it still has a kubelet or a Node; NodeChanges says so, too

	// A repair changes neither k0s's version nor whether the cluster uses the ClusterConfig object. It keeps a kubelet.
	Repairable    bool // other settings differ
	RepairDynamic bool // it uses the object after a repair
}

// ClusterDrift says how the cluster as a whole differs from the cluster file. It's only observed for ha apply.
type ClusterDrift struct {
	Quota int64 // of etcd in the cluster file, in bytes; negative if there's no limit

	UnlistedSANs []string // that the controllers keep, although the cluster file doesn't have them

	NeedsSyncer  bool // the cluster file enables the syncer
	UnusedSyncer bool // it doesn't, but a command has installed the syncer

	// The other fields are about the ClusterConfig object of k0s's dynamic configuration.
	Unknown      *Cause      `json:",omitempty"` // why it couldn't be compared
	Exists       bool        // it exists, and k0s uses it after the update
	Changes      []string    // that it needs
	Immutable    *Cause      `json:",omitempty"` // why it can't change
	WorkerConfig bool        // a setting differs that workers get from the controllers
	Charts       []k0s.Chart // after the update
}
