//go:build e2e

package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"
	authenticationv1 "k8s.io/api/authentication/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/kubectl-ha/kubectl-ha/manifests"
	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/lbclient"
	"github.com/kubectl-ha/kubectl-ha/pkg/lbhelper/wire"
	"github.com/kubectl-ha/kubectl-ha/syncer"
)

// haSyncer is the syncer, which `make e2e` builds before the tests.
const haSyncer = "../../bin/ha-syncer"

// helperPath is the path of the syncer's helper on the load balancer.
const helperPath = "/usr/local/lib/kubectl-ha/ha-lb-helper"

// askForSyncer returns the line of a cluster file that enables the syncer.
func (s *site) askForSyncer(more string) string {
	s.t.Helper()
	return fmt.Sprintf("syncer: {enabled: true, imageArchive: %s%s}", s.syncerArchive(), more)
}

// syncerArchive builds the syncer's image as a release does, with all architectures, and returns the archive's path. Only
// the first call takes long.
func (s *site) syncerArchive() string {
	s.t.Helper()
	s.must(makeImage())
	return absolute(s.t, "../../bin/e2e/ha-syncer.tar")
}

// syncerKey returns the syncer's SSH key, which ha init created. It also writes the content of the syncer's Secret to files.
func (s *site) syncerKey() ssh.Signer {
	s.t.Helper()
	secret, err := s.api().Client.CoreV1().Secrets(manifests.Namespace).Get(s.t.Context(), manifests.Secret, metav1.GetOptions{})
	s.must(err)
	for name, content := range secret.Data {
		s.must(os.WriteFile(s.path(name), content, 0o600))
	}
	signer, err := ssh.ParsePrivateKey(secret.Data[manifests.SecretKey])
	s.must(err)
	return signer
}

func (s *site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// login connects to the load balancer with the syncer's key, and verifies the host key with the Secret's known_hosts.
func (s *site) login(user string, key ssh.Signer) *ssh.Client {
	s.t.Helper()
	check, err := knownhosts.New(s.path(manifests.SecretKnownHosts))
	s.must(err)
	client, err := ssh.Dial("tcp", netip.AddrPortFrom(s.host(loadBalancer).Address(), 22).String(), &ssh.ClientConfig{
		User: user, Auth: []ssh.AuthMethod{ssh.PublicKeys(key)}, HostKeyCallback: check,
		HostKeyAlgorithms: []string{ssh.KeyAlgoED25519}, Timeout: 10 * time.Second,
	})
	s.must(err)
	s.t.Cleanup(func() { client.Close() })
	return client
}

// checkKey checks that the syncer's SSH key can't be used for anything except running the helper.
func (s *site) checkKey(user string, key ssh.Signer) {
	client := s.login(user, key)
	for name, start := range map[string]func(*ssh.Session) error{
		"a shell":          (*ssh.Session).Shell,
		"a command":        func(session *ssh.Session) error { return session.Start("id; cat /etc/shadow; touch /run/owned") },
		"a subsystem":      func(session *ssh.Session) error { return session.RequestSubsystem("sftp") },
		"an upload by scp": func(session *ssh.Session) error { return session.Start("scp -t /run/owned") },
	} {
		session, err := client.NewSession()
		s.must(err)
		var stdout bytes.Buffer
		session.Stdout, session.Stdin = &stdout, strings.NewReader("id\ncat /etc/shadow\n")
		if err := start(session); err != nil {
			continue // refused by sshd
		}
		done := make(chan error, 1)
		go func() { done <- session.Wait() }()
		select {
		case <-done:
		case <-time.After(10 * time.Second):
			s.t.Errorf("%s hangs", name)
		}
		session.Close()
		if said := stdout.String(); strings.Contains(said, "uid=") || strings.Contains(said, "root:") {
			s.t.Errorf("%s was allowed: %s", name, said)
		}
	}
	if out := s.sh(loadBalancer, "ls /run/owned 2>/dev/null || true"); out != "" {
		s.t.Errorf("a file was created: %s", out)
	}
	session, err := client.NewSession()
	s.must(err)
	if err := session.RequestPty("xterm", 24, 80, nil); err == nil {
		s.t.Error("a terminal was allocated")
	}
	if err := session.Setenv("LD_PRELOAD", "/tmp/x.so"); err == nil {
		s.t.Error("the environment can be set")
	}
	for what, address := range map[string]string{"tcp": s.host(guide[0]).Address().String() + ":6443", "unix": haproxy.DefaultSocketPath} {
		if conn, err := client.Dial(what, address); err == nil {
			conn.Close()
			s.t.Errorf("a connection to %s was forwarded", address)
		}
	}
	for what, address := range map[string]string{"tcp": "127.0.0.1:7777", "unix": "/run/owned.sock"} {
		if listener, err := client.Listen(what, address); err == nil {
			listener.Close()
			s.t.Errorf("the host listens on %s", address)
		}
	}
	x11 := struct {
		Single           bool
		Protocol, Cookie string
		Screen           uint32
	}{Protocol: "MIT-MAGIC-COOKIE-1", Cookie: strings.Repeat("0", 32)}
	for request, payload := range map[string][]byte{"auth-agent-req@openssh.com": nil, "x11-req": ssh.Marshal(x11)} {
		if given, err := session.SendRequest(request, true, payload); err == nil && given {
			s.t.Errorf("%s was allowed", request)
		}
	}
	tunnel := ssh.Marshal(struct{ Mode, Unit uint32 }{1, 0x7fffffff}) // point to point, any device
	if channel, _, err := client.OpenChannel("tun@openssh.com", tunnel); err == nil {
		channel.Close()
		s.t.Error("a tunnel was opened")
	}
}

// checkStolenKey changes HAProxy without pause over three connections. ha init must still get its turn.
func (s *site) checkStolenKey(key ssh.Signer) {
	server := func(name string, active bool) wire.BackendServer {
		return wire.BackendServer{Name: name, Address: s.host(name).Address(), Active: active}
	}
	ctx, stop := context.WithCancel(s.t.Context())
	var thieves sync.WaitGroup
	for range 3 {
		client := lbclient.Client{Client: s.login("root", key)}
		thieves.Go(func() {
			for active := false; ctx.Err() == nil; active = !active {
				_, err := client.Apply(ctx, []wire.BackendServer{server(guide[0], true), server(guide[1], active)})
				if err != nil && wire.KindOf(err) == "" && ctx.Err() == nil {
					s.t.Error(err)
					return
				}
			}
		})
	}
	s.t.Logf("ha init took %s", s.mustInit().took)
	stop()
	thieves.Wait()
	s.mustInit() // corrects the last change
}

// checkHelper checks that the helper refuses invalid and dangerous requests, and changes nothing.
func (s *site) checkHelper(user string, key ssh.Signer) {
	before := s.sh(loadBalancer, "sha256sum /etc/haproxy/haproxy.cfg")
	client := s.login(user, key)
	address := s.host(guide[0]).Address()
	for name, c := range map[string]struct {
		request string
		kind    wire.Kind
	}{
		"a newline in a name": {fmt.Sprintf(`{"apply":{"servers":[{"name":"a\n    server b 192.0.2.1:1","address":"%s","active":true}]}}`, address), wire.Failed},
		"a port":              {fmt.Sprintf(`{"apply":{"servers":[{"name":"a","address":"%s","port":22,"active":true}]}}`, address), wire.Failed},
		"another network":     {`{"apply":{"servers":[{"name":"a","address":"192.0.2.1","active":true}]}}`, wire.Refused},
		"HAProxy itself":      {fmt.Sprintf(`{"apply":{"servers":[{"name":"a","address":"127.0.0.1","active":true},{"name":"b","address":"%s","active":true}]}}`, address), wire.Refused},
		"no servers":          {`{"apply":{"servers":[]}}`, wire.Refused},
		"reading a file":      {`{"read":{"path":"/etc/shadow"}}`, wire.Failed},
	} {
		var r wire.Response
		s.eventually("the syncer's pods don't lock HAProxy", func(context.Context) error {
			session, err := client.NewSession()
			s.must(err)
			defer session.Close()
			session.Stdin = strings.NewReader(c.request)
			out, err := session.Output("ignored")
			s.must(err)
			r = wire.Response{}
			s.must(json.Unmarshal(out, &r))
			if r.Error != nil && r.Error.Kind == wire.Busy {
				return r.Error
			}
			return nil
		})
		if r.Error == nil || r.Error.Kind != c.kind {
			s.t.Errorf("%s: %+v", name, r)
		}
	}
	if after := s.sh(loadBalancer, "sha256sum /etc/haproxy/haproxy.cfg"); after != before {
		s.t.Error("the file was changed")
	}
}

// serviceAccount returns a folder with the credentials of the syncer's ServiceAccount, like the one in a pod.
func (s *site) serviceAccount() string {
	s.t.Helper()
	cluster := s.api()
	token, err := cluster.Client.CoreV1().ServiceAccounts("kubectl-ha").CreateToken(s.t.Context(), "ha-syncer", &authenticationv1.TokenRequest{}, metav1.CreateOptions{})
	s.must(err)
	kubeconfig, err := clientcmd.LoadFromFile(s.path("kubeconfig"))
	s.must(err)
	folder := s.path("serviceaccount")
	s.must(os.MkdirAll(folder, 0o700))
	for name, content := range map[string][]byte{
		"token": []byte(token.Status.Token), "namespace": []byte("kubectl-ha"),
		"ca.crt": kubeconfig.Clusters[kubeconfig.Contexts[kubeconfig.CurrentContext].Cluster].CertificateAuthorityData,
	} {
		s.must(os.WriteFile(filepath.Join(folder, name), content, 0o600))
	}
	return folder
}

// log collects the output of a process.
type log struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *log) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *log) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// process is a running syncer.
type process struct {
	said *log
	url  string
	pid  int
	// stop interrupts the process, and kill kills it. Both wait until it has exited.
	stop, kill func()
}

// startSyncer runs the syncer as a local process, with the permissions of its ServiceAccount. It runs until stop is called or the
// test ends. The flags override the default ones.
func (s *site) startSyncer(folder, identity string, flags ...string) *process {
	s.t.Helper()
	return s.startProgram(haSyncer, folder, identity, flags...)
}

func (s *site) startProgram(program, folder, identity string, flags ...string) *process {
	s.t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	s.must(err)
	listen := listener.Addr().String()
	s.must(listener.Close())
	p := &process{said: &log{}, url: "http://" + listen}
	command := exec.Command(absolute(s.t, program), append([]string{"--load-balancers=root@" + s.lbAddress(), "--service-account=" + folder,
		"--ssh-key=" + s.path("ssh-privatekey"), "--known-hosts=" + s.KnownHosts(), "--identity=" + identity, "--listen=" + listen, "--resync=3s"}, flags...)...)
	command.Stderr = p.said
	s.must(command.Start())
	p.pid = command.Process.Pid
	var killed bool
	p.stop = sync.OnceFunc(func() {
		_ = command.Process.Signal(os.Interrupt)
		if err := command.Wait(); err != nil && !killed {
			s.t.Errorf("the syncer failed: %v", err)
		}
	})
	p.kill = func() {
		killed = true
		_ = command.Process.Kill()
		p.stop()
	}
	s.t.Cleanup(func() {
		p.stop()
		if s.t.Failed() {
			s.keepLog("syncer-"+identity, p.said.String())
		}
	})
	return p
}

// samples returns the values of a metric whose labels contain a text. The keys are all labels of a value.
func (s *site) samples(ctx context.Context, p *process, metric, label string) (map[string]float64, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, p.url+"/metrics", nil)
	s.must(err)
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		return nil, err
	}
	samples := map[string]float64{}
	for line := range strings.Lines(string(text)) {
		line = strings.Replace(line, metric+" ", metric+"{} ", 1) // it has no labels
		labels, found := strings.CutPrefix(line, metric+"{")
		labels, value, ok := strings.Cut(labels, "} ")
		if !found || !ok || !strings.Contains(labels, label) {
			continue
		}
		if samples[labels], err = strconv.ParseFloat(strings.TrimSpace(value), 64); err != nil {
			return nil, err
		}
	}
	return samples, nil
}

// syncs returns the number of successful syncs.
func (s *site) syncs(ctx context.Context, p *process) (count float64, err error) {
	samples, err := s.samples(ctx, p, "ha_syncer_syncs_total", `result="success"`)
	for _, n := range samples {
		count += n
	}
	return count, err
}

// awaitSyncs waits for two more successful syncs.
func (s *site) awaitSyncs(p *process) {
	s.t.Helper()
	before, err := s.syncs(s.t.Context(), p)
	s.must(err)
	s.eventually("the syncer has synced twice", func(ctx context.Context) error {
		now, err := s.syncs(ctx, p)
		if err == nil && now < before+2 {
			err = fmt.Errorf("%v syncs, %v before", now, before)
		}
		return err
	})
}

// syncerStatus returns the status of the load balancer that the syncer reports.
func (s *site) syncerStatus(ctx context.Context) (status syncer.Status, err error) {
	configMap, err := s.api().Client.CoreV1().ConfigMaps("kubectl-ha").Get(ctx, syncer.StatusConfigMap, metav1.GetOptions{})
	if err != nil {
		return status, err
	}
	for _, text := range configMap.Data {
		err = json.Unmarshal([]byte(text), &status)
	}
	return status, err
}

// stateOf returns the state of a controller's server in the Kubernetes API's backend, or "absent".
func (s *site) stateOf(name string) string {
	for _, fields := range s.stats(loadBalancer, "kubeAPI_backend") {
		if fields["addr"] == net.JoinHostPort(s.host(name).Address().String(), "6443") {
			return fields["status"]
		}
	}
	return "absent"
}

func (s *site) awaitState(name, want string) time.Duration {
	s.t.Helper()
	start := time.Now()
	s.eventually(name+" is "+want, func(context.Context) error {
		if got := s.stateOf(name); got != want {
			return fmt.Errorf("it is %s", got)
		}
		return nil
	})
	return time.Since(start)
}

// needsContainers skips the test if the Nodes can't run containers, like those of the stand-in for k0s. The other subtests run
// the syncer as a process.
func (s *site) needsContainers() {
	if s.simulated() {
		s.t.Skip("the stand-in for k0s runs no containers")
	}
}

// simulated returns whether the kubelets only report pods as running.
func (s *site) simulated() bool {
	nodes, err := s.api().Client.CoreV1().Nodes().List(s.t.Context(), metav1.ListOptions{})
	s.must(err)
	return strings.HasPrefix(nodes.Items[0].Status.NodeInfo.ContainerRuntimeVersion, "simulated:")
}

// checkPods checks that the syncer's pods revert manual changes. Then it scales them to zero, so that they don't interfere with
// other subtests.
func (s *site) checkPods() {
	s.needsContainers()
	pods, err := s.api().Client.CoreV1().Pods(manifests.Namespace).List(s.t.Context(), metav1.ListOptions{})
	s.must(err)
	for _, pod := range pods.Items {
		for _, status := range pod.Status.ContainerStatuses {
			s.t.Logf("%s on %s: ready %v, restarts %d, %s", pod.Name, pod.Spec.NodeName, status.Ready, status.RestartCount, status.ImageID)
			if !status.Ready {
				s.t.Errorf("%s isn't ready", pod.Name)
			}
		}
	}
	s.checkAllWrong()
	s.checkPodOfLeader()
	s.checkPortForward()
	scale := []byte(`{"spec":{"replicas":0}}`)
	_, err = s.api().Client.AppsV1().Deployments(manifests.Namespace).Patch(s.t.Context(), manifests.Deployment, types.MergePatchType, scale, metav1.PatchOptions{})
	s.must(err)
	s.eventually("no pod is left", func(ctx context.Context) error {
		pods, err := s.api().Client.CoreV1().Pods(manifests.Namespace).List(ctx, metav1.ListOptions{})
		if err == nil && len(pods.Items) > 0 {
			err = fmt.Errorf("%d pods", len(pods.Items))
		}
		return err
	})
}

// checkPodOfLeader deletes the leader's pod, and checks that another pod takes over.
func (s *site) checkPodOfLeader() {
	leader := func(ctx context.Context) (string, error) {
		lease, err := s.api().Client.CoordinationV1().Leases(manifests.Namespace).Get(ctx, kube.SyncerLease, metav1.GetOptions{})
		if err != nil || lease.Spec.HolderIdentity == nil {
			return "", err
		}
		return *lease.Spec.HolderIdentity, nil
	}
	before, err := leader(s.t.Context())
	s.must(err)
	s.must(s.api().Client.CoreV1().Pods(manifests.Namespace).Delete(s.t.Context(), before, metav1.DeleteOptions{}))
	start := time.Now()
	s.eventually("another pod is the leader", func(ctx context.Context) error {
		now, err := leader(ctx)
		if err == nil && (now == "" || now == before) {
			err = fmt.Errorf("the leader is %q", now)
		}
		return err
	})
	s.t.Logf("another pod became the leader after %v", time.Since(start))
	s.setMaintenance(guide[1])
	s.t.Logf("up again after %v", s.awaitState(guide[1], "UP"))
}

// checkOverlay installs the syncer again, with `kubectl apply -k` instead of ha init.
func (s *site) checkOverlay(user string) {
	s.needsContainers()
	folder, err := filepath.EvalSymlinks(filepath.Dir(s.path("overlay")))
	s.must(err)
	folder = filepath.Join(folder, "overlay")
	s.must(os.MkdirAll(folder, 0o700))
	up, err := filepath.Rel(folder, absolute(s.t, "../../manifests"))
	s.must(err)
	overlay := fmt.Sprintf("resources: [%[1]s/base]\ncomponents: [%[1]s/components/networkpolicy]\n"+
		"images: [{name: ghcr.io/kubectl-ha/ha-syncer, newTag: e2e}]\nconfigMapGenerator:\n- name: ha-syncer-config\n  namespace: %[2]s\n"+
		"  behavior: merge\n  literals: [loadBalancers=%[3]s@%[4]s]\n", up, manifests.Namespace, user, s.lbAddress())
	s.must(os.WriteFile(filepath.Join(folder, "kustomization.yaml"), []byte(overlay), 0o600))
	deployments := s.api().Client.AppsV1().Deployments(manifests.Namespace)
	s.must(deployments.Delete(s.t.Context(), manifests.Deployment, metav1.DeleteOptions{}))
	out, err := exec.CommandContext(s.t.Context(), k0sExecutable, "kubectl", "--kubeconfig", s.path("kubeconfig"), "apply", "-k", folder).CombinedOutput()
	if err != nil {
		s.t.Fatalf("kubectl apply -k: %v\n%s", err, out)
	}
	s.eventually("the pods are ready", func(ctx context.Context) error {
		d, err := deployments.Get(ctx, manifests.Deployment, metav1.GetOptions{})
		if err == nil && d.Status.ReadyReplicas != 2 {
			err = fmt.Errorf("%d pods are ready", d.Status.ReadyReplicas)
		}
		return err
	})
	s.setMaintenance(guide[1])
	s.t.Logf("up again after %v", s.awaitState(guide[1], "UP"))
}

// checkPortForward opens the syncer's page through `k0s kubectl port-forward`. This can take a moment, until the konnectivity
// agents are connected to every controller.
func (s *site) checkPortForward() {
	start := time.Now()
	s.eventually("kubectl port-forward shows the page", s.pageByPortForward)
	s.t.Logf("kubectl port-forward shows the page after %s", time.Since(start).Round(100*time.Millisecond))
}

func (s *site) pageByPortForward(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	command := exec.CommandContext(ctx, k0sExecutable, "kubectl", "--kubeconfig", s.path("kubeconfig"), "-n", manifests.Namespace,
		"port-forward", "deployment/"+manifests.Deployment, ":8080")
	out, err := command.StdoutPipe()
	s.must(err)
	said := &log{}
	command.Stderr = said
	s.must(command.Start())
	defer func() {
		cancel()
		_ = command.Wait() // it was killed
	}()
	var address string
	if _, err := fmt.Fscanf(out, "Forwarding from %s -> 8080", &address); err != nil {
		return fmt.Errorf("%w; kubectl printed: %s", err, said)
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+"/", nil)
	s.must(err)
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return fmt.Errorf("%w; kubectl printed: %s", err, said)
	}
	defer response.Body.Close()
	page, err := io.ReadAll(response.Body)
	if err == nil && !strings.Contains(string(page), s.host(guide[0]).Address().String()) {
		err = fmt.Errorf("%s: %s", response.Status, page)
	}
	return err
}

// setMaintenance puts a controller into maintenance through HAProxy's runtime API, like an administrator could.
func (s *site) setMaintenance(name string) {
	s.sh(loadBalancer, "for b in kubeAPI_backend kubeAPI_open; do echo \"set server $b/"+name+" state maint\" | socat - UNIX:"+haproxy.DefaultSocketPath+"; done")
}

// syncerFingerprint returns everything of the syncer that must stay the same if a run changes nothing.
func (s *site) syncerFingerprint() string {
	s.t.Helper()
	var b strings.Builder
	b.WriteString(s.sh(loadBalancer, "stat -c '%n %U %a %Y %i' /root/.ssh/authorized_keys /etc/kubectl-ha/* "+helperPath+" && sha256sum /root/.ssh/authorized_keys"))
	for _, name := range guide[:2] {
		b.WriteString(s.sh(name, "stat -c '%n %Y %i' /var/lib/k0s/images/ha-syncer.tar"))
	}
	client := s.api().Client
	secret, err := client.CoreV1().Secrets(manifests.Namespace).Get(s.t.Context(), manifests.Secret, metav1.GetOptions{})
	s.must(err)
	deployment, err := client.AppsV1().Deployments(manifests.Namespace).Get(s.t.Context(), manifests.Deployment, metav1.GetOptions{})
	s.must(err)
	fmt.Fprintln(&b, secret.ResourceVersion, deployment.Generation)
	return b.String()
}

// TestSyncer installs the syncer with two controllers, and runs it with exactly the permissions from the manifests.
func TestSyncer(t *testing.T) {
	t.Parallel()
	const joiner = "worker-1"
	s := newSite(t, guide[0], guide[1], joiner, "haproxy:haproxy")
	file := clusterFile{members: controllerWorker(guide[0], guide[1]), more: []string{s.askForSyncer("")}}
	s.write(file)
	keys := s.sh(loadBalancer, `mkdir -p /root/.ssh && printf '# of somebody\n\nssh-ed25519 AAAA anna' | tee /root/.ssh/authorized_keys; chmod 640 /root/.ssh/authorized_keys`)
	s.mustInit()
	if now := s.sh(loadBalancer, "grep -v kubectl-ha: /root/.ssh/authorized_keys; stat -c %a /root/.ssh/authorized_keys"); now != keys+"\n640" {
		t.Errorf("authorized_keys changed: before\n%s\nafter\n%s", keys, now)
	}
	s.eventually("both Nodes exist", func(ctx context.Context) error {
		nodes, err := s.api().Nodes(ctx)
		if err == nil && len(nodes) != 2 {
			err = fmt.Errorf("%d Nodes", len(nodes))
		}
		return err
	})
	key := s.syncerKey()
	t.Run("its SSH key only runs the helper", func(t *testing.T) {
		s.in(t).checkKey("root", key)
		s.in(t).checkHelper("root", key)
	})
	t.Run("a stolen key can't block commands", func(t *testing.T) { s.in(t).checkStolenKey(key) })
	t.Run("a second run changes nothing", func(t *testing.T) {
		s := s.in(t)
		before := s.fingerprint() + s.syncerFingerprint()
		if r := s.mustInit(); !strings.Contains(r.stdout, "Nothing changed") {
			t.Errorf("the output must say that nothing changed: %s", r.stdout)
		}
		if after := s.fingerprint() + s.syncerFingerprint(); after != before {
			t.Errorf("before\n%s\nafter\n%s", before, after)
		}
	})
	t.Run("its pods revert manual changes", func(t *testing.T) { s.in(t).checkPods() })

	folder := s.serviceAccount()
	running := s.startSyncer(folder, "one")
	s.eventually("the load balancer is in sync", func(ctx context.Context) error {
		status, err := s.syncerStatus(ctx)
		if err != nil {
			return err
		}
		if status.Result != "success" || len(status.Servers) != 2 {
			return fmt.Errorf("%+v", status)
		}
		return nil
	})
	before := s.sh(loadBalancer, "systemctl show -p MainPID haproxy")

	t.Run("it has metrics about certificates and etcd", func(t *testing.T) { s.in(t).checkInspection(running) })
	t.Run("an annotation drains a controller", func(t *testing.T) {
		s := s.in(t)
		s.must(s.api().MarkEtcdMember(t.Context(), guide[1], "a test"))
		t.Logf("drained after %v", s.awaitState(guide[1], "MAINT"))
		s.must(s.api().MarkEtcdMember(t.Context(), guide[1], ""))
		t.Logf("up again after %v", s.awaitState(guide[1], "UP"))
	})
	t.Run("manual changes are reverted", func(t *testing.T) {
		s := s.in(t)
		s.setMaintenance(guide[1])
		s.awaitState(guide[1], "UP")
	})
	for _, c := range []struct {
		name, patch  string
		subresources []string
	}{
		{"cordoning a Node changes nothing", `{"spec":{"unschedulable":true}}`, nil},
		{"an annotation on a Node, which kubelets can change, doesn't drain a controller", `{"metadata":{"annotations":{"` + syncer.DrainAnnotation + `":"true"}}}`, nil},
		// The kubelet soon reports again that it's ready.
		{"a Node that isn't ready changes nothing", `{"status":{"conditions":[{"type":"Ready","status":"False","reason":"Test","message":"a test"}]}}`, []string{"status"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := s.in(t)
			file := s.sh(loadBalancer, "sha256sum /etc/haproxy/haproxy.cfg")
			_, err := s.api().Client.CoreV1().Nodes().Patch(t.Context(), guide[1], types.StrategicMergePatchType, []byte(c.patch), metav1.PatchOptions{}, c.subresources...)
			s.must(err)
			s.awaitSyncs(running)
			if s.stateOf(guide[1]) != "UP" || s.sh(loadBalancer, "sha256sum /etc/haproxy/haproxy.cfg") != file {
				t.Error("the controller was drained, or the configuration was changed")
			}
		})
	}
	if after := s.sh(loadBalancer, "systemctl show -p MainPID haproxy"); after != before {
		t.Errorf("HAProxy was restarted: %s, %s before", after, before)
	}
	t.Run("a load balancer with only wrong addresses is repaired", func(t *testing.T) {
		s.in(t).checkAllWrong()
	})
	running.stop()
	if strings.Contains(strings.ToLower(running.said.String()), "forbidden") {
		t.Errorf("the manifests lack a permission that the syncer needs:\n%s", running.said)
	}
	events, err := s.api().Client.CoreV1().Events(metav1.NamespaceDefault).List(t.Context(), metav1.ListOptions{FieldSelector: "involvedObject.name=" + guide[1]})
	s.must(err)
	drained := false
	for _, e := range events.Items {
		drained = drained || e.Reason == "LoadBalancerDrained"
	}
	if !drained {
		t.Errorf("the Node has no LoadBalancerDrained event, but %d others", len(events.Items))
	}
	t.Run("it can log in as a user with sudo", func(t *testing.T) {
		s := s.in(t)
		file.more = []string{s.askForSyncer(", user: ops")}
		s.write(file)
		// ha init uses root permissions, so it must not follow a user's symlink to a file that the user can't read.
		s.sh(loadBalancer, "runuser -u ops -- sh -c 'mkdir -p ~ops/.ssh && ln -s /etc/shadow ~ops/.ssh/authorized_keys'")
		if r := s.haInit("--dry-run=client"); r.code == 0 || !strings.Contains(r.stderr, "authorized_keys") {
			t.Errorf("ha init followed the user's symlink: exit code %d\n%s", r.code, r.stderr)
		}
		s.sh(loadBalancer, "rm ~ops/.ssh/authorized_keys")
		helper := s.sh(loadBalancer, "sha256sum "+helperPath)
		s.sh(loadBalancer, "printf x >>"+helperPath+"; rm "+haproxy.DefaultClientFile) // looks like another version
		s.mustInit()
		s.checkCertificate()
		if now := s.sh(loadBalancer, "sha256sum "+helperPath); now != helper {
			t.Errorf("the helper's checksum is %s, want %s", now, helper)
		}
		s.checkKey("ops", key)
		s.checkHelper("ops", key)
		if got := s.sh(loadBalancer, "stat -c '%U %a' ~ops/.ssh/authorized_keys && grep -c kubectl-ha: ~ops/.ssh/authorized_keys && visudo -c -q && echo sudo works"); got != "ops 600\n1\nsudo works" {
			t.Errorf("got %s", got)
		}
		t.Run("pods", func(t *testing.T) { s.in(t).checkPods() })
	})
	t.Run("a host that joins gets the image", func(t *testing.T) {
		s := s.in(t)
		file.members = append(file.members, worker(joiner)...)
		s.write(file)
		s.haJoin(0)
		const checksum = "sha256sum /var/lib/k0s/images/ha-syncer.tar"
		if got, want := s.sh(joiner, checksum), s.sh(guide[0], checksum); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	})
	t.Run("kubectl apply -k", func(t *testing.T) { s.in(t).checkOverlay("ops") })
}

// checkInspection checks the metrics of a syncer with two controllers and one load balancer.
func (s *site) checkInspection(p *process) {
	s.t.Helper()
	nextMonth := float64(time.Now().AddDate(0, 1, 0).Unix())
	for metric, want := range map[string]struct {
		count   int
		atLeast float64
	}{
		"api_server_certificate_expiry_timestamp_seconds":   {2, nextMonth},
		"ca_certificate_expiry_timestamp_seconds":           {1, nextMonth},
		"health_check_certificate_expiry_timestamp_seconds": {1, nextMonth},
		"etcd_database_size_bytes":                          {2, 100_000},
		"etcd_quota_bytes":                                  {1, 2 << 30},
	} {
		s.eventually("the syncer exports "+metric, func(ctx context.Context) error {
			samples, err := s.samples(ctx, p, "ha_syncer_"+metric, "")
			values := slices.Sorted(maps.Values(samples))
			if err != nil || len(values) != want.count || values[0] < want.atLeast {
				return errors.Join(err, fmt.Errorf("got %v, want %+v", samples, want))
			}
			s.t.Logf("%s: %v", metric, samples)
			return nil
		})
	}
}

// checkAllWrong restarts HAProxy with addresses that no host has, and checks that the syncer corrects them.
func (s *site) checkAllWrong() {
	s.t.Helper()
	replace := "sed -i"
	for i, name := range []string{guide[0], guide[1]} {
		replace += fmt.Sprintf(" -e 's/ %s:/ %s:/'", s.host(name).Address(), wrongAddress(s.Subnet(), i))
	}
	s.sh(loadBalancer, replace+" /etc/haproxy/haproxy.cfg && systemctl restart haproxy")
	for _, name := range []string{guide[0], guide[1]} {
		s.t.Logf("%s is up again after %v", name, s.awaitState(name, "UP"))
	}
	s.checkServers(loadBalancer, guide[0], guide[1])
}

// wrongAddress returns an address in the lab's network that no host has.
func wrongAddress(network netip.Prefix, n int) netip.Addr {
	address := network.Masked().Addr().As4()
	address[2], address[3] = 250, byte(10+n)
	return netip.AddrFrom4(address)
}
