package etcdmembers

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
)

func TestWrongCommandLines(t *testing.T) {
	for name, c := range map[string]struct {
		args []string
		code int
		want string // part of the error
	}{
		"unknown command":              {[]string{"everything"}, cli.ExitUsage, `unexpected argument "everything": see --help`},
		"unknown output format":        {[]string{"-o", "xml"}, cli.ExitUsage, "want one of table, wide, json, yaml, name"},
		"no timeout":                   {[]string{"--request-timeout", "0s"}, cli.ExitUsage, "--request-timeout=0s: must be greater than 0"},
		"no interval":                  {[]string{"--interval", "-1s"}, cli.ExitUsage, "--interval=-1s: want a positive duration"},
		"invalid port":                 {[]string{"--ssh-port", "99999"}, cli.ExitUsage, "--ssh-port=99999: want a port number"},
		"file without SSH":             {[]string{"--ssh=false", "-f", "x"}, cli.ExitUsage, "-f and --ssh=false can't be combined"},
		"unknown flag":                 {[]string{"--everything"}, cli.ExitUsage, "unknown flag"},
		"missing file":                 {[]string{"-f", "none.yaml"}, cli.ExitError, "no such file"},
		"remove without a member":      {[]string{"remove"}, cli.ExitUsage, "missing argument: specify the member's name or ID"},
		"remove two members":           {[]string{"remove", "a", "b"}, cli.ExitUsage, `unexpected argument "b"`},
		"promote without a member":     {[]string{"promote"}, cli.ExitUsage, "missing argument"},
		"move-leader to two members":   {[]string{"move-leader", "a", "b"}, cli.ExitUsage, `unexpected argument "b"`},
		"snapshot without a file":      {[]string{"snapshot"}, cli.ExitUsage, "missing argument: specify one file"},
		"defrag with a member":         {[]string{"defrag", "a"}, cli.ExitUsage, `unexpected argument "a"`},
		"unknown subcommand of alarms": {[]string{"alarms", "arm"}, cli.ExitUsage, `unexpected argument "arm"`},
		"disarm with a member":         {[]string{"alarms", "disarm", "a"}, cli.ExitUsage, `unexpected argument "a"`},
		"invalid dry run":              {[]string{"defrag", "--dry-run=server"}, cli.ExitUsage, "must be none or client"},
		"change without SSH":           {[]string{"defrag", "--ssh=false"}, cli.ExitUsage, "unknown flag: --ssh"},
	} {
		t.Run(name, func(t *testing.T) {
			command := New(genericiooptions.NewTestIOStreamsDiscard())
			command.SetArgs(c.args)
			command.SetOut(&bytes.Buffer{})
			command.SetErr(&bytes.Buffer{})
			command.SetFlagErrorFunc(func(_ *cobra.Command, err error) error { return &cli.UsageError{Err: err} })
			err := command.Execute()
			if err == nil || cli.ExitCode(err) != c.code || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %d, %v; want %d, %s", cli.ExitCode(err), err, c.code, c.want)
			}
		})
	}
}

func TestClusterFileDoesNotNeedALoadBalancer(t *testing.T) {
	o := newOptions(genericiooptions.NewTestIOStreamsDiscard())
	o.Files = []string{filepath.Join(t.TempDir(), "k0sctl.yaml")}
	const text = "apiVersion: k0sctl.k0sproject.io/v1beta1\nkind: Cluster\n" +
		"spec: {hosts: [{role: controller, ssh: {address: 10.10.0.2}}]}\n"
	if err := os.WriteFile(o.Files[0], []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := o.Complete(); err != nil {
		t.Error(err)
	}
}
