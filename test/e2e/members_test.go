//go:build e2e

package e2e

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// etcdList is what `kubectl ha etcd-members -o json` prints.
type etcdList struct {
	Source          string
	Healthy         *bool
	Quorum          struct{ Voters, Needed, Healthy, MayFail int }
	Members         []etcdMember
	Problems, Notes []string
}

type etcdMember struct {
	Name, ID, Status, Role string
	PeerURLs               []string
	Detail                 *struct {
		Version string
		DBSize  int64
		Lag     *int64
	}
	Errors []string
}

// etcdMembers runs the command with the cluster file and checks the exit code.
func (s *site) etcdMembers(code int, args ...string) result {
	s.t.Helper()
	return s.etcdMembersBy(code, append([]string{"-f", s.path("cluster.yaml")}, args...)...)
}

// etcdMembersBy runs the command with only these arguments and checks the exit code.
func (s *site) etcdMembersBy(code int, args ...string) result {
	s.t.Helper()
	r := s.run(s.t.Context(), etcdMembers, args...)
	output := r.stderr
	if !slices.Contains(args, "json") || r.code != code {
		output += r.stdout
	}
	s.t.Logf("etcd-members %s: exit code %d after %s\n%s", strings.Join(args, " "), r.code, r.took.Round(time.Millisecond), output)
	if r.code != code {
		s.t.Errorf("exit code %d, want %d", r.code, code)
	}
	return r
}

// briefly is the timeout for members that don't respond. It's long enough for those that do.
const briefly = "4s"

func (s *site) etcdList(code int, args ...string) etcdList {
	s.t.Helper()
	return s.parseList(s.etcdMembers(code, append(args, "-o", "json")...))
}

func (s *site) parseList(r result) etcdList {
	s.t.Helper()
	var list etcdList
	if err := json.Unmarshal([]byte(r.stdout), &list); err != nil {
		s.t.Fatalf("%v in %s", err, r.stdout)
	}
	return list
}

// count returns how many members have a status.
func (l etcdList) count(status string) int {
	n := 0
	for _, m := range l.Members {
		if m.Status == status {
			n++
		}
	}
	return n
}

// member returns the member with a name. Members that never started have none.
func (l etcdList) member(name string) etcdMember {
	for _, m := range l.Members {
		if m.Name == name {
			return m
		}
	}
	return etcdMember{}
}

func (l etcdList) leader() string {
	for _, m := range l.Members {
		if m.Role == "leader" {
			return m.Name
		}
	}
	return ""
}

// follower returns the name of a member that isn't the leader.
func (l etcdList) follower() string {
	for _, m := range l.Members {
		if m.Role != "leader" {
			return m.Name
		}
	}
	return ""
}

func TestEtcdMembers(t *testing.T) {
	s := newSite(t, "guide")
	s.write(clusterFile{members: controller(guide...)})
	s.mustInit()
	s.checkControlPlane(3)

	for _, c := range []struct {
		name string
		test func(s *site)
	}{
		{"table", (*site).membersTable},
		{"other formats", (*site).membersOtherFormats},
		{"kubeconfig", (*site).membersKubeconfig},
		{"without SSH", (*site).membersWithoutSSH},
		{"snapshot", (*site).membersSnapshot},
		{"move-leader", (*site).membersMoveLeader},
		{"defrag", (*site).membersDefrag},
		{"alarms", (*site).membersAlarms},
		{"lock", (*site).membersLock},
		{"frozen", (*site).membersFrozen},
		{"watch", (*site).membersWatch},
		{"unstarted", (*site).membersUnstarted},
		{"large defrag", (*site).membersDefragLarge},
		{"remove", (*site).membersRemove},
	} {
		t.Run(c.name, func(t *testing.T) { c.test(s.in(t)) })
	}
}

func (s *site) membersTable() {
	r := s.etcdMembers(0)
	if !regexp.MustCompile(`^NAME +STATUS +ROLE +VERSION +SIZE +PEER ADDRESS\n`).MatchString(r.stdout) {
		s.t.Error("the columns are wrong")
	}
	for line := range strings.Lines(r.stdout) {
		if len(strings.TrimRight(line, "\n")) > 80 {
			s.t.Errorf("this line is wider than 80 columns: %s", line)
		}
	}
	if !strings.HasSuffix(r.stdout, "\n3 of 3 members healthy; tolerates 1 failure\n") {
		s.t.Error("the summary is wrong")
	}
}

func (s *site) membersOtherFormats() {
	if wide := s.etcdMembers(0, "-o", "wide").stdout; strings.Count(wide, "https://127.0.0.1:2379") != 3 {
		s.t.Error("-o wide must show the client URLs")
	}
	var want []string
	for _, name := range guide {
		want = append(want, "etcdmember.etcd.k0sproject.io/"+name)
	}
	if names := strings.Fields(s.etcdMembers(0, "-o", "name").stdout); !sameSet(names, want) {
		s.t.Errorf("got the names %q, want %q", names, want)
	}
	if yaml := s.etcdMembers(0, "-o", "yaml").stdout; !strings.Contains(yaml, "\nkind: EtcdMemberList\n") {
		s.t.Error("-o yaml must print an EtcdMemberList")
	}
	s.etcdMembers(2, "-o", "xml")
	s.etcdMembers(2, "everything")

	list := s.etcdList(0)
	if list.Source != "etcd" || list.Healthy == nil || !*list.Healthy || list.Quorum.MayFail != 1 || list.count("healthy") != 3 ||
		len(list.Problems) != 0 || len(list.Notes) != 0 {
		s.t.Errorf("got %+v", list)
	}
	objects, err := s.api().EtcdMembers(s.t.Context())
	if err != nil {
		s.t.Fatal(err)
	}
	ids, roles := map[string]string{}, map[string]int{}
	for _, o := range objects {
		ids[o.Name] = o.MemberID
	}
	for _, m := range list.Members {
		roles[m.Role]++
		if ids[m.Name] != m.ID {
			s.t.Errorf("%s has the ID %s, but its EtcdMember has %s", m.Name, m.ID, ids[m.Name])
		}
		if want := "https://" + s.host(m.Name).Address().String() + ":2380"; !slices.Equal(m.PeerURLs, []string{want}) {
			s.t.Errorf("%s has the peer URLs %q, want %s", m.Name, m.PeerURLs, want)
		}
		if m.Detail == nil || !strings.HasPrefix(m.Detail.Version, "3.") || m.Detail.DBSize == 0 || m.Detail.Lag == nil {
			s.t.Errorf("%s has the details %+v", m.Name, m.Detail)
		}
	}
	if roles["leader"] != 1 || roles["voter"] != 2 {
		s.t.Errorf("got the roles %v", roles)
	}
}

// sshFlags configure SSH to the lab's hosts without a cluster file.
func (s *site) sshFlags() []string {
	return []string{"--kubeconfig", s.path("kubeconfig"), "--ssh-user", "ops", "--ssh-key", s.KeyPath()}
}

func (s *site) membersKubeconfig() {
	list := s.parseList(s.etcdMembersBy(0, append(s.sshFlags(), "-o", "json")...))
	if list.count("healthy") != 3 || list.leader() == "" {
		s.t.Errorf("got %+v", list)
	}
	list = s.parseList(s.etcdMembersBy(1, append(s.sshFlags(), "--ssh-user", "stranger", "-o", "json")...))
	if list.Source != "EtcdMember" || list.count("joined") != 3 {
		s.t.Errorf("if SSH fails, the command must show the EtcdMember objects, but got %+v", list)
	}
}

func (s *site) membersWithoutSSH() {
	list := s.parseList(s.etcdMembersBy(0, "--kubeconfig", s.path("kubeconfig"), "--ssh=false", "-o", "json"))
	if list.Source != "EtcdMember" || list.count("joined") != 3 || list.leader() != "" {
		s.t.Errorf("the command must show the EtcdMember objects, but got %+v", list)
	}
}

func (s *site) membersSnapshot() {
	file := s.path("etcd.db")
	s.etcdMembers(0, "snapshot", file)
	data, err := os.ReadFile(file)
	if err != nil {
		s.t.Fatal(err)
	}
	body, trailer := data[:len(data)-sha256.Size], data[len(data)-sha256.Size:]
	if sum := sha256.Sum256(body); !bytes.Equal(sum[:], trailer) {
		s.t.Error("the checksum at the end of the file is wrong")
	}
	if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o600 {
		s.t.Errorf("mode %v, %v", info.Mode(), err)
	}
	if parts, _ := filepath.Glob(file + ".*"); len(parts) > 0 {
		s.t.Error("the partial file still exists")
	}
	s.etcdMembers(3, "snapshot", file) // the file exists, and there's no terminal for a prompt
	s.etcdMembers(0, "snapshot", file, "--yes")
}

func (s *site) membersMoveLeader() {
	before := s.etcdList(0)
	s.etcdMembers(3, "move-leader") // there's no terminal for a prompt
	s.etcdMembers(0, "move-leader", before.follower(), "-y")
	if after := s.etcdList(0); after.leader() != before.follower() {
		s.t.Errorf("%s is the leader, want %s", after.leader(), before.follower())
	}
	s.etcdMembers(0, "move-leader", "-y")
	if after := s.etcdList(0); after.leader() == before.follower() {
		s.t.Errorf("%s is still the leader", after.leader())
	}
	s.etcdMembers(1, "move-leader", "unknown", "-y")
}

func (s *site) membersDefrag() {
	leader := s.etcdList(0).leader()
	r := s.etcdMembers(0, "defrag", "-y")
	lines := strings.Split(strings.TrimSpace(r.stdout), "\n")
	if len(lines) != 3 || !strings.Contains(lines[2], leader+" (") {
		s.t.Errorf("the leader, %s, must be the last", leader)
	}
	s.etcdList(0)
}

// membersDefragLarge defragments a database that blocks its member for seconds, while clients send requests.
func (s *site) membersDefragLarge() {
	client, value := s.etcd(guide[0]), strings.Repeat("x", 1<<20)
	for i := range 330 {
		_, err := client.Put(s.t.Context(), "/ballast/"+strconv.Itoa(i), value)
		s.must(err)
	}
	s.underLoad(func() { s.says(s.etcdMembers(0, "defrag", "--yes"), "defragmenting") })
	s.checkUpdated()
}

// membersLock checks that two commands can't change the control plane at the same time.
func (s *site) membersLock() {
	h := s.connect(s.connector(), s.ssh("root", guide[1]))
	unlock, err := h.Lock(s.t.Context(), "/run/kubectl-ha/control-plane.lock")
	if err != nil {
		s.t.Fatal(err)
	}
	defer unlock()
	if r := s.etcdMembers(4, "defrag", "-y"); !strings.Contains(r.stderr, "another command") {
		s.t.Error("the error must say that another command is running")
	}
}

// membersFrozen freezes a follower. The command must show the other members, and refuse changes that could cost the quorum.
func (s *site) membersFrozen() {
	list := s.etcdList(0)
	frozen, leader := list.follower(), list.leader()
	other := guide[slices.IndexFunc(guide, func(name string) bool { return name != frozen && name != leader })]
	s.freeze(frozen)
	r := s.etcdMembers(1, "--request-timeout", briefly, "-o", "json")
	if r.took > 10*time.Second {
		s.t.Errorf("the command took %s, although it has a timeout", r.took)
	}
	list = s.parseList(r)
	if m := list.member(frozen); m.Status != "unreachable" || list.count("healthy") != 2 || list.Quorum.MayFail != 0 {
		s.t.Errorf("only %s must be unreachable, but got %+v", frozen, list)
	}
	s.etcdMembers(3, "remove", other, "-y", "--request-timeout", briefly)      // etcd would lose its quorum
	s.etcdMembers(4, "defrag", "-y", "--request-timeout", briefly)             // the only problem is the unreachable host
	s.etcdMembers(0, "move-leader", other, "-y", "--request-timeout", briefly) // this has to work in an unhealthy cluster
	s.etcdMembers(0, "snapshot", s.path("unhealthy.db"), "--request-timeout", briefly)
}

// freeze freezes a host until the subtest ends.
func (s *site) freeze(name string) {
	s.t.Helper()
	if err := s.host(name).Freeze(s.t.Context()); err != nil {
		s.t.Fatal(err)
	}
	s.thawAtEnd(name)
}

// thawAtEnd thaws the host when the subtest ends, and waits until the cluster is healthy.
func (s *site) thawAtEnd(name string) {
	s.t.Cleanup(func() {
		if err := s.host(name).Thaw(context.Background()); err != nil {
			s.t.Error(err)
		}
		deadline := time.Now().Add(time.Minute)
		for s.run(context.Background(), etcdMembers, "-f", s.path("cluster.yaml")).code != 0 {
			if time.Now().After(deadline) {
				s.t.Fatal("the cluster doesn't recover")
			}
		}
	})
}

// membersWatch freezes a host while the command watches the members.
func (s *site) membersWatch() {
	ctx, cancel := context.WithTimeout(s.t.Context(), 12*time.Second)
	defer cancel()
	frozen := s.etcdList(0).follower()
	freezing := make(chan error, 1)
	time.AfterFunc(3*time.Second, func() { freezing <- s.host(frozen).Freeze(context.Background()) })
	s.thawAtEnd(frozen)
	r := s.run(ctx, etcdMembers, "-f", s.path("cluster.yaml"), "--watch", "--interval", "1s", "--request-timeout", "1s")
	if err := <-freezing; err != nil {
		s.t.Fatal(err)
	}
	tables := strings.Split(r.stdout, "NAME ")[1:]
	s.t.Logf("got %d tables; the second to last: %s%s", len(tables), tables[max(0, len(tables)-2)], r.stderr)
	if len(tables) < 6 || strings.Count(tables[0], " healthy  ") != 3 {
		s.t.Fatalf("got %d tables; the first: %s", len(tables), tables[0])
	}
	if last := tables[len(tables)-2]; !strings.Contains(last, " unreachable ") || strings.Count(last, " healthy  ") != 2 {
		s.t.Error("the table must show the frozen host as unreachable, and the others as healthy")
	}
}

// etcd returns a client for one member, for changes that kubectl-ha never makes.
func (s *site) etcd(name string) *clientv3.Client {
	s.t.Helper()
	const pki = "/var/lib/k0s/pki/"
	certificate, key := s.sh(name, "cat "+pki+"apiserver-etcd-client.crt"), s.sh(name, "cat "+pki+"apiserver-etcd-client.key")
	pair, err := tls.X509KeyPair([]byte(certificate), []byte(key))
	if err != nil {
		s.t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(s.sh(name, "cat "+pki+"etcd/ca.crt")))
	h := s.connect(s.connector(), s.ssh("root", name))
	c, err := clientv3.New(clientv3.Config{
		Endpoints: []string{"https://127.0.0.1:2379"},
		TLS:       &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: roots, ServerName: "127.0.0.1"},
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return h.DialContext(ctx, "tcp", "127.0.0.1:2379")
		})},
	})
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { c.Close() })
	return c
}

func (s *site) membersAlarms() {
	s.etcdMembers(0, "alarms")
	s.etcdMembers(0, "alarms", "disarm", "-y")

	list := s.etcdList(0)
	raised := list.Members[0]
	id, err := strconv.ParseUint(raised.ID, 16, 64)
	if err != nil {
		s.t.Fatal(err)
	}
	client := s.etcd(guide[0])
	before, err := client.Put(s.t.Context(), "/kubectl-ha-test", "deleted soon")
	s.must(err)
	_, err = etcdserverpb.NewMaintenanceClient(client.ActiveConnection()).Alarm(s.t.Context(), &etcdserverpb.AlarmRequest{
		Action: etcdserverpb.AlarmRequest_ACTIVATE, MemberID: id, Alarm: etcdserverpb.AlarmType_NOSPACE,
	})
	if err != nil {
		s.t.Fatal(err)
	}
	s.says(s.etcdMembers(1), "etcd is full", "kubectl ha etcd-members alarms disarm")
	s.says(s.etcdMembers(1, "alarms"), "NOSPACE on "+raised.Name)
	s.etcdMembers(3, "remove", guide[1], "-y")
	_, err = client.Delete(s.t.Context(), "/kubectl-ha-test")
	s.must(err)
	s.etcdMembers(0, "defrag", "-y") // this has to work, because it's part of the fix
	_, err = client.Get(s.t.Context(), "/kubectl-ha-test", clientv3.WithRev(before.Header.Revision))
	if !errors.Is(err, rpctypes.ErrCompacted) {
		s.t.Errorf("deleted objects still need space: %v", err)
	}
	s.etcdMembers(3, "alarms", "disarm")
	s.etcdMembers(0, "alarms", "disarm", "-y")
	s.etcdList(0)
}

// membersUnstarted adds a learner that never starts, like after a failed join.
func (s *site) membersUnstarted() {
	nowhere := "https://" + netip.AddrPortFrom(s.host(guide[0]).Address().Next(), 2380).String()
	added, err := s.etcd(guide[0]).MemberAddAsLearner(s.t.Context(), []string{nowhere})
	if err != nil {
		s.t.Fatal(err)
	}
	id := strconv.FormatUint(added.Member.ID, 16)
	list := s.etcdList(1, "--request-timeout", briefly)
	m := list.member("")
	if m.ID != id || m.Status != "unstarted" || m.Role != "learner" || !slices.Equal(m.PeerURLs, []string{nowhere}) {
		s.t.Errorf("the list must contain the unstarted learner %s, but got %+v", id, list)
	}
	if problems := strings.Join(list.Problems, "\n"); !strings.Contains(problems, "kubectl ha etcd-members remove "+id) {
		s.t.Errorf("the problems must say how to remove the learner, but got %s", problems)
	}
	s.etcdMembers(0, "remove", id, "-y", "--request-timeout", briefly)
	s.etcdList(0)
}

// membersRemove removes a dead member, and then the leader.
func (s *site) membersRemove() {
	list := s.etcdList(0)
	leader := list.leader()
	i := slices.IndexFunc(guide, func(name string) bool { return name != leader })
	dead := guide[i]
	if err := s.host(dead).Kill(s.t.Context()); err != nil {
		s.t.Fatal(err)
	}
	if r := s.etcdMembers(0, "remove", dead, "-y", "--request-timeout", briefly); strings.Contains(r.stderr, "ha eject") {
		s.t.Error("the command must only suggest ha eject for running hosts")
	}
	r := s.run(s.t.Context(), etcdMembers, "-f", s.path("cluster.yaml"), "--request-timeout", briefly)
	if !strings.Contains(r.stdout, "kubectl ha eject "+dead) {
		s.t.Errorf("the command must suggest deleting the stale EtcdMember, but printed %s", r.stdout)
	}
	resource := schema.GroupVersionResource{Group: "etcd.k0sproject.io", Version: "v1beta1", Resource: "etcdmembers"}
	if err := s.api().Dynamic.Resource(resource).Delete(s.t.Context(), dead, metav1.DeleteOptions{}); err != nil {
		s.t.Fatal(err)
	}
	if list := s.etcdList(0, "--request-timeout", briefly); list.count("healthy") != 2 || list.Quorum.MayFail != 0 {
		s.t.Errorf("there must be two members, but got %+v", list)
	}

	if r := s.etcdMembers(0, "remove", leader, "-y", "--request-timeout", briefly); !strings.Contains(r.stderr, "kubectl ha eject "+leader) {
		s.t.Error("the command must suggest ha eject for a running host")
	}
}
