package operation

import (
	"net/netip"
	"strings"
	"testing"

	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane/controlplanetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
)

// block returns an HAProxy configuration with one server.
func block(spec haproxy.Spec, server string) string {
	spec.Name = "edge"
	slots := haproxy.NewSlots([]haproxy.BackendServer{{Name: "cp", Address: netip.MustParseAddr(server)}}, 0)
	return string(haproxy.Render(spec.WithDefaults(), slots))
}

// certifiedWorld is a world whose controllers have real certificates.
type certifiedWorld struct {
	*machinetest.World
	ca *machinetest.Authority
}

const adminConf = "/var/lib/k0s/pki/admin.conf"

func newWorld(t *testing.T, ca *machinetest.Authority, controllers ...string) certifiedWorld {
	t.Helper()
	w := machinetest.New(t, machinetest.ClusterFile)
	w.ControlPlane(controllers...)
	for _, address := range controllers {
		w.Hosts[address].Files["/var/lib/k0s/pki/ca.crt"] = ca.PEM
		w.Hosts[address].Files[adminConf] = ca.Kubeconfig("system:masters", ca.PEM)
	}
	return certifiedWorld{w, ca}
}

// discovered inspects the hosts as if Discover had found this text. The targets are new controllers.
func discovered(t *testing.T, w certifiedWorld, text string, targets ...string) *Operation {
	t.Helper()
	o := NewOptions(genericiooptions.NewTestIOStreamsDiscard())
	o.found = []byte(text)
	o.discovery.CA, _ = kube.Fingerprint([]byte(w.ca.PEM))
	err := o.Complete()
	if err == nil {
		_, _, err = o.AddHosts("", targets...)
	}
	if err != nil {
		t.Fatal(err)
	}
	op := New(&o, "kubectl test", w.Settings, controlplanetest.Connectors(w.World, etcdtest.New(), nil))
	op.Inspect(t.Context())
	if err := op.Settle(t.Context()); err != nil {
		t.Fatal(err)
	}
	return op
}

const oneController = `apiVersion: k0sctl.k0sproject.io/v1beta1
kind: Cluster
spec:
  hosts:
    - {role: controller, ssh: {address: 10.10.0.2}, privateAddress: 10.10.0.2}
`

const oneBalancer = `---
apiVersion: kubectl-ha.io/v1alpha1
kind: LoadBalancer
spec: {address: 192.0.2.66, hosts: [{ssh: {address: 10.10.4.10}, privateAddress: 192.0.2.67}]}
`

func TestConfigMapCannotLeadToAnotherHost(t *testing.T) {
	for address, want := range map[string]string{
		"10.10.1.2":  "this host is cp2, not the controller with the address 10.10.0.2",
		"10.10.2.2":  "different clusters",
		"10.10.20.2": "isn't a controller",
	} {
		w := newWorld(t, machinetest.NewAuthority(t), "10.10.0.2", "10.10.1.2", "10.10.2.2")
		w.Hosts["10.10.2.2"].Files["/var/lib/k0s/pki/ca.crt"] = machinetest.OtherCA
		op := discovered(t, w, strings.Replace(oneController, "{address: 10.10.0.2", "{address: "+address, 1))
		machinetest.ExpectProblems(t, op.Problems(), want)
		if len(op.ControlPlane.Inspected()) > 0 {
			t.Errorf("%s counts as a controller", address)
		}
	}
}

func TestHostCannotPoseAsController(t *testing.T) {
	ca, own := machinetest.NewAuthority(t), machinetest.NewAuthority(t)
	for name, kubeconfig := range map[string]string{
		"no credentials":        "",
		"kubelet's credentials": ca.Kubeconfig("system:nodes", ca.PEM),
		"its own CA":            own.Kubeconfig("system:masters", own.PEM),
		"its own signature":     own.Kubeconfig("system:masters", ca.PEM+own.PEM),
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, ca, "10.10.0.2")
			w.Hosts["10.10.0.2"].Files[adminConf] = kubeconfig
			op := discovered(t, w, oneController)
			machinetest.ExpectProblems(t, op.Problems(), "can't prove that it's a controller")
		})
	}
}

func TestSettingsComeFromTheControllers(t *testing.T) {
	w := newWorld(t, machinetest.NewAuthority(t), "10.10.0.2")
	h := w.Hosts["10.10.0.2"]
	h.State.K0sArgs = strings.Fields("k0s controller --data-dir=/data --enable-worker=true --no-taints=true")
	h.Files["/data/pki/ca.crt"], h.Files["/data/pki/admin.conf"] = w.ca.PEM, h.Files[adminConf]
	const cplb = "  k0s: {config: {spec: {network: {controlPlaneLoadBalancing: " +
		"{enabled: true, keepalived: {vrrpInstances: [{virtualIPs: [192.0.2.66]}]}}}}}}\n"
	for _, more := range []string{cplb, oneBalancer} {
		op := discovered(t, w, oneController+more, "10.10.1.2")
		if lb := op.LoadBalancer.Config; lb.CPLB || lb.Address != "10.10.4.10" || len(op.ControlPlane.Controllers()) != 2 {
			t.Errorf("got %+v, %v", lb, op.Problems())
		}
		for _, m := range op.ControlPlane.Controllers() {
			if m.K0s.DataDir != "/data" || m.Entry.Role != config.RoleControllerWorker || !m.Entry.NoTaints {
				t.Errorf("%s: got %+v", m.Name(), m.Entry)
			}
			object, _ := op.ControlPlane.WithAddresses(op.ControlPlane.Seed.Config, m)
			if sans := strings.Join(object.SANs(), " "); strings.Contains(sans, "192.0.2.") {
				t.Errorf("%s: got the SANs %s", m.Name(), sans)
			}
		}
	}
}

func TestLoadBalancerFromTheConfigMapIsVerified(t *testing.T) {
	ca := machinetest.NewAuthority(t)
	tls := haproxy.Spec{Check: haproxy.CheckTLS}
	readyz := haproxy.Spec{
		Check: haproxy.CheckReadyz, CAFile: haproxy.DefaultCAFile, ClientFile: haproxy.DefaultClientFile,
	}
	for name, c := range map[string]struct {
		cfg, ca string
		own     bool
	}{
		"same CA":       {block(readyz, "10.10.0.2"), ca.PEM, true},
		"same servers":  {block(tls, "10.10.0.2"), "", true},
		"other CA":      {block(readyz, "10.10.0.2"), machinetest.OtherCA, false},
		"other servers": {block(tls, "10.20.0.2"), "", false},
		"no block":      {"", ca.PEM, false},
	} {
		w := newWorld(t, ca, "10.10.0.2")
		w.Hosts["10.10.4.10"].Files = map[string]string{config.DefaultConfigPath: c.cfg, haproxy.DefaultCAFile: c.ca}
		op := discovered(t, w, oneController+oneBalancer)
		if own := len(op.LoadBalancer.Hosts) == 1; own != c.own {
			t.Errorf("%s: got %v", name, op.Problems())
		}
		if !c.own {
			continue
		}
		configure := loadbalancer.Configure("", "", op.LoadBalancer, op.ControlPlane.AllServers, nil)
		lines, err := configure.Detail(t.Context())
		if err != nil || strings.Contains(strings.Join(lines, "\n"), "stats enable") {
			t.Errorf("%s: HAProxy doesn't keep its settings: %v, %q", name, err, lines)
		}
	}
}
