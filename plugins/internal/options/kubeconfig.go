package options

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
)

// DefaultKubeconfig is the file that ha init, ha apply and ha kubeconfig write.
const DefaultKubeconfig = "kubeconfig"

// Admins returns the copies of the admin certificate in the user's kubeconfigs, for the cluster with this CA.
func (o *Options) Admins(ca string) []kube.Admin { return kube.FindAdmins(o.AllKubeconfigs(), ca) }

// AllKubeconfigs returns the paths at which the user may have a kubeconfig.
func (o *Options) AllKubeconfigs() []string {
	return slices.Concat(o.Kubeconfigs, []string{DefaultKubeconfig},
		clientcmd.NewDefaultClientConfigLoadingRules().GetLoadingPrecedence(), []string{o.Kubeconfig})
}

// CheckKubeconfig returns an error if the kubeconfig belongs to a different cluster than the hosts. In different
// networks, hosts can have the same addresses.
func (o *Options) CheckKubeconfig(ctx context.Context, s *health.Snapshot) error {
	id := s.Identity()
	if err := o.CheckRecordedFile(id); err != nil || o.userAPI == nil || !id.Exists() {
		return err
	}
	fingerprint, err := o.userAPI.CA(ctx)
	if err != nil {
		return cli.RetryIfDown(err)
	}
	if !id.HasCA(fingerprint) {
		return cli.Refuse("%s and the kubeconfig belong to different clusters: choose the right one with "+
			"--kubeconfig or --context, and check that this machine is in the right network", plan.Seed(s, plan.Host{}).ID)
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
	renew := o.Selection().Command("restart")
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
