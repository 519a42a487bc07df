package operation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
)

// DefaultKubeconfig is the file that ha-init writes.
const DefaultKubeconfig = "kubeconfig"

// Admins returns the copies of the cluster's admin certificate in the user's kubeconfigs.
func (op *Operation) Admins() []kube.Admin { return op.admins(op.ControlPlane.CA()) }

func (op *Operation) admins(ca string) []kube.Admin {
	o := op.Options
	files := slices.Concat(o.Kubeconfigs, []string{DefaultKubeconfig},
		clientcmd.NewDefaultClientConfigLoadingRules().GetLoadingPrecedence())
	return kube.FindAdmins(append(files, o.Kubeconfig), ca)
}

// ExpiringAdmins returns those of Admins that expire soon, or have expired.
func (op *Operation) ExpiringAdmins() []kube.Admin {
	lasts := func(a kube.Admin) bool { return time.Until(a.Expires) >= health.RenewBefore }
	return slices.DeleteFunc(op.Admins(), lasts)
}

// RenewKubeconfigs copies the seed's admin certificate into the user's kubeconfigs, if it's valid for longer.
func RenewKubeconfigs(title string, cp *controlplane.ControlPlane, admins []kube.Admin) step.Step {
	return step.Step{
		ID:     "renew-kubeconfig",
		Title:  title,
		Skip:   step.SkipIfNone(func() []kube.Admin { return admins }, "none expires soon"),
		Detail: func(context.Context) ([]string, error) { return DescribeRenewals(admins), nil },
		Run: func(ctx context.Context) error {
			kubeconfig, err := cp.Seed.K0s.AdminKubeconfig(ctx)
			if err != nil {
				return cp.Seed.At(err)
			}
			for _, a := range admins {
				renewed, err := a.Renew(kubeconfig, cp.CA())
				switch {
				case err != nil:
					return fmt.Errorf("%s: %w", a.File, err)
				case renewed:
					cp.Report.Host(a.File).Done("renewed the certificate of " + a.User)
				default:
					cp.Report.Host(a.File).Done("already has the latest certificate")
				}
			}
			return nil
		},
	}
}

// DescribeRenewals returns a line for each certificate that RenewKubeconfigs replaces.
func DescribeRenewals(admins []kube.Admin) []string {
	lines := make([]string, len(admins))
	for i, a := range admins {
		lines[i] = fmt.Sprintf("%s: replace the client certificate of %s", a.File, a.User)
	}
	return lines
}

// checkKubeconfig returns an error if the kubeconfig belongs to a different cluster than the hosts. In different
// networks, hosts can have the same addresses.
func (op *Operation) checkKubeconfig(ctx context.Context) error {
	if err := op.Options.CheckRecordedFile(op.ControlPlane); err != nil {
		return err
	}
	if op.Options.userAPI == nil || !op.ControlPlane.Existed() {
		return nil
	}
	fingerprint, err := op.Options.userAPI.CA(ctx)
	if err != nil {
		return cli.RetryIfDown(err)
	}
	if !op.ControlPlane.HasCA(fingerprint) {
		return cli.Refuse("%s and the kubeconfig belong to different clusters: choose the right one with "+
			"--kubeconfig or --context, and check that this machine is in the right network",
			op.ControlPlane.Seed.Conn.Name())
	}
	return nil
}

// CheckExpiry returns an error if the client certificate in the user's kubeconfig has expired. The API server would
// only say "Unauthorized".
func (o *Options) CheckExpiry() error {
	config, err := o.KubeFlags.RESTConfig()
	if err != nil || rest.LoadTLSFiles(config) != nil {
		return err
	}
	left, invalid := kube.ValidFor(config.CertData, time.Now())
	if invalid != nil || left >= 0 {
		return nil //nolint:nilerr // the user may log in without a certificate
	}
	const problem = "the client certificate in your kubeconfig "
	expires, isAdmin := kube.AdminExpiry(config.CertData, config.KeyData, config.CAData)
	if !isAdmin {
		return errors.New(problem + health.Expiry(left) + ": get a new one, or use -f FILE")
	}
	renew := o.Selection().Command("ha-update", "--restart")
	return &ExpiredAdminError{
		Admin: kube.Admin{File: cmp.Or(o.Kubeconfig, "your kubeconfig"), User: "k0s's admin", Expires: expires},
		text:  problem + health.Expiry(left) + ": to renew it, run `" + shell.Join(renew) + "`",
	}
}

// ExpiredAdminError means that the user's kubeconfig has an expired copy of k0s's admin certificate.
type ExpiredAdminError struct {
	Admin kube.Admin
	text  string
}

func (e *ExpiredAdminError) Error() string { return e.text }
