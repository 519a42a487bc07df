package options

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/pflag"
	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/report"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
)

// parse returns the options of a command that can do without -f.
func parse(t *testing.T, args ...string) *Options {
	t.Helper()
	o := NewOptions(genericiooptions.NewTestIOStreamsDiscard())
	flags := pflag.NewFlagSet("command", pflag.ContinueOnError)
	o.AddFlags(flags)
	o.AddKubeFlags(flags)
	o.AddDataDir(flags)
	if err := flags.Parse(args); err != nil {
		t.Fatal(err)
	}
	return &o
}

func TestWithClusterFlags(t *testing.T) {
	for name, c := range map[string]struct {
		args          []string
		command, want string
	}{
		"current context": {[]string{"--timeout", "1m"}, "kubectl ha etcd-members", ""},
		"cluster file":    {[]string{"-f", "prod/cluster.yaml", "-y"}, "kubectl ha etcd-members", " -f prod/cluster.yaml"},
		"context":         {[]string{"--context=prod"}, "kubectl ha etcd-members", " --context prod"},
		"data directory":  {[]string{"--data-dir=/data"}, "kubectl ha eject cp1", " -f FILE --data-dir /data"},
		"no such flag":    {[]string{"--data-dir=/data"}, "kubectl ha join", " -f FILE"},
		"status":          {nil, "kubectl ha status", ""},
		"alarms":          {nil, "kubectl ha etcd-members alarms", ""},
		"disarm":          {nil, "kubectl ha etcd-members alarms disarm", " -f FILE"},
		"SSH user": {[]string{"--ssh-user", "admin", "--kubeconfig", "my config", "--ssh-port", "2222"},
			"kubectl ha etcd-members", " --kubeconfig 'my config' --ssh-port 2222 --ssh-user admin"},
		"cluster file and context": {[]string{"--context", "it's", "-f", "c.yaml"},
			"kubectl ha etcd-members", ` -f c.yaml --context 'it'\''s'`},
		"--lb": {[]string{"-f", "c.yaml", "--lb", "lb1", "--lb", "ops@lb2"},
			"kubectl ha backup verify 'my  backup'", " -f c.yaml --lb lb1 --lb ops@lb2"},
		"command that needs a file": {[]string{"--context=prod", "--ssh-key=id"},
			"kubectl ha apply", " -f FILE --ssh-key id"},
	} {
		if got := parse(t, c.args...).WithClusterFlags(c.command); got != c.command+c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.command+c.want)
		}
	}
}

func TestMessagesSelectTheSameCluster(t *testing.T) {
	const message = "run `kubectl ha etcd-members remove d4 -f FILE` or `kubectl ha recover -f FILE`, or use -f FILE"
	for args, want := range map[string]string{
		"-f c.yaml --lb lb1": "`kubectl ha etcd-members remove d4 -f c.yaml --lb lb1` or `kubectl ha recover -f c.yaml --lb lb1`",
		"--context prod":     "`kubectl ha etcd-members remove d4 -f FILE --context prod` or `kubectl ha recover -f FILE`",
	} {
		var out strings.Builder
		o := parse(t, strings.Fields(args)...)
		o.ErrOut = report.NewFilter(&out)
		o.Reporter(report.ModePlain)
		fmt.Fprint(o.ErrOut, report.Message(o.ErrOut, message))
		if want = "run " + want + ", or use -f FILE"; out.String() != want {
			t.Errorf("got  %s\nwant %s", &out, want)
		}
	}
}

func TestSSHFlagsCompleteTheClusterFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "k0sctl.yaml")
	const text = `apiVersion: k0sctl.k0sproject.io/v1beta1
kind: Cluster
spec:
  hosts:
    - {role: controller, ssh: {address: 10.10.0.2, keyPath: /keys/own}}
    - {role: controller, ssh: {address: 10.10.1.2}}
`
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	o := parse(t, "-f", path, "--lb=10.10.4.10", "--ssh-key=/keys/flag", "--ssh-user=ops", "--ssh-port=2222")
	if err := o.Complete(); err != nil {
		t.Fatal(err)
	}
	growth, _, err := o.AddHosts("", "10.10.1.2", "10.10.5.2")
	if err != nil || len(growth.Unwritten) != 1 {
		t.Fatalf("got %+v, %v", growth, err)
	}
	hosts := o.Cluster.Cluster.Hosts
	for want, conn := range map[string]config.Connection{
		"root@10.10.0.2:22 /keys/own":    hosts[0].Conn,
		"root@10.10.1.2:22 /keys/flag":   hosts[1].Conn,
		"ops@10.10.5.2:2222 /keys/flag":  growth.Unwritten[0].Conn,
		"ops@10.10.4.10:2222 /keys/flag": o.Cluster.LoadBalancer.Hosts[0].Conn,
	} {
		if got := conn.String() + " " + conn.SSH.KeyPath; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestDryRunHidesSkippedSteps(t *testing.T) {
	t.Setenv("LC_ALL", "C.UTF-8")
	skipped := step.Step{Title: "Join the workers"}.SkipIf(func() string { return "there are none" })
	for verbose, want := range map[bool]string{
		false: "└─  2. run   Verify\nNothing changed (dry run). To see 1 skipped step, add -v.\n",
		true:  "├─  1. skip  Join the workers: there are none\n└─  2. run   Verify\nNothing changed (dry run).\n",
	} {
		streams, _, out, _ := genericiooptions.NewTestIOStreams()
		o := &Options{IOStreams: streams, Verbose: verbose}
		planned, err := step.Plan(t.Context(), []step.Step{skipped, {Title: "Verify"}})
		err = errors.Join(err, o.PrintPlanned("kubectl ha init", planned))
		if err != nil || out.String() != "kubectl ha init\n"+want {
			t.Errorf("-v=%v: got %v\n%s", verbose, err, out)
		}
	}
}

func TestShortenOnlyHidesNewBlocks(t *testing.T) {
	const header = "--- f\n+++ f (new)\n@@ -1 +1 @@"
	const block = "\n+# BEGIN kubectl-ha a\n+listen api\n+# END kubectl-ha a"
	for name, c := range map[string]struct{ text, summary string }{
		"new block":           {header + "\n global" + block, "add the kubectl-ha block to f (3 lines)"},
		"the user's file":     {text: header + "\n+x"},
		"more than the block": {text: header + "\n+x" + block},
		"adoption":            {text: header + "\n-listen old" + block},
		"hook":                {text: "cp1: run cat <<END\n" + block},
	} {
		shown, hidden := shorten([]report.Branch{{Below: []report.Branch{{Text: c.text}}}}, []step.Planned{{}})
		if got := shown[0].Below[0].Text; got != cmp.Or(c.summary, c.text) || (len(hidden) > 0) != (c.summary != "") {
			t.Errorf("%s: got %q, and hid %q", name, got, hidden)
		}
	}
}

func TestBranches(t *testing.T) {
	for name, c := range map[string]struct{ lines, want string }{
		"no lines":                         {"", ""},
		"lines":                            {"a\nb", "a|b"},
		"diff between lines":               {"a\n--- f\n+++ f (new)\n@@ -1,2 +1,2 @@\n x\n-y\n+z\nb", "a|--- f+++ f (new)@@ -1,2 +1,2 @@ x-y+z|b"},
		"two diffs":                        {"--- f\n+++ f\n-y\n--- g\n+++ g\n+z", "--- f+++ f-y|--- g+++ g+z"},
		"removed line that starts with --": {"--- f\n+++ f\n@@ -1 +1 @@\n--- x\n y", "--- f+++ f@@ -1 +1 @@--- x y"},
		"dashes without a diff":            {"--- a\n-b", "--- a|-b"},
	} {
		var lines, texts []string
		if c.lines != "" {
			lines = strings.Split(c.lines, "\n")
		}
		for _, b := range branches(lines) {
			texts = append(texts, strings.ReplaceAll(b.Text, "\n", ""))
		}
		if got := strings.Join(texts, "|"); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

func TestAChangedFileIsRefused(t *testing.T) {
	o := NewOptions(genericiooptions.NewTestIOStreamsDiscard())
	o.Files = []string{filepath.Join(t.TempDir(), "cluster.yaml")}
	if err := os.WriteFile(o.Files[0], []byte("before"), 0o600); err != nil {
		t.Fatal(err)
	}
	_ = o.Complete() // the content doesn't matter
	if err := o.CheckFileUnchanged(); err != nil {
		t.Errorf("an unchanged file: %v", err)
	}
	if err := os.WriteFile(o.Files[0], []byte("afterwards"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := o.CheckFileUnchanged(); cli.ExitCode(err) != cli.ExitRetry {
		t.Errorf("a changed file: %v", err)
	}
}

func TestVerboseOutputHidesInstallFlags(t *testing.T) {
	if got := traced("/usr/bin/k0s install worker --labels=a=hunter2 --force"); got != "/usr/bin/k0s install worker ..." {
		t.Errorf("got %s", got)
	}
}
