//go:build e2e && bench

package e2e

import (
	"bufio"
	"bytes"
	"context"
	"crypto/ed25519"
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"runtime/debug"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/kubectl-ha/kubectl-ha/test/apiload"
	"github.com/kubectl-ha/kubectl-ha/test/lab"
)

// TestBenchUpdate measures ha apply on three controllers under load. It repeats each change until clients have sent enough requests.
func TestBenchUpdate(t *testing.T) {
	s := newSite(t, "guide")
	s.write(clusterFile{members: controller(guide...)})
	s.mustInit()
	s.checkUpdated()
	var table strings.Builder
	measure := func(name string, requests, code int, change func(round int)) {
		var sent, failed int
		var took []time.Duration
		for round := 1; round == 1 || sent < requests; round++ {
			change(round)
			report := s.underLoad(func() { took = append(took, s.apply(code).took.Round(100*time.Millisecond)) })
			sent, failed = sent+report.Requests, failed+len(report.Failures)
		}
		fmt.Fprintf(&table, "\n%-16s %d of %d requests failed; took %v", name, failed, sent, took)
	}
	defer func() { t.Log(table.String()) }()
	measure("nothing", 300, 0, func(int) {})
	measure("a typo", 0, 3, func(int) { s.writeAPIArguments("event-tttl: 2h") })
	measure("an invalid file", 10_000, 1, func(int) { s.writeAPIArguments("audit-policy-file: /etc/issue") })
	measure("a flag", 20_000, 0, func(round int) { s.writeAPIArguments(fmt.Sprintf("event-ttl: %dh", round)) })
	current := k0sExecutable
	measure("another k0s", 20_000, 0, func(int) {
		next := s.otherK0s(current)
		s.editFile(current, next)
		current = next
	})
}

// TestBenchUpdateDistant counts the 503 responses of API servers that shut down, with 20 ms between the hosts. They hit
// requests that arrive just before the server tells its clients to reconnect. The first retry has to succeed.
func TestBenchUpdateDistant(t *testing.T) {
	s := newSite(t, "guide")
	s.write(clusterFile{members: controller(guide...)})
	s.mustInit()
	s.delay(20 * time.Millisecond)
	config, err := clientcmd.BuildConfigFromFlags("", s.path("kubeconfig"))
	s.must(err)
	const oneRetry = 1900 * time.Millisecond // the header asks for a pause of one second
	load, err := apiload.Start(t.Context(), apiload.Config{API: config, Clients: 3, ClientRate: 30, Timeout: oneRetry})
	s.must(err)
	s.writeAPIArguments("event-ttl: 2h")
	s.killedAt("update-controllers: restarting", haApply, "--yes")
	s.apply(0)
	report := load.Stop()
	t.Log(report)
	if len(report.Failures) > 0 {
		t.Error("requests failed")
	}
}

// TestBenchUpdateWorkers measures a dry run and ha status with 200 workers. They're simulated: SSH servers in this process repeat the responses of one real
// worker.
func TestBenchUpdateWorkers(t *testing.T) {
	const workers = 200
	s := newSite(t, guide[0], "worker-1", loadBalancer)
	s.write(clusterFile{members: append(controller(guide[0]), worker("worker-1")...)})
	s.mustInit()
	_, key, err := ed25519.GenerateKey(nil)
	s.must(err)
	signer, err := ssh.NewSignerFromKey(key)
	s.must(err)
	r := &replay{host: s.host("worker-1"), config: &ssh.ServerConfig{NoClientAuth: true}}
	r.config.AddHostKey(signer)
	realAddress := regexp.MustCompile(`\b` + regexp.QuoteMeta(r.host.Address().String()) + `\b`)
	var entries strings.Builder
	for i := range workers {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		s.must(err)
		defer listener.Close()
		address := fmt.Sprint("198.18.0.", i+1) // ha apply refuses hosts that have the same one
		go r.serve(t.Context(), listener, func(output string) string {
			return realAddress.ReplaceAllString(strings.ReplaceAll(output, r.host.Name(), fmt.Sprint("simulated-", i)), address)
		})
		fmt.Fprintf(&entries, "    - {role: worker, privateAddress: %s, environment: {A: b}, k0sBinaryPath: %s, ssh: {address: 127.0.0.1, port: %d, keyPath: %s, hostKey: %s}}\n",
			address, k0sExecutable, listener.Addr().(*net.TCPAddr).Port, s.KeyPath(), bytes.TrimSpace(ssh.MarshalAuthorizedKey(signer.PublicKey())))
	}
	s.editFile("  k0s:\n", entries.String()+"  k0s:\n")
	shrink(t)
	result := s.apply(0, "--dry-run")
	s.says(result, fmt.Sprintf("and %d more", workers-9))
	t.Logf("a dry run with %d workers took %s and %d MB", workers, result.took.Round(100*time.Millisecond), result.maxRSS/1e6)

	s.addSimulatedNodes(workers, r.host.Address())
	result = s.status(1, "-f", "cluster.yaml") // the workers lack their environment
	s.says(result, fmt.Sprintf("%[1]d/%[1]d ready", workers+1))
	if t.Logf("ha status with %d workers took %s", workers, result.took.Round(100*time.Millisecond)); result.took > 20*time.Second {
		t.Error("that's more than 20 s")
	}
}

// addSimulatedNodes creates Nodes that are ready for 50 s. The API server's requests for all of them go to one real kubelet.
func (s *site) addSimulatedNodes(count int, kubelet netip.Addr) {
	client := s.api().Client
	for i := range count {
		_, err := client.CoreV1().Nodes().Create(s.t.Context(), &corev1.Node{
			ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint("simulated-", i)},
			Status: corev1.NodeStatus{
				Conditions:      []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}},
				Addresses:       []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: kubelet.String()}},
				DaemonEndpoints: corev1.NodeDaemonEndpoints{KubeletEndpoint: corev1.DaemonEndpoint{Port: 10250}},
			},
		}, metav1.CreateOptions{})
		s.must(err)
	}
}

// shrink frees this process's unused memory, and resets its peak. Linux counts that peak, which includes earlier tests, for
// the programs that this process starts.
func shrink(t *testing.T) {
	t.Helper()
	debug.FreeOSMemory()
	resetPeak(t)
}

// replay runs each command once on a real host, and then repeats its output.
type replay struct {
	host    *lab.Host
	config  *ssh.ServerConfig
	outputs sync.Map
}

// serve accepts connections. The function disguise turns the real host's output into that of the simulated one.
func (r *replay) serve(ctx context.Context, listener net.Listener, disguise func(string) string) {
	conn, err := listener.Accept()
	if err != nil {
		return
	}
	go r.serve(ctx, listener, disguise)
	defer conn.Close()
	_, channels, requests, err := ssh.NewServerConn(conn, r.config)
	if err != nil {
		return
	}
	go ssh.DiscardRequests(requests)
	for c := range channels {
		if channel, requests, err := c.Accept(); err == nil {
			go r.respond(ctx, channel, requests, disguise)
		}
	}
}

// endOfQuery matches the end of a script for the shell that stays open, with the mark that ends its output.
var endOfQuery = regexp.MustCompile(`\$error" '\n(\w+)\n'\n$`)

// endOfGreeting matches the line that every command prints first.
var endOfGreeting = regexp.MustCompile(`^\s*.*\n`)

// clockFact matches a host's time. If that were repeated too, ha apply would refuse the hosts because of their clocks.
var clockFact = regexp.MustCompile(`(?m)^clock [\d.]+$`)

func (r *replay) respond(ctx context.Context, channel ssh.Channel, requests <-chan *ssh.Request, disguise func(string) string) {
	defer channel.Close()
	request := <-requests
	if request == nil { // a spare session
		return
	}
	var payload struct{ Command string }
	ssh.Unmarshal(request.Payload, &payload)
	request.Reply(true, nil)
	var stdin, greeting string
	for lines := bufio.NewScanner(channel); lines.Scan(); {
		stdin += lines.Text() + "\n"
		if mark := endOfQuery.FindStringSubmatch(stdin); mark != nil {
			out, _ := r.run(ctx, payload.Command, strings.ReplaceAll(stdin, mark[1], "THE-MARK"), disguise)
			// Each query runs in a new shell here, but a real one only prints the end of its greeting once.
			fmt.Fprintln(channel, strings.ReplaceAll(strings.TrimPrefix(out, greeting), "THE-MARK", mark[1]))
			stdin, greeting = "", endOfGreeting.FindString(out)
		}
	}
	out, err := r.run(ctx, payload.Command, stdin, disguise)
	fmt.Fprintln(channel, out)
	var exit struct{ Status uint32 }
	if err != nil {
		exit.Status = 1
	}
	channel.SendRequest("exit-status", false, ssh.Marshal(exit))
}

func (r *replay) run(ctx context.Context, command, stdin string, disguise func(string) string) (string, error) {
	const latency = 100 * time.Millisecond // of the network and the command
	run, _ := r.outputs.LoadOrStore(command+stdin, sync.OnceValues(func() (string, error) {
		return r.host.Exec(ctx, command, strings.NewReader(stdin))
	}))
	out, err := run.(func() (string, error))()
	time.Sleep(latency)
	return disguise(clockFact.ReplaceAllString(out, fmt.Sprint("clock ", time.Now().Unix()))), err
}
