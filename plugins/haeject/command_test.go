package haeject

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/options"
)

// clusterFile has two controllers, a worker and a load balancer.
const clusterFile = `apiVersion: k0sctl.k0sproject.io/v1beta1
kind: Cluster
metadata: {name: prod}
spec:
  hosts:
    - {role: controller, ssh: {address: 10.10.0.2, user: root}}
    - {role: controller, ssh: {address: 10.10.1.2, user: root}}
    - {role: worker, ssh: {address: 10.10.20.2, user: root}}
---
apiVersion: kubectl-ha.io/v1alpha1
kind: LoadBalancer
metadata: {name: control-plane}
spec:
  hosts:
    - ssh: {address: 10.10.4.10, user: root}
`

func put(t *testing.T) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "cluster.yaml")
	if err := os.WriteFile(path, []byte(clusterFile), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestInvalidCommandLines(t *testing.T) {
	good := put(t)
	for name, c := range map[string]struct {
		args []string
		code int
		says string
	}{
		"no controller":                  {[]string{"-f", good}, cli.ExitUsage, "no controller specified"},
		"two controllers":                {[]string{"cp1", "cp2", "-f", good}, cli.ExitUsage, "one controller at a time"},
		"empty name":                     {[]string{"", "-f", good}, cli.ExitUsage, "NODE is empty"},
		"missing kubeconfig":             {[]string{"cp1", "--kubeconfig", good + "x"}, cli.ExitUsage, "-f FILE"},
		"no such file":                   {[]string{"cp1", "-f", "none"}, cli.ExitError, "no such file"},
		"--snapshot and --skip-snapshot": {[]string{"cp1", "-f", good, "--snapshot", "x", "--skip-snapshot"}, cli.ExitUsage, "exclude each other"},
		"invalid --dry-run":              {[]string{"cp1", "-f", good, "--dry-run=server"}, cli.ExitUsage, "--dry-run=server: must be none or client"},
		"invalid --replace-with":         {[]string{"cp1", "-f", good, "--replace-with", "a b"}, cli.ExitUsage, `host "a b"`},
		"worker as replacement":          {[]string{"cp1", "-f", good, "--replace-with", "10.10.20.2"}, cli.ExitError, "10.10.20.2 is a worker in "},
		"invalid --pod-selector":         {[]string{"cp1", "-f", good, "--pod-selector", "a=b=c"}, cli.ExitUsage, "--pod-selector: "},
		"invalid --grace-period":         {[]string{"cp1", "-f", good, "--grace-period", "x"}, cli.ExitUsage, "grace-period"},
		"invalid --timeout":              {[]string{"cp1", "-f", good, "--timeout", "0"}, cli.ExitUsage, "--timeout=0s: must be greater than 0"},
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
	for name, c := range map[string]struct {
		change func(o *Options)
		want   string
	}{
		"defaults":        {func(*Options) {}, "etcd-prod-20260102T030405Z.db"},
		"--snapshot":      {func(o *Options) { o.Snapshot = "mine.db" }, "mine.db"},
		"--skip-snapshot": {func(o *Options) { o.SkipSnapshot = true }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			o := newOptions(genericiooptions.NewTestIOStreamsDiscard())
			o.now = func() time.Time { return time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC) }
			o.Files, o.Name = []string{put(t)}, "cp1"
			c.change(o)
			if err := o.Validate(); err != nil {
				t.Fatal(err)
			}
			if err := o.Complete(); err != nil || o.Snapshot != c.want || !o.EditFile || o.drain != options.NewDrainFlags() {
				t.Errorf("got %+v, %v", o, err)
			}
		})
	}
}

func TestCompleteAddsReplacement(t *testing.T) {
	for target, inFile := range map[string]bool{"10.10.1.2": true, "root@10.10.5.2": false} {
		o := newOptions(genericiooptions.NewTestIOStreamsDiscard())
		o.Files, o.Name, o.ReplaceWith = []string{put(t)}, "cp1", target
		if err := o.Complete(); err != nil {
			t.Fatal(err)
		}
		if o.Cluster.Cluster.Find(target).Conn.ID() != o.Replacement {
			t.Errorf("%s: %+v", target, o.Replacement)
		}
		if reason, err := o.entries.Add().Skip(t.Context()); err != nil || reason != "" != inFile {
			t.Errorf("%s: %q, %v", target, reason, err)
		}
	}
}
