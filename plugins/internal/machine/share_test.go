package machine_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
)

// holdLargeFile gives a host a file that's too large to read into memory.
func holdLargeFile(conn *machinetest.Conn, path, mode string) {
	conn.Files[path] = strings.Repeat("x", host.MaxOutput+1)
	conn.Answer = func(string) (string, error) {
		return fmt.Sprintf("%s root 0 root 0 %d:abc  -", mode, len(conn.Files[path])), nil
	}
}

// A webhook's kubeconfig can name a program that gets its credentials.
func TestHostsShareLargeFiles(t *testing.T) {
	const program = "/usr/local/bin/authenticator"
	w := machinetest.New(t, machinetest.ClusterFile)
	hosts, from, to := w.Machines(), w.Hosts["10.10.0.2"], w.Hosts["10.10.1.2"]
	holdLargeFile(from, program, "750")
	file, err := machine.CommonFile(t.Context(), hosts[:1], program)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := file.Text(t.Context()); err != nil {
		t.Error(err)
	}
	err = hosts[1].PutShared(t.Context(), w.Settings, file)
	if err != nil || to.Files[program] != from.Files[program] || to.Modes[program] != 0o750 {
		t.Errorf("got %d bytes with mode %o, %v", len(to.Files[program]), to.Modes[program], err)
	}

	from.Files[program] = "y" + from.Files[program][1:]
	if err := hosts[2].PutShared(t.Context(), w.Settings, file); err == nil || w.Hosts["10.10.2.2"].Has(program) {
		t.Errorf("copied a file that has changed since it was measured: %v", err)
	}
}

func TestSmallFileCanReplaceALargeOne(t *testing.T) {
	entry := "role: worker, files: [{dst: /etc/a, data: new}],"
	w := machinetest.New(t, strings.Replace(machinetest.ClusterFile, "role: worker,", entry, 1))
	m := w.Machines()[3]
	holdLargeFile(w.Hosts["10.10.20.2"], "/etc/a", "644")
	files, err := m.ChangedFiles(t.Context(), new(machine.Samples))
	if err != nil || len(files) != 1 {
		t.Fatalf("got %v, %v", files, err)
	}
	if _, err := m.Diff(t.Context(), files[0]); err != nil {
		t.Error(err)
	}
}
