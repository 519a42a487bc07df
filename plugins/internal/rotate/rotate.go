// Package rotate carries out the actions and checks of a rotation of keys. Package execute calls it.
package rotate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/backup"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/rollout"
)

func newKeys(m *controlplane.Controller, encrypts bool, supplied k0s.Files) k0s.NewKeys {
	wanted := k0s.NewKeys{Supplied: supplied, Now: m.Now()}
	if wanted.Lifetime, wanted.EtcdLifetime = m.Config.CALifetimes(); encrypts {
		wanted.EncryptionConfig = m.Config.EncryptionConfig()
	}
	return wanted
}

// Check carries out plan.KeysCanBeReplaced. The CAs are those that the user has supplied.
func Check(ctx context.Context, cp *controlplane.Scope, a plan.CreateKeys, supplied k0s.Files) []error {
	problems := machine.Problems(machine.Each(ctx, cp.Controllers(), cp.Parallel,
		func(ctx context.Context, m *controlplane.Controller) error {
			wanted := newKeys(m, a.Encrypts, supplied)
			return errors.Join(checkSettings(m, wanted), m.K0s.CheckRotation(ctx, wanted))
		}))
	if !a.Encrypts || len(problems) > 0 {
		return problems
	}
	path := cp.Seed.Config.EncryptionConfig()
	if path == "" {
		return []error{errors.New("the cluster doesn't encrypt its objects at rest: rerun without --encryption-key")}
	}
	common, err := machine.CommonFile(ctx, controlplane.Machines(cp.Controllers()), path)
	if err == nil && common == nil {
		err = fmt.Errorf("%s differs between the controllers: give them the same file", path)
	}
	return machine.Problems(err)
}

// checkSettings returns an error if the user has a setting that the rotation needs, or if ha apply would undo it.
func checkSettings(m *controlplane.Controller, wanted k0s.NewKeys) (err error) {
	var flags []string
	for field := range maps.Keys(m.K0s.OverlapFields()) {
		flags = append(flags, field, strings.Replace(field, "extraArgs.", "rawArgs=", 1))
	}
	for _, file := range m.Config.NeededFiles() {
		if slices.Contains(flags, file.Field) || slices.Contains(flags, file.Field+"="+file.Flag) || isSigningFlag(file.Flag) {
			err = errors.Join(err, fmt.Errorf("%s sets %s, but a rotation only works with k0s's own files: remove that from "+
				"the cluster file, and run `kubectl ha apply -f FILE`", file.Field, file.Flag))
		}
	}
	for _, path := range m.PlannedFiles() {
		if strings.HasPrefix(path, m.K0s.PKI()+"/") && m.K0s.Creates(path) || path == wanted.EncryptionConfig {
			err = errors.Join(err, fmt.Errorf("the cluster file has %s among the host's files, so ha apply would bring the "+
				"old key back: remove that entry. The host keeps the file, and new controllers get it from the others", path))
		}
	}
	return err
}

// isSigningFlag reports whether a flag makes a component sign with another key than k0s's.
func isSigningFlag(flag string) bool {
	return strings.HasPrefix(flag, "cluster-signing-") || strings.HasPrefix(flag, "proxy-client-") ||
		strings.HasPrefix(flag, "service-account-") && strings.HasSuffix(flag, "-key-file")
}

// CreateKeys carries out plan.CreateKeys.
func CreateKeys(cp *controlplane.Scope, a plan.CreateKeys, supplied k0s.Files) step.Step {
	m := cp.FindAll(a.Hosts)[0]
	return step.Step{Run: func(ctx context.Context) error {
		files, r, err := m.K0s.NewRotation(ctx, newKeys(m, a.Encrypts, supplied))
		if err == nil {
			err = write(ctx, cp, m, files, r)
		}
		return m.At(err)
	}}
}

// CopyKeys carries out plan.CopyKeys.
func CopyKeys(cp *controlplane.Scope, a plan.CopyKeys) step.Step {
	return step.Step{Run: func(ctx context.Context) error {
		files, err := readFiles(ctx, cp)
		if err != nil {
			return err
		}
		return machine.Each(ctx, cp.FindAll(a.Hosts), cp.Parallel, func(ctx context.Context, m *controlplane.Controller) error {
			return write(ctx, cp, m, files, cp.State.Rotation())
		})
	}}
}

// write writes the record last, because that says that the host has the files.
func write(ctx context.Context, cp *controlplane.Scope, m *controlplane.Controller, files k0s.Files, r *k0s.Rotation) error {
	if err := m.K0s.WriteRotation(ctx, files); err != nil {
		return err
	}
	keys := k0s.Keys{Rotation: r}.With(cp.State.Identity().CAs...).With(r.New.CA)
	return m.K0s.WriteKeys(ctx, keys.Using(k0s.KeyUse{Signs: cp.Observed(m).CA}, false))
}

// readFiles reads the files of the rotation from a controller that had them when the stage was planned.
func readFiles(ctx context.Context, cp *controlplane.Scope) (k0s.Files, error) {
	for _, m := range cp.Controllers() {
		if r := cp.Observed(m).Keys.Rotation; r != nil {
			files, err := m.K0s.ReadRotation(ctx, r)
			return files, m.At(err)
		}
	}
	return nil, errors.New("no controller in the cluster file has the keys of the rotation: see `kubectl ha status -f FILE`")
}

// ChangeKeys carries out the actions with a plan.KeyChange, except for plan.ReviveKeys. A controller's record is pending
// from before its drain until it receives traffic again, so the next run can finish its restart.
func ChangeKeys(cp *controlplane.Scope, lb *loadbalancer.LoadBalancer, gate rollout.Gate, a plan.KeyChange) step.Step {
	return inTurn(cp, a, func(ctx context.Context, c *change) (*rollout.Rollout, error) {
		r := rollout.Restart(cp, c.Controller, lb.Pause(cp, c.Controller), step.Step{})
		r.Change.Prepare = []step.Step{{Run: c.CheckCanStart}, {
			Run:  func(ctx context.Context) error { return c.record(ctx, true) },
			Undo: func(ctx context.Context) error { return c.record(ctx, false) },
		}}
		r.AwaitOwnNode(cp, c.Controller)
		return r, gate.AwaitCheck(ctx, cp, c.Name())
	})
}

// ReviveKeys carries out plan.ReviveKeys. The action that follows waits for the controllers, which may need each other.
func ReviveKeys(cp *controlplane.Scope, a plan.ReviveKeys) step.Step {
	return inTurn(cp, a.KeyChange, func(_ context.Context, c *change) (*rollout.Rollout, error) {
		r := rollout.RestartFailed(cp, c.Controller, step.Step{})
		r.Host.Await = nil
		return r, nil
	})
}

func inTurn(cp *controlplane.Scope, a plan.KeyChange, restart func(context.Context, *change) (*rollout.Rollout, error)) step.Step {
	return step.Step{Run: func(ctx context.Context) error {
		for _, m := range cp.FindAll(a.Hosts) {
			before, err := m.K0s.Keys(ctx) // an earlier action may have written the record
			if err != nil || before.Rotation == nil {
				return m.At(errors.Join(errors.New("reading the record of the rotation"), err))
			}
			if err := m.CheckEncryptionConfig(ctx, before.Rotation); err != nil {
				return err
			}
			c := &change{Controller: m, before: before, current: before.Rotation.KeyUse}
			r, err := restart(ctx, c)
			if err != nil {
				return err
			}
			r.Change.Offline = step.Step{
				Title: "changing its keys", Run: func(ctx context.Context) error { return c.use(ctx, a.Uses[m.ID()]) },
			}
			if r.Change.Interrupted = before.Rotation.Pending; !r.Change.Interrupted { // otherwise, the previous use is unknown
				r.Change.Write.Undo = c.undo
			}
			if err := r.Run(ctx, cp.Report); err != nil {
				return err
			}
			cp.Report.Host(m.Name()).Done("restarted")
		}
		return nil
	}}
}

// change is the change of one controller's keys.
type change struct {
	*controlplane.Controller
	before  k0s.Keys
	current k0s.KeyUse
}

func (c *change) record(ctx context.Context, pending bool) error {
	return c.At(c.K0s.WriteKeys(ctx, c.before.Using(c.current, pending)))
}

// use writes the record first, so the next run can finish the change. It leaves k0s stopped.
func (c *change) use(ctx context.Context, use k0s.KeyUse) error {
	c.current = use
	if err := c.record(ctx, true); err != nil {
		return err
	}
	if err := c.Stop(ctx); err != nil {
		return c.At(err)
	}
	return c.At(c.UseKeys(ctx, c.before.Using(use, true).Rotation, c.Config))
}

func (c *change) undo(ctx context.Context) error {
	if c.current == c.before.Rotation.KeyUse {
		return nil
	}
	return c.use(ctx, c.before.Rotation.KeyUse)
}

// DeleteKeys carries out plan.DeleteKeys. No files are deleted while a record still names them.
func DeleteKeys(cp *controlplane.Scope, a plan.DeleteKeys) step.Step {
	return step.Step{Run: func(ctx context.Context) error {
		return machine.Each(ctx, cp.FindAll(a.Hosts), cp.Parallel, func(ctx context.Context, m *controlplane.Controller) error {
			if err := m.K0s.WriteKeys(ctx, k0s.Keys{CleansUp: a.Command}.With(cp.State.Identity().CAs...)); err != nil {
				return err
			}
			return m.K0s.DeleteRotation(ctx)
		})
	}}
}

// BackUp carries out plan.BackUpAfterRotation.
func BackUp(cp *controlplane.Scope, a plan.BackUpAfterRotation) step.Step {
	return step.Step{Run: func(ctx context.Context) error {
		if err := backup.Save(cp, cp.Seed, backup.AfterRotation).Run(ctx); err != nil {
			return err
		}
		return machine.Each(ctx, cp.FindAll(a.Hosts), cp.Parallel, func(ctx context.Context, m *controlplane.Controller) error {
			return m.K0s.WriteKeys(ctx, k0s.Keys{}.With(cp.State.Identity().CAs...))
		})
	}}
}
