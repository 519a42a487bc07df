package options

import (
	"errors"
	"net/netip"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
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

// discovered verifies the hosts as if Discover had found this text. It returns the cluster file, and why the command
// can't connect to some of its hosts.
func discovered(t *testing.T, w certifiedWorld, text string) (*config.File, []error) {
	t.Helper()
	o := parse(t)
	ca, _ := kube.Fingerprint([]byte(w.ca.PEM))
	connect, err := o.useVerified(t.Context(), []byte(text), ca, w.Connect)
	if err != nil {
		t.Fatal(err)
	}
	var errs []error
	try := func(to config.Connection) {
		_, err := connect(t.Context(), to)
		errs = append(errs, err)
	}
	for _, h := range o.Cluster.Cluster.Hosts {
		try(h.Conn)
	}
	for _, h := range o.Cluster.LoadBalancer.Hosts {
		try(h.Conn)
	}
	return o.Cluster, machine.Problems(errors.Join(errs...))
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
		_, problems := discovered(t, w, strings.Replace(oneController, "{address: 10.10.0.2", "{address: "+address, 1))
		machinetest.ExpectProblems(t, problems, want)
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
			_, problems := discovered(t, w, oneController)
			machinetest.ExpectProblems(t, problems, "can't prove that it's a controller")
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
		file, problems := discovered(t, w, oneController+more)
		if lb := file.LoadBalancer; lb.CPLB || lb.Address != "10.10.4.10" {
			t.Errorf("got %+v, %v", lb, problems)
		}
		for _, h := range file.Cluster.Hosts {
			if h.DataDir != "/data" || h.Role != config.RoleControllerWorker || !h.NoTaints {
				t.Errorf("got %+v", h)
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
		file, problems := discovered(t, w, oneController+oneBalancer)
		if own := len(problems) == 0; own != c.own {
			t.Errorf("%s: got %v", name, problems)
		}
		if want := haproxy.BlockIn([]byte(c.cfg)); c.own && string(file.LoadBalancer.Check) != string(want.Spec.Check) {
			t.Errorf("%s: got the check %s", name, file.LoadBalancer.Check)
		}
	}
}

func TestLoadBalancerCannotChooseAnotherOnesFile(t *testing.T) {
	const first, second, custom = "10.10.4.10", "10.10.20.2", "/etc/haproxy/conf.d/k0s.cfg"
	for secondPath, want := range map[string]string{custom: custom, "/etc/shadow": config.DefaultConfigPath} {
		w := newWorld(t, machinetest.NewAuthority(t), "10.10.0.2")
		for address, path := range map[string]string{first: custom, second: secondPath} {
			w.Hosts[address].Files = map[string]string{path: block(haproxy.Spec{Check: haproxy.CheckTLS}, "10.10.0.2")}
			w.Hosts[address].Answer = func(command string) (string, error) {
				if strings.Contains(command, "BEGIN kubectl-ha") {
					return path + "\n", nil
				}
				return "", nil
			}
		}
		file, problems := discovered(t, w, oneController+strings.Replace(oneBalancer, "}]}", "}, {ssh: {address: "+second+"}}]}", 1))
		if lb := file.LoadBalancer; lb.ConfigPath != want || len(problems) > 0 {
			t.Errorf("with %s: got %s, %v", secondPath, lb.ConfigPath, problems)
		}
	}
}
