package haupdate

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/drift"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
)

// check compares the hosts with the cluster file, and returns all reasons against the update in one error. It changes
// nothing.
func check(ctx context.Context, op *operation.Operation, drain operation.DrainFlags) (*drift.Drift, error) {
	cp, lb := op.ControlPlane, op.LoadBalancer
	lb.TolerateFailed(ctx)
	if err := op.Preflight(ctx, slices.Concat(cp.Problems(), lb.Problems(), cp.CheckUpdate(op.Snapshot),
		lb.CheckConfigured())); err != nil {
		return nil, err
	}
	problems := append(lb.CheckPorts(ctx, nil, true), operation.CheckWorkers(ctx, cp, op.Workers)...)
	d, err := drift.Compare(ctx, cp, op.Workers, cp.Parallel)
	problems = append(problems, machine.Problems(err)...)
	chooseWorkers(op, d)
	d.CompareNodes(op.Snapshot.Objects.Nodes)
	problems = slices.Concat(problems, checkDrains(ctx, op, d.Workers, drain), checkEncryption(ctx, cp, d.Controllers))
	problems = append(problems, machine.Problems(machine.Each(ctx, drift.Changed(d.Hosts()), cp.Parallel,
		func(ctx context.Context, u *drift.Update) error {
			err := checkChanges(u)
			if err == nil && u.Controller != nil && u.Upgrade == "" { // otherwise, stageK0s does it with the new binary
				err = checkConfig(ctx, u, u.K0s.Binary, u.Config.ComponentArgs())
			}
			return err
		}))...)
	if len(d.Dynamic.Fields) > 0 {
		u := d.Controllers[0]
		problems = append(problems, machine.Problems(errors.Join(checkFields(d.Dynamic.Fields),
			checkConfig(ctx, u, u.K0s.Binary, u.Config.ComponentArgs())))...)
	}
	if len(d.Controllers) > 0 {
		to, _ := k0s.ParseVersion(d.Controllers[0].Upgrade) // for a local binary, stageK0s checks that
		problems = append(problems, machine.Problems(checkNodeVersions(op, d, to))...)
	}
	return d, op.Preflight(ctx, problems)
}

// checkNodeVersions returns an error if a new version of the controllers is too new for a Node.
func checkNodeVersions(op *operation.Operation, d *drift.Drift, to k0s.Version) error {
	return checkSkew(op.Snapshot.Objects.Nodes, d.Controllers, to, op.Options.Selection())
}

// checkFiles returns an error if a controller would lack a file that its new k0s.yaml names.
func checkFiles(ctx context.Context, u *drift.Update) error {
	if len(u.Entry.Hooks.BeforeUpgrade) > 0 { // they may create it
		return nil
	}
	return u.Controller.CheckFiles(ctx, u.Config, u.PlannedFiles())
}

// checkChanges returns an error if a change isn't possible on a running host.
func checkChanges(u *drift.Update) error {
	if to, err := k0s.ParseVersion(u.Upgrade); err == nil { // the version of a local binary isn't known yet
		if err := u.CheckUpgrade(to); err != nil {
			return err
		}
	}
	if len(u.Service.Args) == 0 {
		return checkFields(u.Fields)
	}
	const fix = "correct the cluster file, or remove the host with `kubectl ha-eject` and add it again"
	running, wanted := k0s.Status{Args: u.Service.Args}, k0s.Status{Args: u.Install.Args()}
	name := cmp.Or((&config.HostEntry{InstallFlags: running.Args}).NodeName(), u.Name())
	switch {
	case running.KubeletRootDir() != wanted.KubeletRootDir():
		return errors.New("kubeletRootDir can't change on a running host: " + fix)
	case u.Entry.RunsKubelet() && name != u.NodeName():
		return fmt.Errorf("its Node can't be renamed from %s to %s: %s", name, u.NodeName(), fix)
	case providerID(running.Args) != providerID(wanted.Args):
		return errors.New("the provider ID of a Node can't change: " + fix)
	case running.EnablesWorker() && !wanted.EnablesWorker():
		return errors.New("it runs pods, so its role can't change to controller: " + fix)
	case running.Disables(controlplane.Konnectivity) != wanted.Disables(controlplane.Konnectivity):
		return errors.New("this command can't turn konnectivity on or off: correct --disable-components in the cluster file")
	}
	return checkFields(u.Fields)
}

func providerID(flags []string) string {
	args, _ := config.KubeletArgs(flags)
	for _, arg := range args {
		if id, found := strings.CutPrefix(arg, "--provider-id="); found {
			return id
		}
	}
	return ""
}

// checkFields returns an error if a field changes that k0s only reads when it creates a cluster.
func checkFields(changes []config.Change) error {
	fixed := []string{
		"spec.network.podCIDR", "spec.network.serviceCIDR", "spec.network.provider",
		"spec.network.primaryAddressFamily", "spec.storage.type",
		"spec.network.dualStack.enabled", "spec.network.dualStack.IPv6podCIDR", "spec.network.dualStack.IPv6serviceCIDR",
		"spec.network.controlPlaneLoadBalancing.enabled", "spec.api.ca.expiresAfter", "spec.storage.etcd.ca.expiresAfter",
	}
	for _, c := range changes {
		if slices.Contains(fixed, c.Path) {
			return fmt.Errorf("%s can't change from %s to %s in a running cluster: correct the cluster file", c.Path,
				cmp.Or(c.Before, "its default"), cmp.Or(c.After, "its default"))
		}
	}
	return nil
}

// checkConfig lets a k0s binary validate the new k0s.yaml, and starts the components with their new arguments and
// --version. They then only check the arguments.
func checkConfig(ctx context.Context, u *drift.Update, binary string, components []config.ComponentArgs) error {
	text, err := u.Config.YAML()
	if err != nil {
		return err
	}
	validate := []string{binary, "config", "validate", "--config", "-"}
	for _, gates := range u.Entry.FlagValues("--feature-gates") { // some settings need one, such as a network with only IPv6
		validate = append(validate, "--feature-gates="+gates)
	}
	if _, err := u.Conn.Output(ctx, shell.Exec(validate...), bytes.NewReader(text)); err != nil {
		return fmt.Errorf("k0s refuses spec.k0s.config: %w", reason(err))
	}
	for _, c := range components {
		program := path.Join(u.Entry.DataDirOrDefault(), "bin", c.Component) // k0s doesn't unpack disabled components
		if err := u.Conn.Script(ctx, shell.Format("[ ! -x %[1]s ] || %[1]s %[2]s --version", program, c.Args)); err != nil {
			return fmt.Errorf("%s refuses %s: %w", c.Component, c.Path, reason(err))
		}
	}
	return nil
}

// reason shortens the error of a program to its own message.
func reason(err error) error {
	if _, text, found := strings.Cut(err.Error(), "Error: "); found {
		return errors.New(text)
	}
	return err
}
