package drift

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"path"
	"slices"
	"sync"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// Installed is the part of a comparison that only depends on a host and its entry, and not on the cluster's state.
type Installed struct {
	Service     k0s.Service     // how k0s runs now, or would start; its Version is always set
	Running     bool            // k0s has a process
	Upgrade     string          // the new version or local binary; empty if k0s stays the same
	WrongBinary bool            // k0s has the wanted version, but not the pinned checksum
	Files       []machine.Copy  // that differ
	Moved       []config.Change // fields of its entry that say where k0s is, although it's somewhere else
}

// Known has the results of ReadAhead.
type Known map[*machine.Machine]Installed

// ReadAhead reads what's installed on the hosts that have joined the cluster. It can run while the control plane is
// observed, which saves several round trips. A host that fails is left out: CompareHosts then reports its error.
func ReadAhead(ctx context.Context, cp *controlplane.Scope) Known {
	known := Known{}
	var local machine.Samples
	var writing sync.Mutex
	joined := machine.Filter(cp.Hosts(), func(m *machine.Machine) bool { return !m.New })
	_ = host.Each(ctx, joined, cp.Parallel, func(ctx context.Context, m *machine.Machine) error {
		if installed, err := readInstalled(ctx, m, &local, cp.File.Cluster.K0s); err == nil {
			writing.Lock()
			defer writing.Unlock()
			known[m] = installed
		}
		return nil
	})
	return known
}

func readInstalled(ctx context.Context, m *machine.Machine, local *machine.Samples,
	wanted config.K0s) (i Installed, err error) {
	if i.Service, err = m.K0s.Service(ctx, m.ServiceName()); err != nil {
		return i, err
	}
	if i.Running = len(i.Service.Args) > 0; !i.Running {
		i.Service.Args = m.Facts.K0sArgs
	}
	i.Service.Version = cmp.Or(i.Service.Version, m.Facts.K0sVersion)
	if i.Upgrade, i.WrongBinary, err = m.FindUpgrade(ctx, local, i.Service.Version, wanted); err != nil {
		return i, err
	}
	if i.Files, err = m.ChangedFiles(ctx, local); err != nil {
		return i, err
	}
	i.Moved, err = comparePlaces(ctx, m, i.Service.Args)
	return i, err
}

// comparePlaces compares the fields that say where k0s is on the host. All commands go by k0s's service and its address
// in etcd, so nothing else would notice that these fields have changed.
func comparePlaces(ctx context.Context, m *machine.Machine, args []string) ([]config.Change, error) {
	var moved []config.Change
	dataDir := cmp.Or((&k0s.Status{Args: args}).DataDir(), k0s.DefaultDataDir)
	for _, c := range []config.Change{
		{Path: "k0sInstallPath", Before: m.Facts.K0sPath, After: m.Entry.K0sInstallPath},
		{Path: "dataDir", Before: dataDir, After: m.Entry.DataDirOrDefault()},
	} {
		if len(args) == 0 || c.After == "" || path.Clean(c.Before) == path.Clean(c.After) {
			continue
		}
		out, err := m.Conn.Output(ctx, shell.Format("[ %s -ef %s ] || echo differs", c.Before, c.After), nil)
		if err != nil {
			return nil, fmt.Errorf("comparing %s: %w", c.Path, err)
		}
		if out != "" { // otherwise, one is a link to the other
			moved = append(moved, c)
		}
	}
	hasAddress := func(p netip.Prefix) bool { return p.Addr().Unmap() == m.Address }
	if name := m.Entry.PrivateInterface; name != "" && m.Entry.PrivateAddress == "" &&
		!slices.ContainsFunc(m.Facts.Interfaces[name], hasAddress) {
		moved = append(moved, config.Change{Path: "privateInterface", Before: "the one with " + m.Address.String(), After: name})
	}
	return moved, nil
}
