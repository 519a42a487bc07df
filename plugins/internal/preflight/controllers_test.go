package preflight

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane/controlplanetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe/observetest"
)

func checkK0s(cp *controlplane.Scope) []error { return append(Installations(cp), Controllers(cp)...) }

func TestInstallations(t *testing.T) {
	const seed, other = "10.10.0.2", "10.10.1.2"
	status := func(text string) func(string) (string, error) {
		return func(command string) (string, error) {
			if strings.HasSuffix(command, " status -o json") {
				return text, nil
			}
			return "", nil
		}
	}
	for name, c := range map[string]struct {
		change func(w *machinetest.World)
		want   []string
	}{
		"new hosts":   {func(*machinetest.World) {}, nil},
		"one member":  {func(w *machinetest.World) { w.ControlPlane(seed) }, nil},
		"all members": {func(w *machinetest.World) { w.ControlPlane(seed, other, "10.10.2.2") }, nil},
		"--single": {
			func(w *machinetest.World) {
				w.ControlPlane(seed)
				w.Hosts[seed].Answer = status(`{"Role":"controller","SingleNode":true}`)
			},
			[]string{"k0s runs with --single"},
		},
		"worker with the role controller": {
			func(w *machinetest.World) {
				w.Hosts[other].State.Services[k0s.WorkerService] = "active"
			},
			[]string{"root@10.10.1.2:22: k0s runs as a worker, not as a controller"},
		},
		"k0s status reports a worker": {
			func(w *machinetest.World) { w.ControlPlane(seed); w.Hosts[seed].Answer = status(`{"Role":"worker"}`) },
			[]string{"k0s runs as worker, not as a controller"},
		},
		"leftover data": {
			func(w *machinetest.World) { w.Hosts[other].Files["/var/lib/k0s/etcd/member/snap/db"] = "" },
			[]string{"root@10.10.1.2:22: found data of a previous etcd member in /var/lib/k0s"},
		},
		"different data directory": {
			func(w *machinetest.World) {
				w.ControlPlane(seed)
				delete(w.Hosts[seed].Files, "/var/lib/k0s/pki/ca.crt")
				delete(w.Hosts[seed].Files, "/var/lib/k0s/etcd/member/snap/db")
				w.Hosts[seed].Answer = status(`{"Role":"controller","K0sVars":{"DataDir":"/data/k0s"}}`)
			},
			[]string{"root@10.10.0.2:22: k0s is running, but its data isn't in /var/lib/k0s: change dataDir to /data/k0s"},
		},
		"different configuration file": {
			func(w *machinetest.World) {
				w.ControlPlane(seed)
				w.Hosts[seed].Answer = status(`{"Role":"controller","K0sVars":{"StartupConfigPath":"/root/k0s.yaml"}}`)
			},
			[]string{"root@10.10.0.2:22: k0s uses the configuration file /root/k0s.yaml"},
		},
		"konnectivity on only one of them": {
			func(w *machinetest.World) {
				w.File.Cluster.Controllers()[1].InstallFlags = []string{"--disable-components=konnectivity-server"}
			},
			[]string{"root@10.10.1.2:22: konnectivity-server is enabled here or on root@10.10.0.2:22"},
		},
		"externalAddress is the controller's own": {
			func(w *machinetest.World) {
				w.ControlPlane(seed)
				w.Hosts[seed].Files[k0s.ConfigPath] = "spec: {api: {externalAddress: " + seed + "}}"
			}, nil,
		},
		"kine, different load balancer": {
			func(w *machinetest.World) {
				w.ControlPlane(seed)
				w.Hosts[seed].Files[k0s.ConfigPath] = "spec: {api: {externalAddress: 10.10.4.99}, storage: {type: kine}}"
			},
			[]string{"the storage type is kine", "externalAddress is 10.10.4.99"},
		},
		"different ports": {
			func(w *machinetest.World) {
				w.ControlPlane(seed)
				w.Hosts[seed].Files[k0s.ConfigPath] = "spec: {api: {port: 7443, k0sApiPort: 9444}, konnectivity: {agentPort: 8133}}"
			},
			[]string{
				"spec.api.port is 7443, but 6443 in the cluster file",
				"spec.konnectivity.agentPort is 8133",
				"spec.api.k0sApiPort is 9444",
			},
		},
		"different port without k0s.yaml": {
			func(w *machinetest.World) {
				w.ControlPlane(seed)
				delete(w.Hosts[seed].Files, k0s.ConfigPath)
				w.File.LoadBalancer.Ports.KubeAPI = 7443
			},
			[]string{"spec.api.port is 6443, but 7443 in the cluster file"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := machinetest.New(t, machinetest.ClusterFile)
			c.change(w)
			cp := observetest.New(t, w, nil, nil).Scope()
			machinetest.ExpectProblems(t, cp.Problems())
			machinetest.ExpectProblems(t, checkK0s(cp), c.want...)
		})
	}
}

func TestHostnameNotationDoesNotMatter(t *testing.T) {
	w := machinetest.New(t, strings.Replace(machinetest.ClusterFile, "  k0s:\n", "  k0s:\n    config: {spec: {api: {externalAddress: LB.Example.}}}\n", 1))
	w.ControlPlane("10.10.0.2")
	w.Hosts["10.10.0.2"].Files[k0s.ConfigPath] = "spec: {api: {externalAddress: lb.example, sans: [lb.example]}}"
	machinetest.ExpectProblems(t, checkK0s(observetest.New(t, w, nil, nil).Scope()))
	if said := w.Output.String(); strings.Contains(said, "warning") {
		t.Errorf("got output: %s", said)
	}
}

func TestControllersOfAnotherCluster(t *testing.T) {
	const first, second, third = "10.10.0.2", "10.10.1.2", "10.10.2.2"
	onlyFirstWith := func(config string) func(*machinetest.World) {
		return func(w *machinetest.World) {
			delete(w.Hosts, second)
			delete(w.Hosts, third)
			w.Hosts[first].Files[k0s.ConfigPath] = config
		}
	}
	for name, c := range map[string]struct {
		change func(*machinetest.World)
		want   string
	}{
		"one cluster":                  {func(*machinetest.World) {}, ""},
		"the only survivor":            {onlyFirstWith("spec: {api: {externalAddress: 10.10.4.10}}"), ""},
		"a survivor with another name": {onlyFirstWith("spec: {api: {externalAddress: 10.99.4.10}}"), "may belong to another cluster"},
		"a single controller":          {onlyFirstWith("spec: {}"), "may belong to another cluster"},
		"another CA": {
			func(w *machinetest.World) { w.Hosts[first].Files["/var/lib/k0s/pki/ca.crt"] = machinetest.OtherCA },
			"root@10.10.0.2:22: it belongs to a different cluster than",
		},
	} {
		w := machinetest.New(t, machinetest.ClusterFile)
		w.ControlPlane(first, second, third)
		c.change(w)
		hosts := observe.New(observetest.Options(w), w.Settings, controlplanetest.Connectors(w, nil, nil))
		err := hosts.Reconnect(t.Context(), t.Context())
		if err == nil {
			err = errors.Join(Controllers(hosts.Scope())...)
		}
		if (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestRunningClusterNeedsTheSameLoadBalancing(t *testing.T) {
	w := controlplanetest.UnicastWorld(t, map[string]string{"10.10.0.2": "10.10.1.2", "10.10.1.2": "10.10.0.2"})
	interrupted := w.Hosts["10.10.0.2"] // joined, but its load balancing is still off
	interrupted.Files[k0s.ConfigPath] = strings.Replace(interrupted.Files[k0s.ConfigPath], "enabled: true", "enabled: false", 1)
	cp := observetest.New(t, w, etcdtest.New(), nil).Scope()
	machinetest.ExpectProblems(t, checkK0s(cp))
	cp.File.LoadBalancer.Address = "10.10.4.101"
	machinetest.ExpectProblems(t, checkK0s(cp), "doesn't have the address 10.10.4.101", "doesn't have the address 10.10.4.101")
	if said := w.Said(); said != "" {
		t.Errorf("there's no reason for a warning: %s", said)
	}
}
