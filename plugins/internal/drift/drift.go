// Package drift compares running hosts with the cluster file. ha status and ha init report the differences, and
// ha apply removes them.
package drift

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/ipaddr"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/k0sconfig"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// Drift is the result of a comparison.
type Drift struct {
	Controllers, Workers []*Update // all that could be compared, even if they don't change
	Failed               []*Update // that couldn't be compared
	Dynamic              Dynamic
	Nodes                []*NodeUpdate // that change; set by CompareNodes
}

// Hosts returns the controllers and the workers.
func (d *Drift) Hosts() []*Update { return slices.Concat(d.Controllers, d.Workers) }

// Dynamic is what has to change in the ClusterConfig object, if k0s's dynamic configuration is enabled.
type Dynamic struct {
	Object  config.Object // with the new settings
	Fields  []config.Change
	Changes []Change // for people
}

// Update is what has to change on a host.
type Update struct {
	*machine.Machine
	Installed
	Install k0s.Install // how k0s should run
	Changes []Change    // for people; empty if nothing has to change
	Unknown error       // why the host couldn't be compared
	Applied bool        // k0s runs with these changes now

	APIVersion string // for a worker, the k0s version of the control plane

	Controller *controlplane.Controller // nil for a worker
	Config     config.Object            // a controller's new k0s.yaml
	Fields     []config.Change          // that differ in it
	FormerNode string                   // that it has despite the role controller; set by CompareNodes

	wanted config.K0s // from the cluster file
}

// Changed returns the hosts on which something has to change.
func Changed(updates []*Update) []*Update {
	return slices.DeleteFunc(slices.Clone(updates), func(u *Update) bool { return len(u.Changes) == 0 })
}

// Compare compares the controllers and workers that have joined the cluster, and stay in it, with the cluster file. It
// changes nothing. If there's an error, the result contains the other hosts.
func Compare(ctx context.Context, cp *controlplane.Scope, known Known) (*Drift, error) {
	d := CompareHosts(ctx, cp, known)
	leaves := func(u *Update) bool { return u.Entry.Reset }
	for _, list := range []*[]*Update{&d.Controllers, &d.Workers, &d.Failed} {
		*list = slices.DeleteFunc(*list, leaves)
	}
	var errs []error
	for _, u := range d.Failed {
		errs = append(errs, u.Unknown)
	}
	return d, errors.Join(append(errs, d.CompareObject(ctx, cp.Timeout))...)
}

// CompareHosts is the part of Compare that doesn't need the API. It doesn't read again what's already known. For
// the released SANs, see k0sconfig.Desired.
func CompareHosts(ctx context.Context, cp *controlplane.Scope, known Known, released ...string) *Drift {
	d, version := &Drift{}, ""
	id := cp.State.Identity()
	for _, m := range cp.Controllers() {
		if !m.New && (id.HasCA(cp.Observed(m).CA) || !id.Exists()) {
			version = m.Facts.K0sVersion
			d.Controllers = append(d.Controllers, &Update{
				Machine: m.Machine, Install: m.Installation("", k0sconfig.InstallFlags(cp)...),
				Controller: m, Config: k0sconfig.Desired(cp, m, released...),
			})
		}
	}
	for _, m := range cp.Workers() {
		if !m.New {
			d.Workers = append(d.Workers, &Update{Machine: m, Install: m.Installation(""), APIVersion: version})
		}
	}
	var local machine.Samples
	var compared sync.Map
	_ = host.Each(ctx, d.Hosts(), cp.Parallel, func(ctx context.Context, u *Update) error {
		u.wanted = cp.File.Cluster.K0s
		if u.Unknown = u.At(u.compare(ctx, &local, known)); u.Unknown == nil {
			compared.Store(u, true)
		}
		return nil
	})
	failed := func(u *Update) bool { _, found := compared.Load(u); return !found }
	d.Failed = machine.Filter(d.Hosts(), failed)
	for _, u := range d.Failed {
		u.Unknown = cmp.Or(u.Unknown, ctx.Err()) // the comparison may have ended before it got to this host
	}
	d.Controllers, d.Workers = slices.DeleteFunc(d.Controllers, failed), slices.DeleteFunc(d.Workers, failed)
	return d
}

// ForRepair returns a copy of a controller's update that keeps the version, because a new one needs a healthy control
// plane. It also keeps the kubelet, because the Node has to be drained first. The flags replace those of
// k0sconfig.InstallFlags.
func (u *Update) ForRepair(flags []string) *Update {
	repair := *u
	if u.HasKubelet() && !u.Entry.RunsKubelet() {
		m, entry := *u.Machine, *u.Entry
		entry.Role, entry.NoTaints = config.RoleControllerWorker, u.Controller.ServiceFlags().NoTaints()
		m.Entry, repair.Machine = &entry, &m
	}
	repair.Upgrade, repair.Install = "", repair.Installation("", flags...)
	repair.Changes = repair.describe()
	return &repair
}

func (u *Update) compare(ctx context.Context, local *machine.Samples, known Known) (err error) {
	var found bool
	if u.Installed, found = known[u.Machine]; !found {
		if u.Installed, err = readInstalled(ctx, u.Machine, local, u.wanted); err != nil {
			return err
		}
	}
	if u.Controller != nil {
		if u.Fields, err = u.compareConfig(ctx, u.Config, u.Controller.Config); err != nil {
			return err
		}
		for _, san := range u.Controller.Config.SANs() { // the comparison ignores these
			if !slices.ContainsFunc(u.Config.SANs(), func(kept string) bool { return ipaddr.Same(kept, san) }) {
				u.Fields = append(u.Fields, config.Change{Path: "spec.api.sans", Before: san})
			}
		}
	}
	if u.dynamic() {
		u.Fields = slices.DeleteFunc(u.Fields, func(c config.Change) bool { return !config.IsReadAtStart(c.Path) })
	}
	u.Changes = u.describe()
	return nil
}

// NewVersion is like Upgrade, but returns the version of a local binary if the cluster file has one.
func (u *Update) NewVersion() string {
	if u.Upgrade == "" {
		return ""
	}
	return cmp.Or(u.wanted.Version, u.Upgrade)
}

// CheckUpgrade returns an error if the host can't change to a version of k0s.
func (u *Update) CheckUpgrade(to k0s.Version) error {
	from, err := k0s.ParseVersion(u.Service.Version)
	// The user can take back an upgrade that hasn't finished on this host.
	if err != nil || to.Before(from) && k0s.SameVersion(to.String(), u.Service.PreviousVersion) {
		return err
	}
	// A drained kubelet can skip minor versions. It's downgraded if a restore has left it newer than the API servers.
	if u.Controller == nil && (!to.Before(from) || k0s.SameVersion(to.String(), u.APIVersion)) {
		return nil
	}
	return k0s.CheckUpgrade(from, to)
}

// Newer returns the newest running version of k0s that the cluster file would downgrade although that isn't possible.
// It's empty if there's none.
func (d *Drift) Newer() string {
	newest := ""
	for _, u := range d.Hosts() {
		to, err := k0s.ParseVersion(u.NewVersion())
		if err == nil && k0s.Older(cmp.Or(newest, u.NewVersion()), u.Service.Version) && u.CheckUpgrade(to) != nil {
			newest = u.Service.Version
		}
	}
	return newest
}

// IgnoreAddresses drops the fields of k0s.yaml from a controller's update that plan.AddExternalAddress changes.
func (u *Update) IgnoreAddresses(cp *controlplane.Scope) {
	own, _ := k0sconfig.WithAddresses(cp, u.Controller.Config, u.Controller)
	fields := own.Changes(u.Controller.Config, nil)
	u.Fields = slices.DeleteFunc(u.Fields, func(c config.Change) bool {
		return slices.ContainsFunc(fields, func(other config.Change) bool { return other.Path == c.Path })
	})
	u.Changes = u.describe()
}

// Inherited returns the changes that a controller also needs after it has joined this one. It gets this one's k0s.yaml
// and version, and whether the configuration is dynamic.
func (u *Update) Inherited() []Change {
	return machine.Filter(u.Changes, func(c Change) bool {
		return c.Where == "k0s.yaml" || c.Where == "k0s" && u.Upgrade != "" || strings.Contains(c.Text, k0sconfig.DynamicConfig)
	})
}

func (u *Update) describe() []Change {
	changes := append(changesOf("entry", u.Moved), changesOf("k0s.yaml", u.Fields)...)
	if u.Controller != nil && len(u.Service.Args) > 0 && u.RunsWorker() != u.Entry.RunsKubelet() {
		changes = append(changes, Change{"role", "change it to " + string(u.Entry.Role)})
	}
	if u.Upgrade != "" {
		changes = append(changes, Change{"k0s", u.Service.Version + " → " + u.Upgrade})
	}
	if u.WrongBinary {
		changes = append(changes, Change{"k0s", "its binary doesn't have the pinned checksum"})
	}
	if u.Service.Interrupted {
		changes = append(changes, Change{"k0s", "finish an update that has started"})
	}
	return slices.Concat(changes, changesOf("flags", u.flagChanges()),
		changesOf("environment", u.Install.EnvironmentChanges(u.Service.Environment)), changesOf("files", machine.Paths(u.Files)))
}

// flagChanges compares the flags of the running k0s. If those are right, it compares the ones for its next start, unless the
// service has quotes or variables that only the init system can resolve.
func (u *Update) flagChanges() (lines []string) {
	if len(u.Service.Args) > 0 {
		lines = u.Install.Changes(u.Service.Args, u.Entry.ShowFlag)
	}
	if next := u.Facts.K0sArgs; len(lines) == 0 && len(next) > 0 && !strings.ContainsAny(strings.Join(next, ""), `\$%"'`) {
		lines = u.Install.Changes(next, u.Entry.ShowFlag)
	}
	return lines
}

// dynamic reports whether k0s's dynamic configuration is enabled on the host, and stays so.
func (u *Update) dynamic() bool {
	return u.UsesObject() && (len(u.Service.Args) == 0 || (&k0s.Status{Args: u.Service.Args}).DynamicConfig())
}

// UsesObject reports whether k0s on the host uses the ClusterConfig object after the update.
func (u *Update) UsesObject() bool { return (&k0s.Status{Args: u.Install.Flags}).DynamicConfig() }

// compareConfig only asks k0s for its defaults if they matter, because that's slow.
func (u *Update) compareConfig(ctx context.Context, desired, running config.Object) ([]config.Change, error) {
	if len(desired.Changes(running, nil)) == 0 {
		return nil, nil
	}
	text, err := u.K0s.DefaultConfig(ctx)
	if err != nil {
		return nil, err
	}
	defaults, err := config.ParseObject(text)
	if err != nil {
		return nil, fmt.Errorf("reading k0s's default configuration: %w", err)
	}
	return u.wanted.Changes(desired, running, defaults), nil
}

// CompareObject reads the ClusterConfig object through the first controller that responds. If the update turns dynamic
// configuration on, the object may still exist from an earlier time. k0s would then use it instead of k0s.yaml.
func (d *Drift) CompareObject(ctx context.Context, timeout time.Duration) (err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("no response within %s", timeout))
	defer cancel()
	if slices.ContainsFunc(d.Controllers, func(u *Update) bool { return !u.UsesObject() }) {
		return nil
	}
	for _, u := range d.Controllers {
		if d.Dynamic, err = u.compareObject(ctx, slices.ContainsFunc(d.Controllers, (*Update).dynamic)); err == nil {
			break
		}
	}
	if apierrors.IsNotFound(err) && slices.ContainsFunc(d.Controllers, func(u *Update) bool { return !u.dynamic() }) {
		return nil
	}
	return err
}

func (u *Update) compareObject(ctx context.Context, inUse bool) (d Dynamic, err error) {
	k, err := u.Controller.API(ctx)
	if err != nil {
		return d, err
	}
	live, applied, err := k.ClusterConfig(ctx)
	if err != nil {
		return d, err
	}
	previous := u.Controller.Config // k0s has created the object from it
	if parsed, err := config.ParseObject([]byte(applied)); applied != "" && err == nil {
		previous = parsed
	}
	if !inUse { // otherwise, settings would return that the user has removed since
		previous = live
	}
	d.Object = u.Config.AppliedTo(live, previous)
	d.Fields, err = u.compareConfig(ctx, d.Object, live)
	d.Changes = changesOf("ClusterConfig", d.Fields)
	return d, err
}
