package drift

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"path"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// comparePlaces compares the fields that say where k0s is on the host. All commands go by k0s's service and its address
// in etcd, so nothing else would notice that these fields have changed.
func (u *Update) comparePlaces(ctx context.Context) ([]config.Change, error) {
	var moved []config.Change
	dataDir := cmp.Or((&k0s.Status{Args: u.Service.Args}).DataDir(), k0s.DefaultDataDir)
	for _, c := range []config.Change{
		{Path: "k0sInstallPath", Before: u.Facts.K0sPath, After: u.Entry.K0sInstallPath},
		{Path: "dataDir", Before: dataDir, After: u.Entry.DataDirOrDefault()},
	} {
		if len(u.Service.Args) == 0 || c.After == "" || path.Clean(c.Before) == path.Clean(c.After) {
			continue
		}
		out, err := u.Conn.Output(ctx, shell.Format("[ %s -ef %s ] || echo differs", c.Before, c.After), nil)
		if err != nil {
			return nil, fmt.Errorf("comparing %s: %w", c.Path, err)
		}
		if out != "" { // otherwise, one is a link to the other
			moved = append(moved, c)
		}
	}
	hasAddress := func(p netip.Prefix) bool { return p.Addr().Unmap() == u.Address }
	if name := u.Entry.PrivateInterface; name != "" && u.Entry.PrivateAddress == "" &&
		!slices.ContainsFunc(u.Facts.Interfaces[name], hasAddress) {
		moved = append(moved, config.Change{Path: "privateInterface", Before: "the one with " + u.Address.String(), After: name})
	}
	return moved, nil
}
