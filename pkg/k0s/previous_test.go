package k0s

import (
	"errors"
	"maps"
	"os"
	"testing"
)

func TestPreviousSettingsAreRestored(t *testing.T) {
	m := newShellMachine(t, "/etc/k0s", "/etc/systemd/system/k0scontroller.service.d")
	const binary, unit, certificate = "/usr/local/bin/k0s", "/etc/systemd/system/k0scontroller.service", "/etc/k0s/oidc.pem"
	before := map[string]string{binary: "old binary", ConfigPath: "old config", unit: "old unit"}
	for path, text := range before {
		m.write(path, text, 0o755)
	}
	n := &Instance{Conn: m}
	change := func() {
		t.Helper()
		m.upgrade(n, certificate)
		for _, path := range []string{ConfigPath, unit, EnvironmentPath, certificate} {
			m.replace(path, "new")
		}
	}
	change()
	change() // an interrupted update runs again: the saved settings stay the same
	if s, err := n.Service(t.Context(), ControllerService); err != nil || !s.Interrupted {
		t.Errorf("got %+v, %v", s, err)
	}
	for range 2 { // it can be interrupted, too
		if _, err := n.RestorePrevious(t.Context(), ControllerService); err != nil {
			t.Fatal(err)
		}
		if got := m.contents(binary, ConfigPath, unit, EnvironmentPath, certificate); !maps.Equal(got, before) {
			t.Errorf("restored %v, want %v", got, before)
		}
	}
	if err := n.DropPrevious(t.Context()); err != nil {
		t.Fatal(err)
	}
	if s, err := n.Service(t.Context(), ControllerService); err != nil || s.Interrupted {
		t.Errorf("after DropPrevious: %+v, %v", s, err)
	}
	if got := m.contents(binary + ".previous"); len(got) > 0 {
		t.Error("DropPrevious left the previous binary")
	}
}

func TestGoingBackLeavesNoEmptyStack(t *testing.T) {
	const stack = DefaultDataDir + "/manifests/app"
	m, n := newMember(t, "/etc/k0s", stack)
	m.write(DefaultBinary, "old binary", 0o755)
	m.upgrade(n, stack+"/a.yaml")
	m.replace(stack+"/a.yaml", "new")
	_, err := n.RestorePrevious(t.Context(), ControllerService)
	if _, missing := os.Stat(m.root + stack); err != nil || missing == nil {
		t.Errorf("the folder is still there: %v", err)
	}
}

// upgrade saves the settings, and replaces the binary like an update does.
func (m *shellMachine) upgrade(n *Instance, files ...string) {
	m.t.Helper()
	m.write(DefaultBinary+".new", "#!/bin/sh\necho v1.37.10+k0s.0\n", 0o755)
	err := n.KeepPrevious(m.t.Context(), ControllerService, files...)
	if err = errors.Join(err, os.Rename(m.root+DefaultBinary+".new", m.root+DefaultBinary)); err != nil {
		m.t.Fatal(err)
	}
}

func TestGoingBack(t *testing.T) {
	const old = "#!/bin/sh\necho v1.36.3+k0s.0\n"
	runEtcd := func(m *shellMachine, version, cluster string) {
		m.write(DefaultDataDir+"/bin/etcd", "#!/bin/sh\necho etcd Version: "+version+"\n", 0o755)
		m.write(database, "\x00clusterVersion"+cluster+"\x00", 0o600)
	}
	for name, c := range map[string]struct {
		since       func(*shellMachine)
		interrupted bool
		previous    string
	}{
		"same etcd":                       {func(m *shellMachine) { runEtcd(m, "3.6.15", "3.6.0") }, true, "v1.36.3+k0s.0"},
		"other members have the old etcd": {func(m *shellMachine) { runEtcd(m, "3.7.1", "3.6.0") }, true, "v1.36.3+k0s.0"},
		"all have the new etcd":           {func(m *shellMachine) { runEtcd(m, "3.7.1", "3.7.0") }, true, ""},
		"reset by hand":                   {func(m *shellMachine) { _ = os.RemoveAll(m.root + DefaultDataDir) }, false, ""},
		"upgraded by hand":                {func(m *shellMachine) { m.replace(DefaultBinary, "another") }, false, ""},
	} {
		m, n := newMember(t, "/etc/k0s")
		m.write(DefaultBinary, old, 0o755)
		runEtcd(m, "3.6.14", "3.6.0")
		m.upgrade(n)
		c.since(m)
		if s, err := n.Service(t.Context(), ControllerService); err != nil || s.Interrupted != c.interrupted || s.PreviousVersion != c.previous {
			t.Errorf("%s: got %+v, %v", name, s, err)
		}
		if !c.interrupted {
			continue
		}
		upgraded, err := n.RestorePrevious(t.Context(), ControllerService)
		if err != nil || upgraded != (c.previous == "") || upgraded == (m.read(DefaultBinary) == old) {
			t.Errorf("%s: upgraded is %v, %v", name, upgraded, err)
		}
	}
}

// replace replaces a file like an update does, which never writes to the existing one.
func (m *shellMachine) replace(path, data string) {
	m.t.Helper()
	_ = os.Remove(m.root + path) // it may not exist
	m.write(path, data, 0o755)
}

// contents returns the files that exist.
func (m *shellMachine) contents(paths ...string) map[string]string {
	found := map[string]string{}
	for _, path := range paths {
		if data, err := os.ReadFile(m.root + path); err == nil {
			found[path] = string(data)
		}
	}
	return found
}

func TestPreviousSettingsFollowNoLinksOfOtherUsers(t *testing.T) {
	m := newShellMachine(t, "/etc/k0s", "/etc/shared")
	const file, secret = "/etc/shared/file", "/etc/k0s/secret"
	m.write(file, "the user's", 0o644)
	m.write(secret, "secret", 0o600)
	n := &Instance{Conn: m}
	m.must(errors.Join(os.Chmod(m.root+"/etc/shared", 0o777), n.KeepPrevious(t.Context(), ControllerService, file)))
	_, err := n.RestorePrevious(t.Context(), ControllerService)
	m.must(errors.Join(err, os.Remove(m.root+file), os.Symlink(m.root+secret, m.root+file)))
	if _, err := n.RestorePrevious(t.Context(), ControllerService); err == nil || m.read(secret) != "secret" {
		t.Errorf("RestorePrevious wrote through the link: %v", err)
	}
	if err := n.DropPrevious(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := n.KeepPrevious(t.Context(), ControllerService, file); err == nil {
		t.Error("KeepPrevious read through the link")
	}
}
