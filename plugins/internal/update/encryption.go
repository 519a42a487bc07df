package update

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/encryption"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/drift"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// CheckEncryption returns an error if an API server couldn't read what's in etcd, during the update or after it.
func (r *Updater) CheckEncryption(ctx context.Context) []error {
	return checkEncryption(ctx, r.cp, r.voters())
}

// checkEncryption is like CheckEncryption, for these updates of all controllers.
func checkEncryption(ctx context.Context, cp *controlplane.Scope, controllers []*drift.Update) []error {
	if len(drift.Changed(controllers)) == 0 {
		return nil
	}
	before, after := make([]encryption.Config, len(controllers)), make([]encryption.Config, len(controllers))
	err := machine.Each(ctx, controllers, cp.Parallel, func(ctx context.Context, u *drift.Update) (err error) {
		i, m := slices.Index(controllers, u), u.Controller
		if r := cp.State.Rotation(); r != nil && r.Encrypts && changesEncryption(u) {
			return errors.New("the encryption configuration can't change while a rotation replaces its key: run `kubectl ha " +
				"rotate finish -f FILE` first")
		}
		if after[i], err = m.Encryption(ctx, u.Config, u.Files); err != nil {
			return err
		}
		if before[i], err = m.Encryption(ctx, m.Config, nil); err != nil || m.Config == nil { // the update repairs that
			before[i] = after[i]
		}
		return nil
	})
	if err == nil {
		err = checkRollout(before, after)
	}
	var checked []encryption.Use
	for i := 0; i < len(controllers) && err == nil; i++ {
		for _, use := range encryption.Dropped(before[i], after[i]) {
			if err == nil && !slices.Contains(checked, use) {
				checked, err = append(checked, use), checkUnused(ctx, cp, use)
			}
		}
	}
	return machine.Problems(err)
}

func changesEncryption(u *drift.Update) bool {
	path, present := u.Config.EncryptionConfig(), u.Controller.Config
	return present != nil && present.EncryptionConfig() != path || slices.Contains(machine.Paths(u.Files), path)
}

const twoSteps = "change it in two updates. First add the new key in the second place, which only reads. Then move it " +
	"to the first place, and keep the previous one. See docs/how-to/encryption.md"

// checkRollout returns an error if one controller would write what another one can't read, while they restart in turn.
func checkRollout(before, after []encryption.Config) error {
	for i := range after {
		for j := range after {
			if use, found := encryption.Unreadable(before[j], after[i]); found {
				return fmt.Errorf("the new encryption configuration can't read %s, because it lacks %s: %s", use.Resource,
					use.Key, twoSteps)
			}
		}
	}
	for i := range after {
		for j := range after {
			for _, reader := range []encryption.Config{before[j], after[j]} {
				if use, found := encryption.Unreadable(after[i], reader); found && i != j {
					return fmt.Errorf("one API server would write %s with %s before the others can read that: %s",
						use.Resource, use.Key, twoSteps)
				}
			}
		}
	}
	return nil
}

// checkUnused returns an error if etcd still has objects that were written with a key.
func checkUnused(ctx context.Context, cp *controlplane.Scope, use encryption.Use) error {
	lacks := fmt.Sprintf("the new encryption configuration lacks %s for %s", use.Key, use.Resource)
	if !use.Checkable() {
		return fmt.Errorf("%s, which older objects may still need: keep it in the last place", lacks)
	}
	values, err := latestValues(ctx, cp, use.Prefix())
	switch {
	case err != nil:
		return fmt.Errorf("%s, and etcd can't say whether they still need it: %w: keep it for now", lacks, err)
	case slices.ContainsFunc(values, use.Key.Wrote):
		return fmt.Errorf("%s, but some objects still need it: write them again, such as with "+
			"`kubectl get secrets -A -o json | kubectl replace -f -`", lacks)
	}
	return nil
}

// latestValues reads keys from the most up-to-date etcd member. A repair needs that while no API server starts, and
// while the seed's member is down or behind.
func latestValues(ctx context.Context, cp *controlplane.Scope, prefix string) ([][]byte, error) {
	s := cp.State
	source, err := etcd.SnapshotSource(s.Etcd)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(s.Controllers, func(c health.Controller) bool { return c.MemberID == source.ID })
	client, err := cp.Find(s.Controllers[i].ID).Etcd(ctx)
	if err != nil {
		return nil, err
	}
	return client.Values(ctx, prefix)
}
