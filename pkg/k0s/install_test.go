package k0s

import (
	"errors"
	"strings"
	"testing"
)

func TestInstallArgs(t *testing.T) {
	for name, c := range map[string]struct {
		install Install
		want    string
	}{
		"first controller":  {Install{Controller: true}, "install controller --config /etc/k0s/k0s.yaml --force"},
		"joining worker":    {Install{TokenFile: TokenPath}, "install worker --token-file /etc/k0s/kubectl-ha.token --force"},
		"kubelet directory": {Install{KubeletRootDir: "/data/kubelet"}, "install worker --kubelet-root-dir /data/kubelet --force"},
		"controller+worker": {
			Install{Controller: true, EnableWorker: true, NoTaints: true, TokenFile: "/t"},
			"install controller --config /etc/k0s/k0s.yaml --enable-worker --no-taints --token-file /t --force",
		},
		"worker without a controller's flags": {
			Install{EnableWorker: true, NoTaints: true}, "install worker --force",
		},
		"user's flags, in order and without duplicates": {
			Install{Controller: true, EnableWorker: true, Flags: []string{"--profile", "big", "--enable-worker", "--labels=a=b"}},
			"install controller --config /etc/k0s/k0s.yaml --enable-worker --profile big --labels=a=b --force",
		},
		"user's flag that could follow from the role": {
			Install{Controller: true, Flags: []string{"--enable-worker"}},
			"install controller --config /etc/k0s/k0s.yaml --enable-worker --force",
		},
	} {
		t.Run(name, func(t *testing.T) {
			if got := strings.Join(c.install.Args(), " "); got != c.want {
				t.Errorf("got  %s\nwant %s", got, c.want)
			}
		})
	}
}

func TestInstallPassesTheDataDirectory(t *testing.T) {
	const noEnvironment = "rm -f /etc/k0s/kubectl-ha.env /etc/systemd/system/k0sworker.service.d/kubectl-ha.conf"
	const command = "/usr/local/bin/k0s install worker --force --data-dir /data/k0s"
	m := newMachine(t, map[string]answer{noEnvironment: {}, command: {}})
	if err := (&Instance{Conn: m, DataDir: "/data/k0s"}).Install(t.Context(), Install{}); err != nil {
		t.Error(err)
	}
	m.expect(noEnvironment, command)
}

func TestStart(t *testing.T) {
	const status, start = "/usr/local/bin/k0s status -o json", "/usr/local/bin/k0s start"

	t.Run("already running", func(t *testing.T) {
		m := newMachine(t, map[string]answer{status: {output: "{}"}})
		if err := (&Instance{Conn: m}).Start(t.Context()); err != nil {
			t.Error(err)
		}
		m.expect(status)
	})
	// `k0s start` and `k0s status` have no flag --data-dir.
	t.Run("custom data directory", func(t *testing.T) {
		m := newMachine(t, map[string]answer{status: {err: errBroken}, start: {}})
		if err := (&Instance{Conn: m, DataDir: "/data/k0s"}).Start(t.Context()); err != nil {
			t.Error(err)
		}
		m.expect(status, start)
	})
	// If k0s is stopped during a join, its service is in systemd's failed state, and `k0s start` refuses to start it.
	t.Run("failed state", func(t *testing.T) {
		const reset = "systemctl reset-failed k0scontroller"
		m := newMachine(t, map[string]answer{status: {err: errBroken}, start: {err: errors.New("Error: service in failed state")}, reset: {}})
		if err := (&Instance{Conn: m}).Start(t.Context()); err == nil { // the second `k0s start` fails too
			t.Error("got no error")
		}
		m.expect(status, start, reset, start)
	})
	t.Run("failure", func(t *testing.T) {
		m := newMachine(t, map[string]answer{status: {err: errBroken}, start: {err: errBroken}})
		if err := (&Instance{Conn: m}).Start(t.Context()); !errors.Is(err, errBroken) || !strings.HasPrefix(err.Error(), "starting k0s: ") {
			t.Errorf("got %v", err)
		}
	})
}
