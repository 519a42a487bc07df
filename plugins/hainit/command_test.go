package hainit

import (
	"bytes"
	"io"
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

func put(t *testing.T, path, content string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}

// clusterFile has one controller and a load balancer.
const clusterFile = `apiVersion: k0sctl.k0sproject.io/v1beta1
kind: Cluster
metadata: {name: prod}
spec:
  hosts:
    - {role: controller, ssh: {address: 10.10.0.2, user: root}}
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

func TestInvalidCommandLines(t *testing.T) {
	dir := t.TempDir()
	good, withoutBalancer := filepath.Join(dir, "good.yaml"), filepath.Join(dir, "cfctl.yaml")
	put(t, good, clusterFile)
	document, _, _ := strings.Cut(clusterFile, "---")
	put(t, withoutBalancer, document)
	for name, c := range map[string]struct {
		args []string
		code int
		says string
	}{
		"no cluster file":                         {[]string{}, cli.ExitUsage, "no cluster file specified, and this folder has no cluster.yaml or k0sctl.yaml: use -f FILE"},
		"unexpected argument":                     {[]string{good}, cli.ExitUsage, "unexpected argument"},
		"no such file":                            {[]string{"-f", dir + "/none"}, cli.ExitError, "no such file"},
		"invalid --lb":                            {[]string{"-f", withoutBalancer, "--lb", "root@:22"}, cli.ExitUsage, "root@:22"},
		"two load balancers":                      {[]string{"-f", good, "--lb", "root@10.10.4.11"}, cli.ExitError, "remove one of the two"},
		"invalid --dry-run":                       {[]string{"-f", good, "--dry-run=server"}, cli.ExitUsage, "--dry-run=server: must be none or client"},
		"invalid --parallel":                      {[]string{"-f", good, "--parallel", "0"}, cli.ExitUsage, "--parallel=0: must be at least 1"},
		"invalid --timeout":                       {[]string{"-f", good, "--timeout", "0s"}, cli.ExitUsage, "--timeout=0s: must be greater than 0"},
		"--kubeconfig without --merge-kubeconfig": {[]string{"-f", good, "--kubeconfig", "x"}, cli.ExitUsage, "--kubeconfig needs --merge-kubeconfig"},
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

func TestValidate(t *testing.T) {
	o := newOptions(genericiooptions.NewTestIOStreamsDiscard())
	if err := o.Validate(); err != nil {
		t.Errorf("the defaults: %v", err)
	}
	o.DryRun, o.Parallel, o.Timeout, o.Kubeconfig = "yes", -1, -time.Second, "x"
	o.LoadBalancers = []string{"good", "not good", "@lb"}
	err := o.Validate()
	for _, want := range []string{`--lb: load balancer "not good"`, `--lb: load balancer "@lb"`, "--dry-run=yes", "--parallel=-1", "--timeout=-1s", "--kubeconfig"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s isn't in %v", want, err)
		}
	}
	o = newOptions(genericiooptions.NewTestIOStreamsDiscard())
	o.Kubeconfig, o.MergeKubeconfig, o.DryRun = "x", true, "client"
	if err := o.Validate(); err != nil {
		t.Error(err)
	}
}

func TestLoadBalancerFlag(t *testing.T) {
	document, _, _ := strings.Cut(clusterFile, "---")
	file := filepath.Join(t.TempDir(), "cfctl.yaml")
	put(t, file, document)
	o := newOptions(genericiooptions.NewTestIOStreamsDiscard())
	o.Files, o.LoadBalancers = []string{file}, []string{"admin@10.10.4.10:2222"}
	if err := o.Complete(); err != nil {
		t.Fatal(err)
	}
	if got := o.Cluster.LoadBalancer.Hosts[0].Conn.String(); got != "admin@10.10.4.10:2222" || o.Cluster.LoadBalancer.Address != "10.10.4.10" {
		t.Errorf("got %s, %s", got, o.Cluster.LoadBalancer.Address)
	}
}

func TestSummary(t *testing.T) {
	o := newOptions(genericiooptions.NewTestIOStreamsDiscard())
	o.Files = []string{filepath.Join(t.TempDir(), "cluster.yaml")}
	put(t, o.Files[0], clusterFile)
	if err := o.Complete(); err != nil {
		t.Fatal(err)
	}
	o.Files = []string{"cluster.yaml"}
	done := step.Result{Changed: 2, Elapsed: time.Minute}
	var all strings.Builder
	for _, c := range []struct {
		title  string
		result step.Result
		change func(o *Options)
	}{
		{"nothing to do", step.Result{Steps: 3}, func(*Options) {}},
		{"a kubeconfig of its own", done, func(*Options) {}},
		{"no kubeconfig", done, func(o *Options) { o.WriteKubeconfig = "" }},
		{"the user's kubeconfig", done, func(o *Options) { o.MergeKubeconfig = true }},
		{"a kubeconfig of the user's", done, func(o *Options) { o.MergeKubeconfig, o.Kubeconfig = true, "mine" }},
		{"no load balancer", done, func(o *Options) { o.Cluster.LoadBalancer.None = true }}, // the last one, because it changes the file
	} {
		changed := *o
		c.change(&changed)
		all.WriteString("# " + c.title + "\n")
		w := machinetest.New(t, clusterFile)
		w.File, w.Settings.Selection = changed.Cluster, changed.Selection()
		changed.summary(&all, observetest.New(t, w, nil, nil).Scope(), c.result)
	}
	golden.Compare(t, "summary", all.String())
}

func TestConfirmRestart(t *testing.T) {
	cp1 := plan.On{Hosts: []plan.Host{{Name: "cp1"}}}
	for name, c := range map[string]struct {
		action plan.Action
		yes    bool
		code   int
	}{
		"running controllers": {plan.AddExternalAddress{On: cp1, Active: cp1.Hosts}, false, cli.ExitRefused},
		"--yes":               {plan.AddExternalAddress{On: cp1, Active: cp1.Hosts}, true, cli.ExitDone},
		"stopped controllers": {plan.AddExternalAddress{On: cp1}, false, cli.ExitDone},
		"nothing to convert":  {plan.JoinControllers{On: cp1}, false, cli.ExitDone},
	} {
		confirmer := &cli.Confirmer{Out: io.Discard, Yes: c.yes}
		if err := confirmRestart(t.Context(), confirmer, plan.Plan{{Actions: []plan.Action{c.action}}}); cli.ExitCode(err) != c.code {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
