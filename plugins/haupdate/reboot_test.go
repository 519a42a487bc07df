package haupdate

import (
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube/kubetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation/operationtest"
)

func TestNextBatch(t *testing.T) {
	for name, c := range map[string]struct {
		hosts string // * is the leader, ! is out of service, and - is done
		limit int
		want  string
	}{
		"the leader comes last":          {"a* b c", 1, "b"},
		"only the leader is left":        {"a* b- c-", 1, "a"},
		"an interrupted host first":      {"a b c*!", 1, "c"},
		"a batch":                        {"a- b c d", 2, "b and c"},
		"no more while some are out":     {"a b! c d!", 3, "b and d"},
		"rebooted, but not yet put back": {"a b-!", 1, "b"},
		"two marks are too many":         {"a b! c!", 1, "b"},
		"all are done":                   {"a- b*-", 1, ""},
	} {
		r := &reboot{}
		var all []*server
		for word := range strings.FieldsSeq(c.hosts) {
			s := &server{name: word[:1], entry: config.Connection{SSH: &config.SSH{Address: word[:1]}}, busy: strings.Contains(word, "*")}
			if strings.Contains(word, "!") {
				s.mark = health.RebootMark
			}
			if strings.Contains(word, "-") {
				r.progress.Done = append(r.progress.Done, s.key())
			}
			all, r.selected = append(all, s), append(r.selected, s.key())
		}
		if got := namesOf(nextBatch(r.remaining(all), c.limit, c.limit)); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestResume(t *testing.T) {
	now, first := time.Now(), rebootFlags{Reboot: always, Command: "true", Hosts: []string{"a", "b"}}
	for name, c := range map[string]struct {
		flags     rebootFlags
		age       time.Duration
		continues bool
	}{
		"the same":        {first, time.Hour, true},
		"another order":   {rebootFlags{Reboot: always, Command: "true", Hosts: []string{"b", "a"}}, 0, true},
		"another command": {rebootFlags{Reboot: always, Command: "false", Hosts: first.Hosts}, 0, false},
		"other hosts":     {rebootFlags{Reboot: always, Command: "true"}, 0, false},
		"weeks later":     {first, 30 * 24 * time.Hour, false},
	} {
		saved := kube.Reboot{Request: first.request(), Updated: now.Add(-c.age), Done: []string{"a"}, Begun: map[string]string{"b": "id"}}
		got := resume(saved, c.flags.request(), now)
		if len(got.Done) > 0 != c.continues || len(got.Begun) > 0 != c.continues {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}

func TestLoadBalancerThatIsAWorkerIsDrained(t *testing.T) {
	const balancer, worker = "10.10.4.10", "10.10.20.2"
	for name, c := range map[string]struct {
		address, bootID string // of the worker
		same            bool
	}{
		"the same connection":     {balancer, "one", true},
		"another address":         {worker, "one", true},
		"a worker with that name": {worker, "two", false},
	} {
		w := machinetest.New(t, strings.Replace(machinetest.ClusterFile, worker, c.address, 1))
		w.ControlPlane(cp1, cp2, cp3)
		w.JoinWorker(c.address, "https://"+balancer+":6443", machinetest.CA)
		w.Hosts[balancer].State.BootID = "one"
		w.Hosts[c.address].State.BootID, w.Hosts[c.address].State.Hostname = c.bootID, "lb1"
		node := &corev1.Node{Status: corev1.NodeStatus{
			Addresses:  []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: c.address}},
			Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}},
		}}
		node.Name = "lb1"
		client, dynamic := kubetest.New(node)
		op := operationtest.New(t, w, etcdtest.New(), &kube.Cluster{Client: client, Dynamic: dynamic})
		s := balancerServers(t.Context(), op, operation.DrainFlags{})[0]
		if err := s.run(t.Context(), op.ControlPlane, s.leave); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		node, err := client.CoreV1().Nodes().Get(t.Context(), node.Name, metav1.GetOptions{})
		if err != nil || node.Spec.Unschedulable != c.same {
			t.Errorf("%s: cordoned: %v, %v", name, node.Spec.Unschedulable, err)
		}
		if workers := workerServers(t.Context(), op, operation.DrainFlags{}); (len(workers) == 0) != c.same {
			t.Errorf("%s: the workers to reboot are %q", name, namesOf(workers))
		}
	}
}
