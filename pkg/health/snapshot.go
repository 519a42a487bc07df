package health

import (
	"errors"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/ipaddr"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// Snapshot is the state of a control plane at one moment. It's plain data without secrets, and can be saved as JSON.
// Parts that are nil or empty weren't observed, or don't exist.
type Snapshot struct {
	Taken     time.Time // on this machine's clock
	Selection Selection
	Address   Address `json:",omitzero"`
	Route     Route   `json:",omitzero"`
	Options   Options `json:",omitzero"`

	Controllers []Controller
	Workers     []Worker `json:",omitempty"`
	Etcd        etcd.State
	Endpoint    *Endpoint    `json:",omitempty"`
	Objects     *Objects     `json:",omitempty"`
	Settings    *Settings    `json:",omitempty"`
	Admins      []kube.Admin `json:",omitempty"` // in the user's kubeconfigs
	Drift       ClusterDrift `json:",omitzero"`
}

// Options are what plans need to know about the cluster file, apart from its hosts and its address.
type Options struct {
	WorkerPercent     int    `json:",omitempty"` // of the workers may be interrupted at the same time; 0 for the default
	MaxWorkers        int    `json:",omitempty"` // limits their number, unless it's 0
	BatchSize         int    `json:",omitempty"` // replaces both, unless it's 0
	Taint             string `json:",omitempty"` // for Nodes that are drained, as KEY=VALUE:EFFECT
	TaintsControllers bool   `json:",omitempty"` // otherwise, only workers get it
	HasManifests      bool   `json:",omitempty"`
}

// Cause says why a part doesn't work, or why its state is unknown. A nil *Cause means that the part works.
type Cause struct {
	Kind CauseKind
	Text string
	// Connected says that the host accepted the connection before it stopped responding, so it may still run.
	Connected bool `json:",omitempty"`
}

// Err returns the cause as an error. It implements TemporaryError.
func (c Cause) Err() error { return causeError(c) }

type causeError Cause

func (e causeError) Error() string { return e.Text }
func (e causeError) MayPass() bool { return e.Kind == Unreachable }

// CauseKind is the kind of a Cause.
type CauseKind string

// Kinds of causes.
const (
	Unreachable CauseKind = "unreachable" // nothing responds
	Failed      CauseKind = "failed"      // something responds with an error
	Reused      CauseKind = "reused"      // see ErrReused
)

// Host is the state of a controller, worker or load balancer, apart from what only one of these roles has.
type Host struct {
	ID     string // identifies it in a plan; see config.Connection.ID
	Name   string // its hostname, or its address if SSH fails
	Target string // its address for SSH, as an argument of ha join
	SSH    *Cause `json:",omitempty"` // if it's set, the fields below are unknown

	Leaving bool `json:",omitempty"` // its entry has `reset: true`; see DropRemoved

	Addresses        []netip.Addr  // of its interfaces
	ClockOffset      time.Duration // its clock minus ours
	ClockOffsetError time.Duration // maximum error of ClockOffset
	Disk             *k0s.Disk     `json:",omitempty"`
	InitSystem       string        // "systemd" or "openrc"
	Service          string        // state of k0s's or HAProxy's service, such as "active"
	Disabled         bool          `json:",omitempty"` // k0s doesn't start at boot
	NeedsReboot      bool          `json:",omitempty"`
	HasBinary        bool          `json:",omitempty"` // of k0s
	Version          string        // of k0s
	Node             string        // name of its Node; empty if it has none
	Folders          k0s.Folders   `json:",omitzero"` // in its entry
	// Bypasses says that k0s has been set up there, but not with the address of the load balancer.
	Bypasses bool `json:",omitempty"`

	// NotAtBoot has haproxy and keepalived, if they run but don't start at boot.
	NotAtBoot []string `json:",omitempty"`
	// Kubelet is the client certificate of its kubelet. It's zero if there's none, or if that can't be read.
	Kubelet kube.NodeCertificate `json:",omitzero"`
	// LostCertificate says that its kubelet has joined, but that the file with its certificate is missing or damaged.
	LostCertificate bool `json:",omitempty"`
	// OtherIssuer says that its kubelet's certificate isn't from the CA in its kubeconfig, so that Kubelet is zero.
	OtherIssuer bool `json:",omitempty"`
	// PreviousKey says that its kubelet has got a certificate from a command, but hasn't replaced its key since.
	PreviousKey bool `json:",omitempty"`
	// Renamed is the name that its kubelet uses at its next start, if its certificate has another one.
	Renamed string `json:",omitempty"`
	// Checkup is only observed for ha status.
	Checkup k0s.Checkup `json:",omitzero"`
	// Unchecked says why its Checkup is unknown, or why HAProxy couldn't check its configuration.
	Unchecked *Cause `json:",omitempty"`

	Unfinished Unfinished `json:",omitzero"`
	Drift      Drift      `json:",omitzero"`

	// Only observed for reboots and maintenance.
	BootID        string   `json:",omitempty"`
	KnownAs       []string `json:",omitempty"` // other names and addresses that the user can call it
	RebootUnknown *Cause   `json:",omitempty"` // why NeedsReboot is unknown
}

// Starts reports whether k0s's service runs, or tries to start.
func (h Host) Starts() bool { return h.Service == "active" || h.Service == "activating" }

// Installed reports whether the host has a k0s service, running or not.
func (h Host) Installed() bool { return h.Service != "" && h.Service != "absent" }

// Worker is the state of a worker in the cluster file.
type Worker struct {
	Host
	Server string `json:",omitempty"` // URL of the API that its kubelet uses; empty if it hasn't joined
	CA     string `json:",omitempty"` // fingerprint of its cluster's CA
	// NodeUnlisted says that its entry in the cluster file doesn't lead to the Node in its certificate.
	NodeUnlisted bool `json:",omitempty"`
}

// Joined reports whether the worker is known to belong to a cluster.
func (w Worker) Joined() bool { return w.Server != "" }

// Controller is the state of a controller in the cluster file, or of an etcd member that isn't in it.
type Controller struct {
	Host
	Listed  bool       // it's in the cluster file
	Address netip.Addr // that the other hosts should use; invalid if it's unknown
	Serves  bool       // SSH fails, but another controller can connect to its API server
	Doubt   *Cause     `json:",omitempty"` // why that server isn't known to be ready, with the same version
	Zone    string     // from the label topology.kubernetes.io/zone in its flags

	// ha eject finds its target by these fields, too. They're only observed for plans.
	Aliases      []string   `json:",omitempty"` // other names, from the cluster file and the host
	FileAddress  netip.Addr `json:",omitzero"`  // its privateAddress, or else its IP address for SSH
	NodeOverride string     `json:",omitempty"` // from --hostname-override in k0s's service

	CA          string     // fingerprint of its cluster's CA; empty if it belongs to no cluster
	Config      *Cause     `json:",omitempty"` // why its k0s.yaml is invalid
	PeerAddress netip.Addr // in its k0s.yaml
	MemberID    uint64     // that its etcd reports; 0 if that doesn't respond
	Stored      *etcd.View `json:",omitempty"` // from the files of an etcd that doesn't respond
	AwaitsPeers bool       `json:",omitempty"` // that etcd has started, and waits for a quorum
	EtcdData    bool       // it has an etcd database
	Token       bool       // it still has a join token
	Unused      bool       `json:",omitempty"` // k0s's folders are known to be empty; only observed for plans

	Keys      k0s.Keys `json:",omitzero"`
	KubeletCA string   `json:",omitempty"` // fingerprint of the CA that its kubelet trusts; empty without one

	Configured       bool     `json:",omitempty"` // it has a valid k0s.yaml
	ExternalAddress  string   `json:",omitempty"` // in its k0s.yaml
	VirtualAddresses []string `json:",omitempty"` // in its k0s.yaml, for k0s's own load balancing
	Balances         bool     `json:",omitempty"` // that load balancing is enabled
	// Uncertified says that its API server's certificate lacks the load balancer's address. It's only observed for plans.
	Uncertified bool `json:",omitempty"`

	// Restarted is when this command has restarted k0s there, on this machine's clock. It's only set for plans.
	Restarted time.Time `json:",omitzero"`
	// K0sLeader says that it applies manifests and charts now. It's only observed if the others would apply other ones.
	K0sLeader bool `json:",omitempty"`

	Uptime       time.Duration // of k0s's process; 0 if it's unknown
	LockedBy     string        // who runs a command that has locked the host
	Certificates []k0s.Certificate
	Performance  *etcd.Performance `json:",omitempty"`
	Workloads    Workloads         `json:",omitzero"`

	Running        bool     `json:",omitempty"` // `k0s status` responds; only observed for plans, because it's slow
	RunningVersion string   `json:",omitempty"` // from `k0s status`; the binary may have been replaced since k0s started
	StalePeers     bool     `json:",omitempty"` // its k0s.yaml or its running k0s has outdated unicast peers
	API            *Cause   `json:",omitempty"` // why its API server isn't ready
	Kubelets       Probes   `json:",omitzero"`  // from its API server; only observed for ha status
	Components     []string // that it should run, besides etcd and the API server
	Missing        []string // those of them that don't run
	Crashing       bool     // k0s or one of its components keeps ending
	LastError      string   // in k0s's log; only known if something doesn't work
}

// Inspected reports whether it's known which cluster the controller belongs to. SSH may have failed after that.
func (c Controller) Inspected() bool { return c.SSH == nil || c.CA != "" }

// HasJoined reports whether the controller has completed its join. A failed join leaves a token, or a CA without a
// database.
func (c Controller) HasJoined() bool { return c.CA != "" && c.EtcdData && !c.Token }

// Isolated reports whether an interrupted recovery has made the controller the only member of its etcd. If k0s starts
// there, there may be two control planes.
func (c Controller) Isolated() bool {
	checkpoint := c.Unfinished.Checkpoint
	return checkpoint != nil && checkpoint.Isolated && checkpoint.Unchanged
}

// Member returns the controller's etcd member. If the controller has moved, the member has another address.
func (c Controller) Member(members []etcd.Member) (etcd.Member, bool) {
	for _, isOwn := range []func(etcd.Member) bool{
		func(m etcd.Member) bool { return c.MemberID != 0 && m.ID == c.MemberID },
		func(m etcd.Member) bool { return c.EtcdData && m.HasAddress(c.PeerAddress) },
		func(m etcd.Member) bool { return m.HasAddress(c.Address) },
		func(m etcd.Member) bool { return strings.EqualFold(m.Name, c.Name) },
	} {
		if i := slices.IndexFunc(members, isOwn); i >= 0 {
			return members[i], true
		}
	}
	return etcd.Member{}, false
}

// Runs reports whether the etcd member is the controller's, by the member's ID or address. Unlike Member, it doesn't go
// by the name, which a reinstalled host shares with the member that it has left behind.
func (c Controller) Runs(member etcd.Member) bool {
	return c.OwnID() != 0 && c.OwnID() == member.ID || c.Address.IsValid() && member.HasAddress(c.Address)
}

// OwnID returns the ID of the controller's member, from etcd or its files. It's 0 if neither has one.
func (c Controller) OwnID() uint64 {
	if c.MemberID == 0 && c.Stored != nil {
		return c.Stored.Status.ID
	}
	return c.MemberID
}

// MovedFrom returns the previous address of the controller that has this member's data, or an invalid one if the
// address hasn't changed. The previous address is in etcd's member list, in k0s.yaml, or in the checkpoint of a move.
func (c Controller) MovedFrom(member etcd.Member) netip.Addr {
	if member.Idle() {
		return netip.Addr{}
	}
	candidates := []string{member.PeerHost()}
	if !slices.Contains(c.Addresses, c.PeerAddress) { // otherwise, it's a wrong setting like any other
		candidates = append(candidates, c.PeerAddress.String())
	}
	if c.Unfinished.Checkpoint != nil {
		candidates = append(candidates, c.Unfinished.Checkpoint.MovedFrom)
	}
	for _, text := range candidates {
		if from, err := ipaddr.Parse(text); err == nil && from.Unmap() != c.Address {
			return from.Unmap()
		}
	}
	return netip.Addr{}
}

// LogCommand returns the command that shows k0s's log on the controller.
func (c Controller) LogCommand() string { return k0s.LogCommand(c.InitSystem, k0s.ControllerService) }

// Serving reports whether the controller's API server is ready. If SSH fails, it only has to respond.
func (c Controller) Serving() bool { return c.Serves || c.SSH == nil && c.CA != "" && c.API == nil }

// Route is what the controllers show about the way to the API, and the cluster file doesn't say.
type Route struct {
	// Host is the controllers' externalAddress, if the file has no load balancer or the address was lost.
	Host string `json:",omitempty"`
	// OnControllers says that the controllers have the address themselves. keepalived or kube-vip moves it between
	// them, or it's the own address of one of them.
	OnControllers bool `json:",omitempty"`
	// Lost says that the address belongs to an unreachable controller.
	Lost bool `json:",omitempty"`
	// WithoutKonnectivity says that the controllers don't run konnectivity. It's only observed for plans.
	WithoutKonnectivity bool `json:",omitempty"`
	// Removed has the IDs of the load balancers with `reset: true` that no longer serve the cluster.
	Removed []string `json:",omitempty"`
}

// Endpoint is the state of what's in front of the controllers.
type Endpoint struct {
	URL   string // of the API for clients; empty if they connect to a single controller
	Reach *Cause `json:",omitempty"` // why the API doesn't respond there
	// Detour is set if the API only responds there through SSH.
	Detour *Detour `json:",omitempty"`
	// Unicast says that k0s's own load balancing needs the addresses of all controllers in each k0s.yaml.
	Unicast bool `json:",omitempty"`
	// RestartEffect says what clients notice while one of several controllers restarts. It's empty if they just use the
	// others. Like FailsOver, it's only observed for plans.
	RestartEffect string `json:",omitempty"`
	// FailsOver says that keepalived moves the address between the load balancers.
	FailsOver bool `json:",omitempty"`

	Balancers      []LoadBalancer  `json:",omitempty"`
	VirtualAddress *VirtualAddress `json:",omitempty"`
	Forwarding     *Forwarding     `json:",omitempty"` // of a load balancer that the user manages
}

// Detour says why this machine has needed another host to reach the API.
type Detour struct {
	Via      string // that host
	Text     string // the error without it
	Proxy    string `json:",omitempty"` // from $HTTPS_PROXY, if that applies to the API
	Unneeded bool   `json:",omitempty"` // the user's kubeconfig works anyway
}

// Objects is what the API knows about the control plane.
type Objects struct {
	Unknown *Cause `json:",omitempty"` // why some or all of the fields below are empty

	EtcdMembers   []kube.EtcdMember
	Nodes         []kube.Node
	Leaders       map[string]time.Time // when the components with a leader last renewed their Leases
	Syncer        []kube.SyncerStatus  `json:",omitempty"`
	SyncerRenewed time.Time            `json:",omitzero"`
	OwnSyncer     bool                 `json:",omitempty"` // a command has installed it
	Releases      []k0s.Release        `json:",omitempty"`
	Upgrade       *Upgrade             `json:",omitempty"`
	Maintenance   kube.Maintenance     `json:",omitzero"`
	FailingPods   []kube.SystemPod     `json:",omitempty"` // only observed for ha status
	// These two are only observed during a rotation of the keys, for ha status and ha rotate.
	OutdatedPods []kube.OutdatedPod `json:",omitempty"`
	TokenSecrets []kube.TokenSecret `json:",omitempty"`
	// Interrupted is a command that has ended without releasing its Lease, such as "join".
	Interrupted string                   `json:",omitempty"`
	Held        *kube.OperationHeldError `json:",omitempty"` // by a command that's running
}

// UnknownObjects returns the objects of a control plane in which no API server is ready.
func UnknownObjects() *Objects {
	return &Objects{Unknown: &Cause{Kind: Unreachable, Text: "no API server is ready"}}
}

// CheckUpgrade returns an error during an upgrade by k0s's autopilot, or if the objects couldn't be read.
func (o *Objects) CheckUpgrade() error {
	switch {
	case o.Upgrade != nil:
		return &kube.UpgradeError{State: o.Upgrade.State, Version: o.Upgrade.Version}
	case o.Unknown != nil:
		return errors.New("reading the objects in the cluster: " + o.Unknown.Text)
	}
	return nil
}

// CheckIdle is like CheckUpgrade, but also returns an error while another command holds the Lease.
func (o *Objects) CheckIdle() error {
	if o.Held != nil {
		return o.Held
	}
	return o.CheckUpgrade()
}

// Upgrade is an upgrade by k0s's autopilot.
type Upgrade struct {
	Version     string
	State       string `json:",omitempty"` // of its Plan
	Controllers []kube.ControlNode
}

// Settings is the result of comparing the hosts with the cluster file.
type Settings struct {
	Changes  string   // for people; empty if there are none
	Hosts    []string // that would change
	Versions []string // of k0s on the hosts that were compared
	Unknown  []string // why hosts couldn't be compared
	Newer    string   `json:",omitempty"` // a running version that can't be downgraded to the one in the file
	Syncer   bool     `json:",omitempty"` // the file enables the syncer
}

// CA returns the fingerprint of the CA that most controllers have. It's empty if none belongs to a cluster.
func (s *Snapshot) CA() string {
	best, count := "", map[string]int{}
	for _, c := range s.Controllers {
		if c.CA == "" {
			continue
		}
		if count[c.CA]++; count[c.CA] > count[best] {
			best = c.CA
		}
	}
	return best
}

// ControllerOf returns the controller that runs a member.
func (s *Snapshot) ControllerOf(member etcd.Member) (Controller, bool) {
	for _, c := range s.Controllers {
		if own, found := c.Member(s.Etcd.Members); found && own.ID == member.ID {
			return c, true
		}
	}
	return Controller{}, false
}

// Hosts returns the controllers, the load balancers and the workers.
func (s *Snapshot) Hosts() []Host {
	hosts := make([]Host, 0, len(s.Controllers)+len(s.Workers))
	for _, c := range s.Controllers {
		hosts = append(hosts, c.Host)
	}
	if s.Endpoint != nil {
		for _, b := range s.Endpoint.Balancers {
			hosts = append(hosts, b.Host)
		}
	}
	for _, w := range s.Workers {
		hosts = append(hosts, w.Host)
	}
	return hosts
}

// Now returns when the snapshot was taken, on the median clock of the controllers.
func (s *Snapshot) Now() time.Time {
	return s.Taken.Add(medianClock(s.Hosts()[:len(s.Controllers)]).ClockOffset)
}
