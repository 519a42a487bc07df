package execute

import (
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"syscall"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/loop"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/backup"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
)

func TestACopyDoesNotUseTheAddressOfItsOriginal(t *testing.T) {
	parse := func(spec string) config.Object {
		object, err := config.ParseObject([]byte("spec: " + spec))
		if err != nil {
			t.Fatal(err)
		}
		return object
	}
	external := parse("{api: {externalAddress: 10.0.0.1}}")
	virtual := func(address string) config.Object {
		return parse("{network: {controlPlaneLoadBalancing: {enabled: true, keepalived: {vrrpInstances: [{virtualIPs: [" + address + "/24]}]}}}}")
	}
	for name, c := range map[string]struct {
		backup, file config.Object
		lb           config.LoadBalancer
		want         string // externalAddress and the virtual address
	}{
		"in place":                     {external, nil, config.LoadBalancer{Address: "10.0.0.1"}, "10.0.0.1"},
		"without a load balancer":      {external, nil, config.LoadBalancer{Address: "10.0.0.2", None: true}, ""},
		"with k0s's own":               {external, virtual("10.0.0.2"), config.LoadBalancer{Address: "10.0.0.2", CPLB: true}, "10.0.0.2"},
		"another virtual address":      {virtual("10.0.0.1"), virtual("10.0.0.2"), config.LoadBalancer{Address: "10.0.0.2", CPLB: true}, "10.0.0.2"},
		"HAProxy instead of k0s's own": {virtual("10.0.0.1"), nil, config.LoadBalancer{Address: "10.0.0.2"}, ""},
		"in place, with k0s's own":     {virtual("10.0.0.1"), nil, config.LoadBalancer{Address: "10.0.0.1", CPLB: true}, "10.0.0.1"},
	} {
		file := &config.File{Cluster: &config.Cluster{K0s: config.K0s{Config: c.file}}, LoadBalancer: &c.lb}
		settings := restoredSettings(&backup.File{Settings: c.backup}, file)
		if got := settings.ExternalAddress() + settings.VirtualAddress(); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestChooseVersion(t *testing.T) {
	const v34, v35, v36 = "v1.34.1+k0s.0", "v1.35.4+k0s.0", "v1.36.3+k0s.0"
	for name, c := range map[string]struct {
		backup  string
		wants   config.K0s
		running string
		keep    bool
		want    string // or part of the error
	}{
		"an upgrade is undone":     {v35, config.K0s{Version: v36}, v36, false, v35},
		"from k0s backup":          {"", config.K0s{}, v36, false, v36},
		"the file's version stays": {v35, config.K0s{Version: v36}, "", true, v36},
		"the backup is too old":    {v34, config.K0s{}, v36, true, "can't run a backup"},
		"the backup is too new":    {v36, config.K0s{}, v35, true, "can't run a backup"},
		"other pinned checksums":   {v35, config.K0s{Version: v36, SHA256: map[string]string{}}, v36, false, "checksums"},
	} {
		got, err := chooseVersion(c.backup, c.wants, c.running, c.keep)
		if err == nil && got != c.want || err != nil && (c.want[0] == 'v' || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: got %s, %v", name, got, err)
		}
	}
}

func TestRestoreRefusesDataThatHasJustAppeared(t *testing.T) {
	site := newFakeSite(t, 0)
	e := site.executor()
	p := mustPlan(t, e, restoreOf(e))
	site.ControlPlane(cp1IP)
	answerOn(site.Hosts[cp1IP], "du -sckL", "1024")
	answerOn(site.Hosts[cp1IP], "df -Pk", "10000000")
	if err := e.explain(loop.Apply(t.Context(), e, restoreOf(e), p)); cli.ExitCode(err) != cli.ExitRetry {
		t.Errorf("got %v", err)
	}
	site.expectOnlyReads()
}

func TestRestoreRefusesAHostThatRunsAWorker(t *testing.T) {
	site := newFakeSite(t, 0)
	site.Hosts[cp1IP].State.Services[k0s.WorkerService] = "active"
	e := site.executor()
	_, err := loop.Plan(t.Context(), e, restoreOf(e))
	if cli.ExitCode(err) != cli.ExitRefused || !strings.Contains(err.Error(), cp1IP) {
		t.Errorf("got %v", err)
	}
}

func TestRestoreRefusesTheAddressOfAnotherCluster(t *testing.T) {
	other := httptest.NewTLSServer(http.NotFoundHandler())
	defer other.Close()
	site := newFakeSite(t, 0)
	site.Hosts[cp1IP].Dial = func(network, address string) (net.Conn, error) {
		if address != balancerIP+":6443" {
			return nil, syscall.ECONNREFUSED
		}
		return net.Dial(network, other.Listener.Addr().String())
	}
	e := site.executor()
	_, err := loop.Plan(t.Context(), e, restoreOf(e))
	if cli.ExitCode(err) != cli.ExitRefused || !strings.Contains(err.Error(), "another cluster runs at "+balancerIP) {
		t.Errorf("got %v", err)
	}
	site.expectOnlyReads()
}

func TestRestoreOnlyAnnouncesTheFilesThatItWrites(t *testing.T) {
	e := newFakeSite(t, 0).executor()
	e.Backup.ConfigFiles = map[string]k0s.ConfigFile{"/etc/k0s/audit.yaml": {}}
	p := mustPlan(t, e, restoreOf(e))
	if all, last := e.DescribeRestore(p), e.DescribeRestore(p[2:]); len(all) != 1 || len(last) != 0 {
		t.Errorf("got %q, and %q for only the last stage", all, last)
	}
}

func TestTheBackupsKeyReplacesTheOneInTheClusterFile(t *testing.T) {
	const key, own = "/etc/k0s/encryption.yaml", "/etc/k0s/tls.key"
	settings, err := config.ParseObject([]byte("spec: {api: {extraArgs: {encryption-provider-config: " + key +
		", tls-private-key-file: " + own + "}}}"))
	if err != nil {
		t.Fatal(err)
	}
	file := &backup.File{Settings: settings}
	file.ConfigFiles = map[string]k0s.ConfigFile{key: {}, own: {}}
	h := &config.HostEntry{Files: []*config.UploadFile{{Dst: key, Data: "newer"}, {Dst: own, Data: "its own"}}}
	if err := PreferBackupFiles([]*config.HostEntry{h}, file); err != nil || len(h.Files) != 1 || h.Files[0].Dst != own {
		t.Errorf("got %v and %d files, want only %s", err, len(h.Files), own)
	}
}
