//go:build e2e

// Package e2e tests the plugins and the syncer on the lab's hosts.
package e2e

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/test/lab"
)

// bin has what `make e2e` builds before the tests.
const bin = "../../bin"

// Commands of the plugin ha.
const (
	haApply       = "apply"
	haInit        = "init"
	haJoin        = "join"
	haEject       = "eject"
	haStatus      = "status"
	haReboot      = "reboot"
	haRestart     = "restart"
	haRotate      = "rotate"
	haMaintenance = "maintenance"
	haBackup      = "backup"
	haRecover     = "recover"
	etcdMembers   = "etcd-members"
)

// loadBalancer is the name of the guide's HAProxy host.
const loadBalancer = "haproxy"

// site is the lab of one test, with a folder for its cluster file and kubeconfig.
type site struct {
	*lab.Lab
	t   *testing.T
	dir string
}

// newSite creates a lab with the hosts (see lab.ParseHost; "guide" stands for the guide's four hosts), and removes it when the
// test ends. If the test fails, it saves the hosts' logs. Hosts without a flavour get the k0s executable, except load balancers,
// so that not every test has to upload it.
func newSite(t *testing.T, hosts ...string) *site {
	t.Helper()
	specs := parseHosts(t, hosts)
	for i, h := range specs {
		if h.Flavour == "" && !strings.HasPrefix(h.Name, loadBalancer) {
			specs[i].Flavour = lab.K0s
		}
	}
	return makeSite(t, specs)
}

// bareSite is like newSite, but doesn't put a k0s executable on the hosts.
func bareSite(t *testing.T, hosts ...string) *site {
	t.Helper()
	return makeSite(t, parseHosts(t, hosts))
}

func parseHosts(t *testing.T, hosts []string) []lab.HostSpec {
	t.Helper()
	var specs []lab.HostSpec
	for _, h := range hosts {
		if h == "guide" {
			specs = append(specs, lab.GuideHosts()...)
			continue
		}
		spec, err := lab.ParseHost(h)
		if err != nil {
			t.Fatal(err)
		}
		specs = append(specs, spec)
	}
	return specs
}

func makeSite(t *testing.T, hosts []lab.HostSpec) *site {
	t.Helper()
	name := fmt.Sprintf("e2e-%d-%d", os.Getpid(), siteNumber.Add(1))
	l, err := lab.Up(t.Context(), lab.Config{Name: name, Hosts: hosts, Executable: k0sExecutable, Log: testWriter{t}})
	if err != nil {
		t.Fatal(err)
	}
	s := &site{Lab: l, t: t, dir: t.TempDir()}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
		defer cancel()
		if t.Failed() {
			s.keepLogs(ctx)
		}
		if err := l.Down(ctx); err != nil {
			t.Errorf("removing the lab: %v", err)
		}
	})
	return s
}

// in returns the site for a subtest, so that failures count for the subtest.
func (s *site) in(t *testing.T) *site { return &site{Lab: s.Lab, t: t, dir: s.dir} }

// keepLogs saves the hosts' logs in bin/e2e-logs.
func (s *site) keepLogs(ctx context.Context) {
	folder := filepath.Join(bin, "e2e-logs", s.t.Name())
	s.t.Logf("the hosts' logs are in %s (%v)", folder, s.SaveLogs(ctx, folder))
}

// keepLog saves the log of a process if a test failed.
func (s *site) keepLog(name, text string) {
	path := filepath.Join(bin, "e2e-logs", s.t.Name(), name+".log")
	err := os.MkdirAll(filepath.Dir(path), 0o755)
	if err == nil {
		err = os.WriteFile(path, []byte(text), 0o644)
	}
	s.t.Logf("the log of %s is in %s (%v)", name, path, err)
}

// host returns the host with a name.
func (s *site) host(name string) *lab.Host {
	s.t.Helper()
	h, err := s.Host(name)
	if err != nil {
		s.t.Fatal(err)
	}
	return h
}

// sh runs a command as root on a host, and returns its output. If the command fails, the test ends.
func (s *site) sh(name, command string) string {
	s.t.Helper()
	out, err := s.host(name).Exec(s.t.Context(), command, nil)
	if err != nil {
		s.t.Fatalf("on %s: %v", name, err)
	}
	return out
}

// result is the output of a plugin, its exit code, duration and peak memory.
type result struct {
	stdout, stderr string
	code           int
	took           time.Duration
	maxRSS         int64 // bytes
}

// haInit runs ha init with the site's cluster file, without a terminal.
func (s *site) haInit(args ...string) result {
	s.t.Helper()
	return s.haInitContext(s.t.Context(), args...)
}

// haInitContext is like haInit. When ctx ends, it kills the plugin with SIGKILL.
func (s *site) haInitContext(ctx context.Context, args ...string) result {
	s.t.Helper()
	return s.run(ctx, haInit, append([]string{"-f", s.path("cluster.yaml")}, args...)...)
}

// command prepares a command of the plugin ha, or a program with its path, to run in the site's folder.
func (s *site) command(ctx context.Context, plugin string, args ...string) *exec.Cmd {
	s.t.Helper()
	if !strings.Contains(plugin, "/") {
		plugin, args = filepath.Join(programs, "kubectl-ha"), append([]string{plugin}, args...)
	}
	command := exec.CommandContext(ctx, absolute(s.t, plugin), args...)
	command.Dir = s.dir
	command.Env = append(os.Environ(), "SSH_KNOWN_HOSTS="+s.KnownHosts(), "SSH_AUTH_SOCK=")
	return command
}

// run runs a plugin in the site's folder, without a terminal. When ctx ends, it kills the plugin with SIGKILL.
func (s *site) run(ctx context.Context, plugin string, args ...string) result {
	s.t.Helper()
	return s.finish(s.command(ctx, plugin, args...))
}

// finish runs a command until it ends.
func (s *site) finish(command *exec.Cmd) result {
	s.t.Helper()
	var stdout, stderr bytes.Buffer
	command.Stdout, command.Stderr = &stdout, &stderr
	start := time.Now()
	err := command.Run()
	r := result{stdout: stdout.String(), stderr: stderr.String(), took: time.Since(start)}
	if command.ProcessState == nil {
		s.t.Fatalf("running the plugin: %v", err)
	}
	r.code = command.ProcessState.ExitCode()
	if usage, ok := command.ProcessState.SysUsage().(*syscall.Rusage); ok {
		r.maxRSS = usage.Maxrss * 1024
	}
	s.checkPredictions(r)
	return r
}

// checkPredictions fails if a stage has left another state than the plan has predicted. Commands only compare the two if
// KUBECTL_HA_CHECK_PREDICTIONS is set, which `make e2e` does.
func (s *site) checkPredictions(r result) {
	s.t.Helper()
	for line := range strings.Lines(r.stderr) {
		if strings.HasPrefix(line, "wrong prediction:") {
			s.t.Error(line)
		}
	}
}

// mustInit runs ha init. If it fails, the test ends.
func (s *site) mustInit(args ...string) result {
	s.t.Helper()
	r := s.haInit(args...)
	s.t.Logf("ha init %s: exit code %d after %s\n%s%s", strings.Join(args, " "), r.code, r.took.Round(time.Millisecond),
		r.stderr, r.stdout)
	if r.code != 0 {
		s.t.Fatalf("ha init failed")
	}
	return r
}

// path returns the path of a file in the site's folder.
func (s *site) path(name string) string { return filepath.Join(s.dir, name) }

// api returns a client with the kubeconfig that ha init wrote. It connects through the load balancer.
func (s *site) api() *kube.Cluster {
	s.t.Helper()
	kubeconfig, err := os.ReadFile(s.path("kubeconfig"))
	if err != nil {
		s.t.Fatal(err)
	}
	cluster, err := kube.Connect(kubeconfig, nil)
	if err != nil {
		s.t.Fatal(err)
	}
	return cluster
}

// eventually waits until a condition returns no error, for at most three minutes.
func (s *site) eventually(what string, condition func(context.Context) error) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), 3*time.Minute)
	defer cancel()
	if err := kube.Wait(ctx, 200*time.Millisecond, condition); err != nil {
		s.t.Fatalf("waiting until %s: %v", what, err)
	}
}

// without returns a copy of the list without these names.
func without(list []string, names ...string) []string {
	return slices.DeleteFunc(slices.Clone(list), func(name string) bool { return slices.Contains(names, name) })
}

func absolute(t *testing.T, path string) string {
	t.Helper()
	p, err := filepath.Abs(path)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// testWriter logs the lab's output, such as the progress of building images.
type testWriter struct{ t *testing.T }

func (w testWriter) Write(p []byte) (int, error) {
	w.t.Log(strings.TrimRight(string(p), "\n"))
	return len(p), nil
}
