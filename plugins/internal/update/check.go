package update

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
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/drift"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// CheckSettings returns the reasons why k0s wouldn't work with its new settings on the controllers.
func (r *Updater) CheckSettings(ctx context.Context, p plan.Plan) []error {
	a, _ := plan.Find[plan.UpdateControllers](p)
	affected := r.updates(a.Hosts)
	validated := machine.Filter(drift.Changed(affected), func(u *drift.Update) bool {
		return u.Upgrade == "" // otherwise, StageK0s validates the settings with the new binary
	})
	if voters := r.voters(); len(r.drift.Dynamic.Fields) > 0 && len(voters) > 0 {
		if affected = voters; !slices.Contains(validated, voters[0]) {
			validated = append(validated, voters[0])
		}
	}
	invalid := machine.Each(ctx, validated, r.cp.Parallel, func(ctx context.Context, u *drift.Update) error {
		return checkConfig(ctx, u, u.K0s.Binary, u.Config.ComponentArgs())
	})
	return machine.Problems(errors.Join(invalid, machine.Each(ctx, affected, r.cp.Parallel, checkFiles),
		machine.Each(ctx, affected, r.cp.Parallel, checkExternalAddress)))
}

// checkExternalAddress returns an error if a controller can't resolve its new externalAddress. That's only an ordinary
// setting with k0s's own load balancing. Otherwise, plan.NewAddressIsOurs checks it.
func checkExternalAddress(ctx context.Context, u *drift.Update) error {
	address := u.Config.ExternalAddress()
	isAddress := func(c config.Change) bool { return c.Path == "spec.api.externalAddress" }
	if address == "" || !slices.ContainsFunc(u.Fields, isAddress) {
		return nil
	}
	return u.CheckResolves(ctx, address)
}

// checkFiles returns an error if a controller would lack a file that its new k0s.yaml names.
func checkFiles(ctx context.Context, u *drift.Update) error {
	if len(u.Entry.Hooks.BeforeUpgrade) > 0 { // a hook may create the file
		return nil
	}
	return u.Controller.CheckFiles(ctx, u.Config, u.PlannedFiles())
}

// checkVersion returns an error if a host can't change to its new version.
func checkVersion(u *drift.Update) error {
	to, err := k0s.ParseVersion(u.NewVersion())
	if err != nil { // the version of a local binary isn't known yet
		return nil
	}
	keepsBinary := u.Upgrade != u.Entry.K0sBinaryPath && (u.Entry.K0sBinaryPath != "" || u.Entry.UseExistingK0s)
	if keepsBinary && !k0s.SameVersion(u.Facts.K0sVersion, u.NewVersion()) {
		return fmt.Errorf("its k0s binary is %s, but spec.k0s.version is %s: replace the binary in k0sBinaryPath, or with "+
			"useExistingK0s the one on the host", u.Facts.K0sVersion, to)
	}
	return u.CheckUpgrade(to)
}

// checkImmutable returns an error if a setting differs that can't change on a running host.
func checkImmutable(u *drift.Update) error {
	if len(u.Moved) > 0 {
		c, fix := u.Moved[0], plan.ReplaceHost
		if c.Path == "privateInterface" {
			fix = "undo that edit. To give the controller another address, set privateAddress"
		}
		return fmt.Errorf("%s can't change from %s to %s on a running host: %s", c.Path, c.Before, c.After, fix)
	}
	if u.Controller != nil && u.Config.CPLB() {
		if err := u.Config.CheckVRRP(u.Controller.Config); err != nil {
			return err
		}
	}
	if len(u.Service.Args) == 0 {
		return checkFields(u.Fields)
	}
	running, wanted := k0s.Status{Args: u.Service.Args}, k0s.Status{Args: u.Install.Args()}
	switch {
	case running.KubeletRootDir() != wanted.KubeletRootDir():
		return errors.New("kubeletRootDir can't change on a running host: " + plan.ReplaceHost)
	case u.RunsWorker() && u.RunningNodeName() != u.NodeName(): // also for a new role, whose last step looks for the Node
		return fmt.Errorf("its Node can't be renamed from %s to %s: %s", u.RunningNodeName(), u.NodeName(), plan.ReplaceHost)
	case u.RunsWorker() && u.Entry.RunsKubelet() && providerID(running.Args) != providerID(wanted.Args):
		return errors.New("the provider ID of a Node can't change: " + plan.ReplaceHost)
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
// --version. With that flag, a component only checks its arguments.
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
