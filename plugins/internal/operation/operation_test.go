package operation

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube/kubetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
)

// withCA returns the API of a cluster with this CA.
func withCA(ca string) *kube.Cluster {
	return &kube.Cluster{Client: fake.NewClientset(&corev1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{Namespace: "kube-system", Name: "kube-root-ca.crt"}, Data: map[string]string{"ca.crt": ca},
	})}
}

func TestKubeconfigMustMatchTheHosts(t *testing.T) {
	for name, c := range map[string]struct {
		api  *kube.Cluster
		code int
	}{
		"no kubeconfig":     {nil, cli.ExitDone},
		"same cluster":      {withCA(machinetest.CA), cli.ExitDone},
		"different cluster": {withCA(machinetest.OtherCA), cli.ExitRefused},
		"no CA":             {&kube.Cluster{Client: fake.NewClientset()}, cli.ExitError},
	} {
		w := machinetest.New(t, machinetest.ClusterFile)
		w.ControlPlane("10.10.0.2")
		op := inspected(t, w, nil, nil)
		op.Options.userAPI = c.api
		if err := op.checkKubeconfig(t.Context()); cli.ExitCode(err) != c.code {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestKonnectivityCanBeDisabled(t *testing.T) {
	for name, c := range map[string]struct {
		file string // installFlags of the first controller
		args string // of the running k0s; empty if it isn't running
		want bool   // the load balancer forwards konnectivity's port
	}{
		"new cluster":                {"[]", "", true},
		"new cluster without it":     {"[--disable-components=konnectivity-server]", "", false},
		"one of several":             {`['--disable-components "coredns,konnectivity-server"']`, "", false},
		"another component":          {"[--disable-components=coredns]", "", true},
		"running cluster":            {"[]", `"--disable-components=coredns"`, true},
		"running cluster without it": {"[]", `"--disable-components","coredns,konnectivity-server"`, false},
		"the running cluster counts": {"[--disable-components=konnectivity-server]", `"--debug"`, true},
	} {
		t.Run(name, func(t *testing.T) {
			w := machinetest.New(t, strings.Replace(machinetest.ClusterFile, "{role: controller+worker,", "{role: controller+worker, installFlags: "+c.file+",", 1))
			if c.args != "" {
				w.ControlPlane("10.10.0.2")
				w.Hosts["10.10.0.2"].Answer = func(string) (string, error) { return `{"Role":"controller","Args":[` + c.args + `]}`, nil }
			}
			ports := inspected(t, w, nil, nil).LoadBalancer.Config.Ports
			if got := slices.Contains(ports.List(), 8132); got != c.want || slices.Contains(ports.List(), 0) || slices.Contains(ports.ForWorkers(), 8132) != c.want {
				t.Errorf("got %v", ports)
			}
		})
	}
}

// apiWith returns an API with all three controllers, and the ConfigMap in which the syncer reports these statuses. Without any, there's no
// syncer.
func apiWith(statuses ...string) *kube.Cluster {
	objects := slices.Concat(kubetest.Controller("cp1", "10.10.0.2", "a1"), kubetest.Controller("cp2", "10.10.1.2", "b2"),
		kubetest.Controller("cp3", "10.10.2.2", "c3"))
	if len(statuses) > 0 {
		status := &corev1.ConfigMap{
			ObjectMeta: metav1.ObjectMeta{Namespace: kube.SyncerNamespace, Name: kube.SyncerStatusName}, Data: map[string]string{},
		}
		for _, s := range statuses {
			status.Data[s] = s
		}
		objects = append(objects, status)
	}
	client, dynamic := kubetest.New(objects...)
	return &kube.Cluster{Client: client, Dynamic: dynamic}
}

func running(t *testing.T, api *kube.Cluster) (*machinetest.World, *Operation) {
	t.Helper()
	w := machinetest.New(t, machinetest.ClusterFile)
	w.ControlPlane("10.10.0.2", "10.10.1.2", "10.10.2.2")
	return w, inspected(t, w, etcdtest.New(), api)
}

func TestSyncerProblemsAreShown(t *testing.T) {
	w, op := running(t, apiWith(`{"loadBalancer":"10.10.4.10:22","result":"success"}`,
		`{"loadBalancer":"10.10.4.11:22","result":"postponed","message":"by us"}`,
		`{"loadBalancer":"10.10.4.13:22","result":"busy","message":"by us"}`,
		`{"loadBalancer":"10.10.4.12:22","result":"refused","message":"the markers are broken","since":"2026-01-02T03:04:05Z"}`))
	op.WarnOfSyncerProblems(op.Snapshot.Objects.Syncer)
	if got := w.Said(); strings.Count(got, "the syncer reports") != 1 ||
		!strings.Contains(got, "10.10.4.12:22") || !strings.Contains(got, "refused: the markers are broken") {
		t.Errorf("got %s", got)
	}
}

func TestAwaitSyncer(t *testing.T) {
	for name, c := range map[string]struct {
		status string
		says   string // expected warning; empty for none
	}{
		"syncer resumes":        {`{"loadBalancer":"a","result":"success"}`, ""},
		"syncer has a problem":  {`{"loadBalancer":"a","result":"refused","message":"why"}`, "refused: why"},
		"syncer doesn't resume": {`{"loadBalancer":"a","result":"postponed"}`, "hasn't resumed yet"},
		"HAProxy stays locked":  {`{"loadBalancer":"a","result":"busy"}`, "hasn't resumed yet"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, op := running(t, apiWith(c.status))
				op.AwaitSyncer(t.Context())
				if got := w.Said(); (c.says == "") != (got == "") || !strings.Contains(got, c.says) {
					t.Errorf("got %q, want %q", got, c.says)
				}
			})
		})
	}
}

// Only cp1 has an EtcdMember. After a restore, it's also the only member, because the others join later.
func TestAwaitObjects(t *testing.T) {
	cp1, cp2 := etcdtest.Member(0xa1, "cp1", "10.10.0.2"), etcdtest.Member(0xb2, "cp2", "10.10.1.2")
	for name, c := range map[string]struct {
		members []etcd.Member
		missing string // controller that the warning names; empty for no warning
	}{
		"all members have one": {[]etcd.Member{cp1}, ""},
		"a member has none":    {[]etcd.Member{cp1, cp2}, "cp2"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := machinetest.New(t, machinetest.ClusterFile)
				w.ControlPlane("10.10.0.2", "10.10.1.2")
				client, dynamic := kubetest.New(kubetest.Controller("cp1", "10.10.0.2", "a1")...)
				inspected(t, w, etcdtest.New(c.members...), &kube.Cluster{Client: client, Dynamic: dynamic}).AwaitObjects(t.Context())
				if got := w.Said(); (c.missing == "") != (got == "") || !strings.Contains(got, c.missing) {
					t.Errorf("got %q, want %q", got, c.missing)
				}
			})
		})
	}
}

func TestPreflightGivesNoAdviceWhileAnotherCommandRuns(t *testing.T) {
	released := func(ago time.Duration) *kube.Cluster {
		return &kube.Cluster{Client: fake.NewClientset(&coordinationv1.Lease{
			ObjectMeta: metav1.ObjectMeta{Namespace: metav1.NamespaceSystem, Name: kube.OperationLease},
			Spec:       coordinationv1.LeaseSpec{RenewTime: &metav1.MicroTime{Time: time.Now().Add(-ago)}},
		})}
	}
	for name, c := range map[string]struct {
		lock error
		api  *kube.Cluster
		code int
	}{
		"no other command":  {nil, released(time.Hour), cli.ExitRefused},
		"locking fails":     {machinetest.ErrBroken, released(time.Hour), cli.ExitRefused},
		"it's running":      {machinetest.HeldLock(), released(time.Hour), cli.ExitRetry},
		"it has just ended": {nil, released(time.Second), cli.ExitRetry},
	} {
		w := machinetest.New(t, machinetest.ClusterFile)
		w.ControlPlane("10.10.0.2")
		w.Hosts["10.10.1.2"].LockErr = c.lock
		op := inspected(t, w, etcdtest.New(), c.api)
		op.began = time.Now().Add(-time.Minute)
		problem := errors.New("reset this host")
		err := op.Preflight(t.Context(), []error{problem})
		if cli.ExitCode(err) != c.code || errors.Is(err, problem) != (c.code == cli.ExitRefused) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestVerifyOnlyShowsTheCheckThatFailed(t *testing.T) {
	w := machinetest.New(t, machinetest.ClusterFile)
	verify := Verify("verify", "", w.Settings,
		Check{"broken", func(context.Context) (string, error) { return "", host.ErrDisconnected }},
		Check{"slow", func(ctx context.Context) (string, error) { <-ctx.Done(); return "", ctx.Err() }})
	if err := verify.Run(t.Context()); err == nil || strings.Contains(w.Said(), "slow") {
		t.Errorf("got %v after:\n%s", err, w.Said())
	}
}

func TestVerboseOutputHidesInstallFlags(t *testing.T) {
	if got := traced("/usr/bin/k0s install worker --labels=a=hunter2 --force"); got != "/usr/bin/k0s install worker ..." {
		t.Errorf("got %s", got)
	}
}
