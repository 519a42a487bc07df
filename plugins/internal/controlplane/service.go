package controlplane

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
)

// This file is about the k0s that runs on a controller.

// statusTimeout is the timeout for `k0s status`. On a controller with a kubelet, the first call takes a second, or five
// minutes if the kubelet doesn't start (k0s v1.36.3, pkg/component/status).
const statusTimeout = 10 * time.Second

// PrepareStatus makes the next call of Status run `k0s status`. That's slow, and not every command needs it.
func (m *Controller) PrepareStatus(ctx context.Context) {
	if m.status = nil; m.Facts.K0sVersion == "" || !m.Active() {
		return
	}
	instance := m.K0s
	m.status = sync.OnceValue(func() *k0s.Status {
		ctx, cancel := context.WithTimeout(ctx, statusTimeout)
		defer cancel()
		// If k0s is restarting, it doesn't respond. It then counts as stopped, and later steps start it or wait for it.
		status, _ := instance.Status(ctx)
		return status
	})
}

// PrefetchStatus asks k0s in the background, so that Status doesn't wait for long.
func (m *Controller) PrefetchStatus() {
	if m.status != nil {
		go m.status()
	}
}

// Status waits for k0s's response, and returns nil if k0s isn't running.
func (m *Controller) Status() *k0s.Status {
	if m.status == nil {
		return nil
	}
	return m.status()
}

// Running reports whether k0s responded on the host.
func (m *Controller) Running() bool { return m.Status() != nil }

// CheckStarted returns an error if the host's API server isn't ready, or if k0s doesn't respond. k0s only creates its
// status socket after the API server is ready.
func (m *Controller) CheckStarted(ctx context.Context) error {
	if err := m.Ready(ctx); err != nil {
		return err
	}
	status, err := m.K0s.Status(ctx)
	if err == nil {
		m.status = func() *k0s.Status { return status }
	}
	return err
}

// ServiceFlags returns the command line in the host's k0s service.
func (m *Controller) ServiceFlags() *k0s.Status { return &k0s.Status{Args: m.Facts.K0sArgs} }

// Konnectivity is the name of k0s's component that connects API servers to Nodes.
const Konnectivity = "konnectivity-server"

// Components returns what k0s runs on the host besides etcd and the API server, and those that don't listen on a port.
func (m *Controller) Components(facts *host.Facts) (enabled, missing []string) {
	const maxName = 15 // Linux shortens the names of processes
	listening := slices.Collect(maps.Values(facts.ListeningTCP))
	for _, name := range []string{"kube-controller-manager", "kube-scheduler", Konnectivity} {
		if (&k0s.Status{Args: facts.K0sArgs}).Disables(name) {
			continue
		}
		enabled = append(enabled, name)
		_, hasPort := facts.ListeningTCP[m.Config.KonnectivityPort()]
		if !slices.Contains(listening, name[:min(len(name), maxName)]) && (name != Konnectivity || !hasPort) {
			missing = append(missing, name)
		}
	}
	return enabled, missing
}

// CheckComponents returns an error if a component doesn't listen on its port.
func (m *Controller) CheckComponents(ctx context.Context) error {
	facts, err := m.Conn.Facts(ctx)
	if err != nil {
		return err
	}
	if _, missing := m.Components(facts); len(missing) > 0 {
		return fmt.Errorf("%s hasn't started yet", missing[0])
	}
	return nil
}

// ReleaseAddress lets another controller have the virtual address of k0s's own load balancing, because k0s is about to
// stop.
func (m *Controller) ReleaseAddress(ctx context.Context) error {
	if m.Config == nil || !m.Config.CPLB() {
		return nil
	}
	return m.K0s.ReleaseAddress(ctx)
}

// Stop stops k0s if it was installed when the host was inspected.
func (m *Controller) Stop(ctx context.Context) error {
	if m.Installed() {
		if err := m.ReleaseAddress(ctx); err != nil {
			return err
		}
	}
	return m.Machine.Stop(ctx)
}

// Restart restarts k0s, or starts it.
func (m *Controller) Restart(ctx context.Context) error {
	if err := m.ReleaseAddress(ctx); err != nil {
		return m.At(err)
	}
	defer m.disconnectFromK0s()
	return m.RestartK0s(ctx)
}

// Halt stops k0s without waiting for etcd, and writes a checkpoint.
func (m *Controller) Halt(ctx context.Context, checkpoint k0s.Checkpoint) error {
	defer m.disconnectFromK0s()
	return m.K0s.Halt(ctx, checkpoint)
}

// DropMember stops and disables k0s, and moves etcd's data to a folder from k0s.KeptDataPath.
func (m *Controller) DropMember(ctx context.Context, to string) error {
	if err := m.ReleaseAddress(ctx); err != nil {
		return m.At(err)
	}
	defer m.disconnectFromK0s()
	return m.At(m.K0s.DropMember(ctx, to))
}

// RunIsolated runs the host's etcd without k0s, as the only member of its cluster. It stops etcd once the function use
// has returned. If etcd stops earlier, the function's context ends.
func (m *Controller) RunIsolated(ctx context.Context, checkpoint k0s.Checkpoint, use func(context.Context) error) error {
	defer m.disconnectFromK0s()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	untilDone, done := io.Pipe()
	ended := make(chan error, 1)
	go func() {
		err := m.K0s.IsolateEtcd(ctx, m.Name(), checkpoint, untilDone)
		cancel(errors.New("etcd has stopped"))
		ended <- err
	}()
	err := use(ctx)
	_ = done.Close() // stops etcd
	return errors.Join(err, m.At(<-ended))
}

// disconnectFromK0s drops the status and the clients of a k0s that has ended.
func (m *Controller) disconnectFromK0s() {
	m.status = nil
	m.closeEtcd()
	m.closeAPI()
}
