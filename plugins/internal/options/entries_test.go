package options

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
)

// addHosts writes machinetest.ClusterFile to a temporary directory and calls AddHosts with the hosts.
func addHosts(t *testing.T, targets ...string) (*Options, Growth, Entries) {
	t.Helper()
	o := NewOptions(genericiooptions.NewTestIOStreamsDiscard())
	o.Files = []string{filepath.Join(t.TempDir(), "cluster.yaml")}
	if err := os.WriteFile(o.Files[0], []byte(machinetest.ClusterFile), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := o.Complete(); err != nil {
		t.Fatal(err)
	}
	growth, entries, err := o.AddHosts("", targets...)
	if err != nil {
		t.Fatal(err)
	}
	return &o, growth, entries
}

// changed returns the lines that a diff adds and removes.
func changed(diff []string) string {
	return strings.Join(slices.DeleteFunc(diff, func(line string) bool {
		return !strings.HasPrefix(line, "+ ") && !strings.HasPrefix(line, "- ")
	}), "\n")
}

func TestAddWritesMissingEntries(t *testing.T) {
	o, _, entries := addHosts(t, "10.10.1.2", "10.10.5.2")
	const entry = "{role: controller+worker, noTaints: true, ssh: {address: 10.10.5.2, user: root}}"
	s := entries.Add()
	if reason, err := s.Skip(t.Context()); reason != "" || err != nil {
		t.Errorf("got %q, %v", reason, err)
	}
	if lines, err := s.Detail(t.Context()); changed(lines) != "+    - "+entry || err != nil {
		t.Errorf("got %q, %v", lines, err)
	}
	readOnly := parse(t, "-f", o.Files[0])
	readOnly.EditFile = false
	if err := readOnly.Complete(); err != nil {
		t.Fatal(err)
	}
	_, kept, err := readOnly.AddHosts("", "10.10.1.2", "10.10.5.2")
	if err != nil {
		t.Fatal(err)
	}
	if reason, err := kept.Add().Skip(t.Context()); reason != "disabled by --edit-file=false: add the entry for 10.10.5.2 yourself" || err != nil {
		t.Errorf("got %q, %v", reason, err)
	}
	// The user edits the file in the meantime.
	if err := os.WriteFile(o.Files[0], []byte("# mine\n"+machinetest.ClusterFile), 0o640); err != nil {
		t.Fatal(err)
	}
	if err := s.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	want := "# mine\n" + strings.Replace(machinetest.ClusterFile, "    - {role: worker", "    - "+entry+"\n    - {role: worker", 1)
	if data, err := os.ReadFile(o.Files[0]); err != nil || string(data) != want {
		t.Errorf("got %v\n%s", err, data)
	}
	if reason, err := s.Skip(t.Context()); reason != "already there" || err != nil {
		t.Errorf("got %q, %v", reason, err)
	}
}
