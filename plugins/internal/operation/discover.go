package operation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/report"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// Discover finds the control plane through the kubeconfig if there's no cluster file. Call it before Complete. With a
// cluster file, it only connects to the API, and only if a flag selects the kubeconfig.
func (o *Options) Discover(ctx context.Context) error {
	if o.Discovery == nil {
		return nil
	}
	if o.File != "" && !o.Discovery.NamesKubeconfig() {
		return nil
	}
	var err error
	if o.userAPI, err = o.Discovery.API(); err != nil || o.File != "" {
		return err
	}
	if err := o.CheckExpiry(); err != nil {
		return err
	}
	o.found, err = o.Discovery.Text(ctx, o.userAPI, o.userAPI.Server(), len(o.LoadBalancers) > 0 || o.ControllersOnly)
	if err == nil {
		o.discovery.CA, err = o.userAPI.CA(ctx)
	}
	switch {
	case errors.Is(err, errNoLoadBalancer):
		return err
	case err != nil:
		return cli.RetryIfDown(fmt.Errorf("finding the controllers through the kubeconfig (%s): %w: fix that, or use "+
			"-f FILE", o.userAPI.Server(), err))
	}
	return nil
}

// completeText parses a cluster file that Discover generated, and stores it in o.Cluster.
func (o *Options) completeText(text []byte) error {
	return o.use(config.LoadText(controlplane.ConfigMap, text, o.targets(o.LoadBalancers)...))
}

// NewSettings returns the settings for the steps.
func (o *Options) NewSettings(reporter *report.Reporter) *machine.Settings {
	return &machine.Settings{Parallel: o.Parallel, Timeout: o.Timeout, Report: reporter, Selection: o.Selection()}
}

// NewControlPlane returns the control plane of o.Cluster. The state of its controllers isn't known yet.
func (o *Options) NewControlPlane(s *machine.Settings, connect controlplane.Connectors) *controlplane.ControlPlane {
	cp := controlplane.New(s, o.Cluster, connect)
	cp.Override, cp.RequestTimeout = o.Override, o.RequestTimeout
	if o.Fileless() {
		cp.Discovery = &o.discovery
	}
	return cp
}

// NewLoadBalancer returns the load balancer of o.Cluster. After inspecting it, call VerifyDiscovered.
func (o *Options) NewLoadBalancer(s *machine.Settings) *loadbalancer.LoadBalancer {
	lb := loadbalancer.New(s, o.Cluster.LoadBalancer)
	lb.Discovered = o.Fileless()
	return lb
}

// VerifyDiscovered checks the load balancer that Discover found against the inspected controllers.
func (o *Options) VerifyDiscovered(ctx context.Context, cp *controlplane.ControlPlane, lb *loadbalancer.LoadBalancer) {
	if o.Fileless() {
		cp.CopyAddress()
		lb.Verify(ctx, cp, o.discovery.CA)
	}
}

// copyKubeletDirs copies the kubelet directories from the running k0s if there's no cluster file. They must not come
// from the ConfigMap, because `k0s reset` deletes them.
func (op *Operation) copyKubeletDirs() {
	cp := op.ControlPlane
	if !op.Options.Fileless() || cp.Seed == nil {
		return
	}
	for _, m := range cp.Controllers() {
		from := m
		if !m.Running() {
			from = cp.Seed
		}
		if from.Running() {
			m.Entry.KubeletRootDir = from.Status().KubeletRootDir()
			m.K0s.KubeletRootDir = m.Entry.KubeletRootDir
		}
	}
}

// copyFlags gives new hosts the same k0s flags as the seed if there's no cluster file. With different components
// enabled, the controllers would conflict.
func (op *Operation) copyFlags(hosts []*config.HostEntry) {
	if !op.Options.Fileless() {
		return
	}
	seed := op.ControlPlane.Seed
	kubelet, _ := config.KubeletArgs(seed.Status().Args)
	hasNodeIP := slices.ContainsFunc(kubelet, func(arg string) bool { return strings.HasPrefix(arg, "--node-ip=") })
	for _, h := range hosts {
		flags := config.SharedFlags(seed.Status().Args, seed.Entry, h.Role)
		i := slices.IndexFunc(op.Hosts(), func(m *machine.Machine) bool { return m.Entry == h })
		if hasNodeIP && i >= 0 && h.RunsKubelet() {
			flags = config.WithKubeletArgs(flags, "--node-ip="+op.Hosts()[i].Address.String())
		}
		if len(flags) > 0 {
			h.InstallFlags = flags
			op.Settings.Report.Warn(fmt.Sprintf("%s will use the same k0s flags as %s: %s", h.Conn, seed.Name(),
				config.ShowHostFlags(flags)))
		}
	}
}

// checkKubeconfig returns an error if the kubeconfig belongs to a different cluster than the hosts. In different
// networks, hosts can have the same addresses. Without a cluster file, the inspection has checked that for each host.
func (op *Operation) checkKubeconfig(ctx context.Context) error {
	if op.Options.userAPI == nil || op.Options.Fileless() || !op.ControlPlane.Existed() {
		return nil
	}
	fingerprint, err := op.Options.userAPI.CA(ctx)
	if err != nil {
		return cli.RetryIfDown(err)
	}
	if fingerprint != op.ControlPlane.CA() {
		return cli.Refuse("%s and the kubeconfig belong to different clusters: choose the right one with --kubeconfig or "+
			"--context, and check that this machine is in the right network", op.ControlPlane.Seed.Conn.Name())
	}
	return nil
}
