package etcdmembers

import (
	"bytes"
	"context"
	"errors"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/cli-runtime/pkg/genericiooptions"
	clienttesting "k8s.io/client-go/testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube/kubetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane/controlplanetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/observe"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/options"
)

// fakeCluster has three controllers in memory: cp1 (member a1, the leader), cp2 (b2) and cp3 (c3).
type fakeCluster struct {
	*machinetest.World
	*etcdtest.Cluster
	t       *testing.T
	o       *Options
	out     *bytes.Buffer
	errOut  *bytes.Buffer
	objects []kube.EtcdMember
	upgrade string       // state of the autopilot Plan; empty if there's none
	apiErr  error        // returned by the API
	noAPI   bool         // there's no kubeconfig
	opened  atomic.Int32 // how often the command has connected
}

var errBroken = errors.New("broken")

func newCluster(t *testing.T) *fakeCluster {
	t.Helper()
	streams, _, out, errOut := genericiooptions.NewTestIOStreams()
	c := &fakeCluster{
		t: t, World: machinetest.New(t, machinetest.ClusterFile), o: newOptions(streams), out: out, errOut: errOut,
		Cluster: etcdtest.New(member(0xa1, "cp1", "10.10.0.2"), member(0xb2, "cp2", "10.10.1.2"), member(0xc3, "cp3", "10.10.2.2")),
		objects: []kube.EtcdMember{
			object("cp1", "10.10.0.2", "a1"), object("cp2", "10.10.1.2", "b2"), object("cp3", "10.10.2.2", "c3"),
		},
	}
	c.ControlPlane("10.10.0.2", "10.10.1.2", "10.10.2.2")
	c.o.Files, c.o.Cluster, c.o.connect = []string{"cluster.yaml"}, c.File, c.connect
	return c
}

func member(id uint64, name, address string) etcd.Member {
	m := etcdtest.Member(id, name, address)
	m.ClientURLs = []string{"https://127.0.0.1:2379"}
	return m
}

func object(name, address, id string) kube.EtcdMember {
	return kube.EtcdMember{Name: name, PeerAddress: netip.MustParseAddr(address), MemberID: id, Joined: true}
}

func (c *fakeCluster) connect(ctx context.Context) (*connection, error) {
	c.opened.Add(1)
	file := c.File
	if !c.o.SSH {
		file = &config.File{Cluster: &config.Cluster{}}
	}
	var own *kube.Cluster
	if !c.noAPI {
		own = c.api()
	}
	connect := controlplanetest.Connectors(c.World, c.Cluster, own)
	connectAPI := connect.API
	connect.API = func(ctx context.Context, m *controlplane.Controller, dial kube.DialFunc) (*kube.Cluster, error) {
		if _, err := c.At(m.Address).View(ctx); err != nil { // an API server needs its own etcd member
			return nil, err
		}
		return connectAPI(ctx, m, dial)
	}
	conn := &connection{
		controllers: observe.NewControllers(c.Settings, file, connect, new(options.SSHFlags).Override), timeout: time.Second,
		selection: c.o.Selection(),
	}
	if !c.noAPI {
		conn.api, conn.chosen = c.api(), true
	}
	conn.controllers.Inspect(ctx)
	return conn, nil
}

func (c *fakeCluster) api() *kube.Cluster {
	var objects []runtime.Object
	for _, o := range c.objects {
		status := map[string]any{"memberID": o.MemberID, "peerAddress": o.PeerAddress.String()}
		if o.Joined {
			status["conditions"] = []any{map[string]any{"type": "Joined", "status": "True"}}
		}
		objects = append(objects, kubetest.Object("etcd.k0sproject.io/v1beta1", "EtcdMember", o.Name, status))
	}
	if c.upgrade != "" {
		objects = append(objects, kubetest.Object("autopilot.k0sproject.io/v1beta2", "Plan", "autopilot", map[string]any{"state": c.upgrade}))
	}
	client, dynamic := kubetest.New(objects...)
	if c.apiErr != nil {
		dynamic.PrependReactor("*", "*", func(clienttesting.Action) (bool, runtime.Object, error) { return true, nil, c.apiErr })
	}
	return &kube.Cluster{Client: client, Dynamic: dynamic}
}
