//go:build e2e && bench

package e2e

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/test/apiload"
)

// bench is a control plane with one controller, behind load balancers that the syncer updates. The benchmarks add EtcdMembers
// that have no host of their own. Their addresses also belong to the controller, so its API server passes HAProxy's health checks
// there.
type bench struct {
	*site
	config    *rest.Config
	client    kubernetes.Interface
	cluster   *kube.Cluster
	member    uint64 // the etcd member ID of the controller
	balancers []string
	eyes      []*eye
	folder    string // credentials of the syncer's ServiceAccount
	program   string // a copy of the syncer
}

// newBench creates a lab with this many load balancers.
func newBench(t *testing.T, balancers int) *bench {
	t.Helper()
	b := &bench{}
	hosts := []string{guide[0]}
	for i := range balancers {
		name := loadBalancer
		if i > 0 {
			name = fmt.Sprintf("%s-%d", loadBalancer, i+1)
		}
		b.balancers = append(b.balancers, name)
		hosts = append(hosts, fmt.Sprintf("%s=4.%d:haproxy", name, 10+i))
	}
	b.site = newSite(t, hosts...)
	b.write(clusterFile{members: controller(guide[0]), balancers: b.balancers, more: []string{
		"address: " + b.lbAddress(), b.askForSyncer(fmt.Sprintf(", networks: [%s], maxRemovalPercent: 100", b.Subnet().Masked())),
	}})
	b.mustInit()
	b.syncerKey()
	b.folder = b.serviceAccount()
	b.program = b.unpack(haSyncer)
	var err error
	b.config, err = clientcmd.BuildConfigFromFlags("", b.path("kubeconfig"))
	b.must(err)
	unlimited := rest.CopyConfig(b.config)
	unlimited.QPS = -1
	unlimited.ContentType = "application/vnd.kubernetes.protobuf"
	b.client, err = kubernetes.NewForConfig(unlimited)
	b.must(err)
	b.cluster, b.member = b.api(), b.memberID(guide[0])
	connector := b.connector()
	for _, name := range b.balancers {
		b.eyes = append(b.eyes, &eye{host: b.connect(connector, b.ssh("root", name))})
	}
	return b
}

// unpack copies a program in pieces of 32 KiB, like containerd does when it unpacks an image. Linux can cache a file that was
// written at once in pages of 2 MiB. Then almost all of it counts as resident memory, even the parts that never run.
func (b *bench) unpack(program string) (copied string) {
	b.t.Helper()
	content, err := os.ReadFile(program)
	b.must(err)
	file, err := os.OpenFile(b.path(filepath.Base(program)), os.O_CREATE|os.O_WRONLY, 0o700)
	b.must(err)
	for piece := range slices.Chunk(content, 32<<10) {
		_, err := file.Write(piece)
		b.must(err)
	}
	b.must(file.Close())
	return file.Name()
}

// benchResync is the interval at which the syncer checks HAProxy, even if nothing has changed.
const benchResync = 10 * time.Second

// startSyncer runs the syncer for the first n load balancers, and waits until they're in sync.
func (b *bench) startSyncer(n int) *process {
	b.t.Helper()
	p := b.startProgram(b.program, b.folder, "bench", "--resync="+benchResync.String(), b.balancersFlag(n), b.apiServersFlag())
	b.awaitSynced(p, n, nil)
	return p
}

func (b *bench) balancersFlag(n int) string {
	var all []string
	for _, name := range b.balancers[:n] {
		all = append(all, "root@"+b.host(name).Address().String())
	}
	return "--load-balancers=" + strings.Join(all, ",")
}

// apiServersFlag returns the flag with the API server's address, which the manifests also set.
func (b *bench) apiServersFlag() string {
	return "--api-servers=" + b.host(guide[0]).Address().String()
}

// awaitSynced waits until each of the n load balancers has more successful syncs than before.
func (b *bench) awaitSynced(p *process, n int, before map[string]float64) {
	b.t.Helper()
	b.await("the load balancers are in sync", func(ctx context.Context) error {
		now, err := b.successes(ctx, p)
		if err == nil && len(now) < n {
			err = fmt.Errorf("only %d of them are", len(now))
		}
		for balancer, count := range now {
			if count <= before[balancer] {
				err = errors.Join(err, errors.New(balancer+" isn't"))
			}
		}
		return err
	})
}

// synced makes a change, and waits until the syncer has synced each of the n load balancers.
func (b *bench) synced(p *process, n int, change func()) {
	b.t.Helper()
	before, err := b.successes(b.t.Context(), p)
	b.must(err)
	change()
	b.awaitSynced(p, n, before)
}

// await is like eventually, but checks the condition more often.
func (b *bench) await(what string, condition func(context.Context) error) {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.t.Context(), time.Minute)
	defer cancel()
	if err := kube.Wait(ctx, 10*time.Millisecond, condition); err != nil {
		b.t.Fatalf("waiting until %s: %v", what, err)
	}
}

// successes returns the number of successful syncs of each load balancer.
func (b *bench) successes(ctx context.Context, p *process) (map[string]float64, error) {
	return b.samples(ctx, p, "ha_syncer_syncs_total", `result="success"`)
}

const maxMembers = 25

// address returns the address of the nth EtcdMember, starting at 0.
func (b *bench) address(n int) netip.Addr {
	address := b.Subnet().Masked().Addr().As4()
	address[2], address[3] = 30, byte(n+1)
	return netip.AddrFrom4(address)
}

// giveAddresses adds the addresses of all EtcdMembers to the controller's network interface.
func (b *bench) giveAddresses() {
	var command strings.Builder
	for n := range maxMembers {
		fmt.Fprintf(&command, "ip address add %s/32 dev eth0; ", b.address(n))
	}
	b.sh(guide[0], command.String())
}

func memberName(n int) string { return fmt.Sprintf("bench-%d", n) }

// addMember adds an EtcdMember with the nth address. It has the member ID of the controller, because k0s marks an EtcdMember as
// left if etcd doesn't have its ID.
func (b *bench) addMember(n int) {
	members := b.cluster.Dynamic.Resource(kube.EtcdMembersResource())
	object := &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": kube.EtcdMembersResource().GroupVersion().String(), "kind": "EtcdMember",
		"metadata": map[string]any{"name": memberName(n)}, "spec": map[string]any{"leave": false},
	}}
	_, err := members.Create(b.t.Context(), object, metav1.CreateOptions{})
	b.must(err)
	status := fmt.Sprintf(`{"status":{"memberID":"%x","peerAddress":%q}}`, b.member, b.address(n))
	_, err = members.Patch(b.t.Context(), memberName(n), types.MergePatchType, []byte(status), metav1.PatchOptions{}, "status")
	b.must(err)
}

func (b *bench) deleteMember(n int) {
	b.must(b.cluster.DeleteEtcdMember(b.t.Context(), memberName(n)))
}

func (b *bench) mark(n int, by string) {
	b.must(b.cluster.MarkEtcdMember(b.t.Context(), memberName(n), by))
}

// backends is the number of backends that contain each controller.
const backends = 4

// server is a controller's server in one backend, as HAProxy reports it.
type server struct {
	admin int // srv_admin_state
	up    bool
}

// Bits of srv_admin_state, as in pkg/haproxy.
const (
	adminMaint = 0x01 | 0x02 | 0x20
	adminDrain = 0x08 | 0x10
)

// state is a condition for the servers of a controller.
type state func(servers []server) bool

func all(is func(server) bool) state {
	return func(servers []server) bool {
		return len(servers) == backends && !slices.ContainsFunc(servers, func(s server) bool { return !is(s) })
	}
}

func serving(s server) bool { return s.up && s.admin&(adminMaint|adminDrain) == 0 }
func checked(s server) bool { return s.admin&adminMaint == 0 }
func closed(s server) bool  { return s.admin&(adminMaint|adminDrain) != 0 }
func parked(s server) bool  { return s.admin&adminMaint != 0 }

func absent(servers []server) bool { return len(servers) == 0 }

// eye reads the state of one HAProxy from its runtime API, over SSH.
type eye struct {
	host *host.Conn
	look *look // opened on first use
	// anew opens a new connection for each query. After a reload, old connections still belong to the old process.
	anew bool
}

// servers returns the servers of a controller.
func (e *eye) servers(ctx context.Context, address netip.Addr) ([]server, error) {
	if e.look == nil {
		conn, err := e.host.DialContext(ctx, "unix", haproxy.DefaultSocketPath)
		if err != nil {
			return nil, err
		}
		e.look = &look{conn, bufio.NewReader(conn)}
		if _, err := e.look.ask("prompt"); err != nil {
			e.close()
			return nil, err
		}
	}
	servers, err := e.look.servers(address)
	if err != nil || e.anew {
		e.close()
	}
	return servers, err
}

func (e *eye) close() {
	if e.look != nil {
		e.look.Close()
		e.look = nil
	}
}

// look is a connection to the runtime API in interactive mode, in which each response ends with a prompt.
type look struct {
	net.Conn
	answers *bufio.Reader
}

func (l *look) ask(command string) (answer string, err error) {
	if _, err := io.WriteString(l, command+"\n"); err != nil {
		return "", err
	}
	for !strings.HasSuffix(answer, "\n>") {
		part, err := l.answers.ReadString('>')
		if err != nil {
			return "", err
		}
		answer += part
	}
	_, err = l.answers.Discard(len(" "))
	return answer, err
}

// servers returns the servers of a controller.
func (l *look) servers(address netip.Addr) (servers []server, err error) {
	answer, err := l.ask("show servers state")
	if err != nil {
		return nil, err
	}
	if !strings.HasPrefix(answer, "1\n") {
		return nil, fmt.Errorf("HAProxy answered %q", answer)
	}
	for line := range strings.Lines(answer) {
		// be_id be_name srv_id srv_name srv_addr srv_op_state srv_admin_state ...
		fields := strings.Fields(line)
		if len(fields) < 7 || fields[4] != address.String() {
			continue
		}
		admin, err := strconv.Atoi(fields[6])
		if err != nil {
			return nil, fmt.Errorf("reading %q: %w", line, err)
		}
		servers = append(servers, server{admin: admin, up: fields[5] == "2"})
	}
	return servers, nil
}

// interval is the time between two queries while waiting for a change. The measured times can be too long by this much.
const interval = 4 * time.Millisecond

// moments are the durations of a change: making it, and then the time until the last load balancer showed it and completed it.
type moments struct{ making, shown, complete time.Duration }

// time makes a change to a controller, and waits until the first n load balancers have shown and completed it.
func (b *bench) time(n int, address netip.Addr, shown, complete state, change func()) moments {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.t.Context(), time.Minute)
	defer cancel()
	watched := make(chan seen)
	for _, e := range b.eyes[:n] {
		_, err := e.servers(ctx, address)
		b.must(err)
		go func() { watched <- e.watch(ctx, address, shown, complete) }()
	}
	start := time.Now()
	change()
	made := time.Now()
	m := moments{making: made.Sub(start)}
	for range n {
		s := <-watched
		b.must(s.err)
		m.shown, m.complete = max(m.shown, s.shown.Sub(made)), max(m.complete, s.complete.Sub(made))
	}
	return m
}

// seen is when one HAProxy showed and completed a change.
type seen struct {
	shown, complete time.Time
	err             error
}

// watch polls HAProxy until it has completed a change.
func (e *eye) watch(ctx context.Context, address netip.Addr, shown, complete state) (s seen) {
	defer e.close()
	for pause := interval; s.complete.IsZero(); time.Sleep(pause) {
		servers, err := e.servers(ctx, address)
		now := time.Now()
		switch {
		case ctx.Err() != nil:
			return seen{err: fmt.Errorf("waiting for HAProxy on %s: %w, last seen: %+v, %w", e.host.Name(), ctx.Err(), servers, err)}
		case err != nil:
			continue // HAProxy is reloading
		}
		if s.shown.IsZero() && shown(servers) {
			s.shown, pause = now, 5*interval
		}
		if !s.shown.IsZero() && complete(servers) {
			s.complete = now
		}
	}
	return s
}

// spread returns the median and the 99th percentile.
func spread(durations []time.Duration) (p50, p99 time.Duration) {
	sorted := slices.Sorted(slices.Values(durations))
	return apiload.Percentile(sorted, 50), apiload.Percentile(sorted, 99)
}

func milliseconds(d time.Duration) string { return strconv.FormatInt(d.Milliseconds(), 10) + " ms" }
