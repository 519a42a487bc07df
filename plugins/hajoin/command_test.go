package hajoin

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe/observetest"
	"github.com/kubectl-ha/kubectl-ha/test/golden"
)

// clusterFile has three controllers, a worker and a load balancer.
const clusterFile = `apiVersion: k0sctl.k0sproject.io/v1beta1
kind: Cluster
metadata: {name: prod}
spec:
  hosts:
    - role: controller # the first
      ssh: {address: 10.10.0.2, user: admin, keyPath: id}
      hooks: {apply: {before: ["true"]}}
    - role: controller
      ssh: {address: 10.10.1.2, user: admin, keyPath: id}
    - role: controller
      ssh: {address: 10.10.2.2, user: admin, keyPath: id}
    - role: worker
      ssh: {address: 10.10.20.2}
  k0s:
    version: v1.36.3+k0s.2
---
apiVersion: kubectl-ha.io/v1alpha1
kind: LoadBalancer
metadata: {name: control-plane}
spec:
  hosts:
    - ssh: {address: 10.10.4.10, user: root}
`

// write writes a cluster file to a temporary directory and returns its path.
func write(t *testing.T, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "cluster.yaml")
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func complete(t *testing.T, file string, targets ...string) *Options {
	t.Helper()
	o := newOptions(genericiooptions.NewTestIOStreamsDiscard())
	o.Files, o.Targets = []string{file}, targets
	if err := o.Validate(); err != nil {
		t.Fatal(err)
	}
	if err := o.Complete(); err != nil {
		t.Fatal(err)
	}
	return o
}

func TestInvalidCommandLines(t *testing.T) {
	good := write(t, clusterFile)
	brackets := write(t, strings.Replace(clusterFile, "  hosts:\n    - role", "  hosts: [{role: controller, ssh: {address: 10.10.9.9}}]\n  host:\n    - role", 1))
	for name, c := range map[string]struct {
		args []string
		code int
		says string
	}{
		"no cluster file":    {[]string{"--kubeconfig", os.DevNull}, cli.ExitUsage, "-f FILE"},
		"missing kubeconfig": {[]string{"10.10.5.2", "--kubeconfig", good + "x"}, cli.ExitUsage, "-f FILE"},

		"invalid --ssh-port":     {[]string{"10.10.5.2", "--ssh-port", "99999"}, cli.ExitUsage, "--ssh-port=99999: want a port number"},
		"no such file":           {[]string{"-f", good + "x"}, cli.ExitError, "no such file"},
		"invalid host":           {[]string{"-f", good, "a b"}, cli.ExitUsage, `host "a b"`},
		"invalid --role":         {[]string{"-f", good, "--role", "single", "10.10.5.2"}, cli.ExitUsage, "--role=single: must be controller, controller+worker or worker"},
		"--role without hosts":   {[]string{"-f", good, "--role", "controller"}, cli.ExitUsage, "--role needs a HOST argument"},
		"controller as a worker": {[]string{"-f", good, "10.10.1.2", "--role=worker"}, cli.ExitError, "10.10.1.2 is a controller in "},
		"worker as a controller": {[]string{"-f", good, "10.10.20.2", "--role=controller"}, cli.ExitError, "10.10.20.2 is a worker in "},
		"load balancer host":     {[]string{"-f", good, "10.10.4.10"}, cli.ExitError, "is also a controller"},
		"invalid cluster file":   {[]string{"-f", brackets, "10.10.5.2"}, cli.ExitError, "unknown field"},
	} {
		t.Run(name, func(t *testing.T) {
			command := New(genericiooptions.NewTestIOStreamsDiscard())
			command.SetArgs(c.args)
			command.SetOut(&bytes.Buffer{})
			command.SetErr(&bytes.Buffer{})
			command.SetFlagErrorFunc(func(_ *cobra.Command, err error) error { return &cli.UsageError{Err: err} })
			err := command.Execute()
			if err == nil || cli.ExitCode(err) != c.code || !strings.Contains(err.Error(), c.says) {
				t.Errorf("got %d, %v; want %d, %s", cli.ExitCode(err), err, c.code, c.says)
			}
		})
	}
}

func TestComplete(t *testing.T) {
	file := write(t, clusterFile)
	o := complete(t, file)
	if len(o.growth.Wanted) != 0 || len(o.Cluster.Cluster.Hosts) != 4 {
		t.Errorf("without arguments: %+v, %d hosts", o.growth, len(o.Cluster.Cluster.Hosts))
	}

	if o = complete(t, file, "10.10.20.2"); len(o.growth.Wanted) != 1 || len(o.Cluster.Cluster.Workers()) != 1 {
		t.Errorf("with a worker: %+v", o.growth)
	}

	o = complete(t, file, "root@10.10.1.2", "10.10.5.2", "root@10.10.6.2:2222", "10.10.5.2")
	var wanted, unwritten []string
	for _, h := range o.growth.Wanted {
		wanted = append(wanted, h.Conn.String())
	}
	for _, h := range o.growth.Unwritten {
		unwritten = append(unwritten, h.Conn.String())
	}
	if got := strings.Join(wanted, " "); got != "admin@10.10.1.2:22 admin@10.10.5.2:22 root@10.10.6.2:2222" {
		t.Errorf("wanted: %s", got)
	}
	if got := strings.Join(unwritten, " "); got != "admin@10.10.5.2:22 root@10.10.6.2:2222" {
		t.Errorf("not in the file: %s", got)
	}
	if len(o.Cluster.Cluster.Hosts) != 5 || o.Cluster.Cluster.Hosts[3] != o.growth.Wanted[1] {
		t.Errorf("%d hosts", len(o.Cluster.Cluster.Hosts))
	}
	if got := strings.Join(o.Cluster.Warnings, "\n"); !strings.Contains(got, "10.10.5.2 gets no hooks, unlike the other hosts") {
		t.Errorf("warnings: %s", got)
	}
	if data, err := os.ReadFile(file); err != nil || string(data) != clusterFile {
		t.Errorf("the file has changed: %v\n%s", err, data)
	}
}

func TestSummary(t *testing.T) {
	hosts := observetest.New(t, machinetest.New(t, machinetest.ClusterFile), nil, nil)
	hosts.Options.Files, hosts.Settings.Selection.File = []string{"cluster.yaml"}, "cluster.yaml"
	p := plan.Plan{{Actions: []plan.Action{plan.JoinControllers{On: plan.On{Hosts: []plan.Host{{Name: "cp3"}}}}}}}
	var out bytes.Buffer
	(&Options{Options: *hosts.Options}).summary(&out, hosts.Scope(), p, step.Result{Changed: 1, Elapsed: 12 * time.Second})
	golden.Compare(t, "summary", out.String())
}
