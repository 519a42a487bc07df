package execute

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/options"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/preflight"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/update"
)

// WriteKubeconfig only writes Inputs.Kubeconfig. It needs no lock.
func (e *Executor) WriteKubeconfig(ctx context.Context) error {
	cp, k := e.cp, kubeconfigFile(e.Kubeconfig)
	problems := slices.Concat(preflight.Controllers(cp), k.check(cp))
	if cp.Seed == nil || !cp.Seed.Running() {
		problems = health.NoQuorum(cp.State)
	}
	if err := cli.Preflight(problems); err != nil {
		return err
	}
	return errors.Join(e.rekeyKubeconfigs().Run(ctx), writeKubeconfig(cp, k).Run(ctx),
		renewKubeconfigs(cp, e.expiringAdmins()).Run(ctx))
}

type kubeconfigFile options.KubeconfigFile

// read reads the existing file. If it doesn't exist, read returns an empty configuration.
func (k kubeconfigFile) read() (*clientcmdapi.Config, error) {
	content, err := clientcmd.LoadFromFile(k.Path)
	if errors.Is(err, fs.ErrNotExist) {
		return clientcmdapi.NewConfig(), nil
	}
	if err != nil {
		return nil, fmt.Errorf("reading %s: %w", k.Path, err)
	}
	return content, nil
}

// check returns an error if the file can't be written, or if that would overwrite another cluster's settings.
func (k kubeconfigFile) check(cp *controlplane.Scope) []error {
	if k.Path == "" {
		return nil
	}
	present, err := k.read()
	if err != nil {
		return []error{err}
	}
	existing := present.Clusters[k.Context]
	renamed := slices.ContainsFunc(slices.Collect(maps.Values(present.Clusters)), func(c *clientcmdapi.Cluster) bool {
		return isAPIServer(c.Server, cp.File.LoadBalancer) && hasCA(c, cp.State.Identity())
	})
	switch {
	case existing == nil && len(present.Clusters) > 0 && !k.Merge && !renamed:
		return []error{fmt.Errorf("%s belongs to another cluster: choose another file with --write-kubeconfig, or use "+
			"--merge-kubeconfig", k.Path)}
	case existing != nil && !isAPIServer(existing.Server, cp.File.LoadBalancer) && !hasCA(existing, cp.State.Identity()):
		return []error{fmt.Errorf("%s: its cluster %q has the server %s, not %s: rename one of them, or move the "+
			"file away", k.Path, k.Context, existing.Server, cp.File.LoadBalancer.APIServer())}
	}
	if info, err := os.Stat(filepath.Dir(k.Path)); !k.Merge && (err != nil || !info.IsDir()) {
		return []error{fmt.Errorf("%s: no such directory: choose another file with --write-kubeconfig", filepath.Dir(k.Path))}
	}
	return nil
}

// isAPIServer reports whether the server in a kubeconfig is the load balancer, or one of its hosts, whose address may
// have been used before there was a virtual one.
func isAPIServer(server string, lb *config.LoadBalancer) bool {
	host, port := kube.ServerHost(server)
	return (config.SameAddress(host, lb.Address) || lb.HasHost(host)) && port == strconv.Itoa(lb.Ports.KubeAPI)
}

// hasCA reports whether a kubeconfig is for this cluster. Its server may be a controller,
// from before there was a load balancer.
func hasCA(cluster *clientcmdapi.Cluster, id health.Identity) bool {
	found, err := kube.Fingerprint(cluster.CertificateAuthorityData)
	return err == nil && id.HasCA(found)
}

// writeKubeconfig adds the cluster to the file, which only its owner can read. It only changes the current context if
// there was none.
func writeKubeconfig(cp *controlplane.Scope, k kubeconfigFile) step.Step {
	named := func(text []byte, err error) (*clientcmdapi.Config, error) {
		if err != nil {
			return nil, err
		}
		return kube.Named(text, k.Context, cp.File.LoadBalancer.APIServer())
	}
	return step.Step{
		Skip: func(ctx context.Context) (string, error) {
			switch {
			case k.Path == "":
				return "disabled", nil
			case !cp.Seed.Running():
				return "", nil
			}
			present, err := k.read()
			if err != nil {
				return "", err
			}
			cluster, err := named(cp.Seed.K0s.AdminKubeconfig(ctx)) // it has the same CA, and is faster to get
			if err != nil || !kube.SameCluster(present, cluster, k.Context) {
				return "", err
			}
			if !kube.RecordedFile(present.Contexts[k.Context]).Equal(k.ClusterFile) {
				return "", nil
			}
			return "already in " + k.Path, nil
		},
		Detail: func(context.Context) ([]string, error) {
			line := fmt.Sprintf("%s: context %s, %s", k.Path, k.Context, cp.File.LoadBalancer.APIServer())
			if len(k.ClusterFile.Paths) > 0 {
				line += ", cluster file " + health.List(k.ClusterFile.Paths)
			}
			return []string{line}, nil
		},
		Run: func(ctx context.Context) error {
			cluster, err := named(cp.Seed.K0s.ExternalKubeconfig(ctx))
			if err != nil {
				return err
			}
			return k.add(cluster)
		},
	}
}

// add adds the cluster to the file, and records the cluster file. If the context already leads to the cluster, the
// context keeps its user and namespace.
func (k kubeconfigFile) add(cluster *clientcmdapi.Config) error {
	content, err := k.read()
	if err != nil {
		return err
	}
	if !kube.SameCluster(content, cluster, k.Context) {
		content.Clusters[k.Context] = cluster.Clusters[k.Context]
		content.Contexts[k.Context] = cluster.Contexts[k.Context]
		user := cluster.Contexts[k.Context].AuthInfo
		content.AuthInfos[user] = cluster.AuthInfos[user]
	}
	if err := k.ClusterFile.RecordIn(content.Contexts[k.Context]); err != nil {
		return err
	}
	if content.CurrentContext == "" {
		content.CurrentContext = k.Context
	}
	return kube.WriteKubeconfig(k.Path, content)
}

// expiringAdmins returns the copies of the admin certificate in the user's kubeconfigs that expire soon, or have expired.
func (e *Executor) expiringAdmins() []kube.Admin {
	lasts := func(a kube.Admin) bool { return time.Until(a.Expires) >= health.RenewBefore }
	return slices.DeleteFunc(e.options.Admins(e.cp.State.PresentCA()), lasts)
}

// renewKubeconfigs copies the seed's admin certificate into the user's kubeconfigs, if it's valid for longer.
func renewKubeconfigs(cp *controlplane.Scope, admins []kube.Admin) step.Step {
	return step.Step{
		Skip:   step.SkipIfNone(func() []kube.Admin { return admins }, "none expires soon"),
		Detail: func(context.Context) ([]string, error) { return update.DescribeRenewals(admins), nil },
		Run: func(ctx context.Context) error {
			kubeconfig, err := cp.Seed.K0s.AdminKubeconfig(ctx)
			if err != nil {
				return cp.Seed.At(err)
			}
			for _, a := range admins {
				renewed, err := a.Renew(kubeconfig, cp.State.PresentCA())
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

// rekeyKubeconfigs gives the user's kubeconfigs the seed's CA and admin certificate, if they have others of this cluster. A
// restored copy has the same CAs, so their server has to be in the cluster file.
func (e *Executor) rekeyKubeconfigs() step.Step {
	cp := e.cp
	isOurs := func(ca, server string) bool {
		host, _ := kube.ServerHost(server)
		isEntry := func(m *controlplane.Controller) bool { return config.SameAddress(m.Entry.Address(), host) }
		return cp.State.Identity().HasCA(ca) && !cp.State.SignsWith(ca) &&
			(isAPIServer(server, cp.File.LoadBalancer) || slices.ContainsFunc(cp.All.Listed, isEntry))
	}
	find := func(ctx context.Context) (map[string]kube.Rekeyed, error) {
		if !cp.State.HasRotated() {
			return nil, nil
		}
		kubeconfig, err := cp.Seed.K0s.AdminKubeconfig(ctx)
		if err != nil {
			return nil, cp.Seed.At(err)
		}
		return kube.RekeyedKubeconfigs(e.options.AllKubeconfigs(), kubeconfig, isOurs)
	}
	return step.Step{
		Skip: func(ctx context.Context) (string, error) {
			if changed, err := find(ctx); err != nil || len(changed) > 0 {
				return "", err
			}
			return "none has other keys", nil
		},
		Run: func(ctx context.Context) error {
			changed, err := find(ctx)
			for _, file := range slices.Sorted(maps.Keys(changed)) {
				if err := kube.WriteKubeconfig(file, changed[file].Config); err != nil { // the cluster doesn't depend on it
					cp.Report.Warn(fmt.Sprintf("writing %s: %v: get a new one with `kubectl ha kubeconfig -f FILE`", file, err))
					continue
				}
				cp.Report.Host(file).Done("has the present CA")
				for _, user := range changed[file].OutdatedUsers {
					cp.Report.Warn(fmt.Sprintf("the user %s in %s still has a certificate from the previous CA: create a new "+
						"one with `k0s kubeconfig create` on a controller", user, file))
				}
			}
			return err
		},
	}
}
