package execute

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// checkHostsCanBeReset returns an error for each host with an unknown Kubernetes, and one if the last backup would be
// deleted.
func checkHostsCanBeReset(hosts []*machine.Machine) []error {
	directory, err := os.Getwd()
	hostname, _ := os.Hostname() // without one, this machine is none of the hosts
	problems := machine.Problems(errors.Join(err, checkDirectory(directory, hostname, hosts)))
	for _, m := range hosts {
		problems = append(problems, machine.Problems(m.At(m.CheckInstallation()))...)
	}
	return problems
}

// checkDirectory returns an error if the run would delete the directory for the backup, because this machine is one of
// the hosts.
func checkDirectory(directory, hostname string, hosts []*machine.Machine) error {
	for _, m := range hosts {
		for _, deleted := range []string{m.Entry.DataDirOrDefault(), path.Dir(k0s.BackupDir)} {
			if m.Facts.Hostname == hostname && strings.HasPrefix(resolved(directory)+"/", resolved(deleted)+"/") {
				return fmt.Errorf("this command deletes %s, and so it would delete its last backup: run it in another "+
					"directory", deleted)
			}
		}
	}
	return nil
}

// resolved returns a path on this machine without links. A path that doesn't exist stays the same.
func resolved(file string) string {
	target, _ := filepath.EvalSymlinks(file)
	return cmp.Or(target, file)
}

// warnOfRemains names the Nodes, load balancers and volumes that a reset leaves alone.
func (e *Executor) warnOfRemains(ctx context.Context) {
	cp := e.cp
	listed := slices.Concat(controlplane.Machines(cp.Controllers()), controlplane.Machines(cp.Unreachable()), e.cp.All.Workers)
	if nodes := unlistedNodes(e.cp.State.Objects.Nodes, listed); len(nodes) > 0 {
		cp.Report.Warn(fmt.Sprintf("k0s stays on the Nodes that aren't in the cluster file (%s): add them to it first, or "+
			"clean each with: %s", strings.Join(nodes, ", "), machine.CleanCommand(nil)))
	}
	if balancers := unlistedBalancers(readConfigMap(ctx, cp), e.lb.Config); len(balancers) > 0 {
		cp.Report.Warn(fmt.Sprintf("the cluster stays in HAProxy on hosts that aren't in the cluster file (%s): add them "+
			"to it first", strings.Join(balancers, ", ")))
	}
	WarnOfVolumes(ctx, cp, machine.KubeletNames(e.cp.Hosts())...)
}

// readConfigMap returns the cluster file in the ConfigMap kubectl-ha. It's nil if the API is down, or has no valid one.
func readConfigMap(ctx context.Context, cp *controlplane.Scope) *config.File {
	ctx, cancel := cp.WithRequestTimeout(ctx)
	defer cancel()
	saved, _ := cp.SavedFile(ctx) // the other checks don't need the API
	return saved
}

// unlistedBalancers returns the addresses of the saved HAProxy hosts that aren't in the cluster file.
func unlistedBalancers(saved *config.File, lb *config.LoadBalancer) []string {
	if saved == nil || saved.LoadBalancer == nil {
		return nil
	}
	var addresses []string
	for _, h := range saved.LoadBalancer.Hosts {
		if !lb.HasHost(h.Address()) {
			addresses = append(addresses, h.Address())
		}
	}
	return addresses
}

// checkClusterName returns an error if the running cluster has another name than the one that the user has to type.
func checkClusterName(saved *config.File, cp *controlplane.Scope) []error {
	own, _ := cp.File.Portable(nil, "")
	if saved == nil || saved.Cluster.Name == own.Name {
		return nil
	}
	return []error{cp.Seed.At(fmt.Errorf("it belongs to the cluster %q, not to %q: correct the hosts or metadata.name "+
		"in the cluster file", saved.Cluster.Name, own.Name))}
}

// unlistedNodes returns the names of the Nodes that belong to none of the hosts.
func unlistedNodes(nodes []kube.Node, hosts []*machine.Machine) []string {
	var names []string
	for _, n := range nodes {
		owns := func(m *machine.Machine) bool {
			return machine.IsNodeOf(n, m.Entry) || m.Inspected && m.Node([]kube.Node{n}) != nil
		}
		if !slices.ContainsFunc(hosts, owns) {
			names = append(names, n.Name)
		}
	}
	return names
}
