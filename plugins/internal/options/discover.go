package options

import (
	"context"
	"fmt"
	"sync"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// Discover sets o.Cluster to a cluster file for the kubeconfig's cluster, in place of Complete. Only commands that
// change nothing may call Discover.
//
// The cluster's objects can lead to any host. So Discover verifies each host, and reads all settings on verified hosts.
// Inspect the hosts with the returned function. It reuses the connections, and fails for a host that isn't verified.
func (o *Options) Discover(ctx context.Context, connect machine.ConnectFunc) (machine.ConnectFunc, error) {
	var err error
	if o.userAPI, err = o.KubeFlags.API(); err != nil {
		return nil, err
	}
	if err := o.CheckExpiry(); err != nil {
		return nil, err
	}
	asking, cancel := context.WithTimeoutCause(ctx, o.RequestTimeout,
		fmt.Errorf("no response within %s", o.RequestTimeout))
	defer cancel()
	var ca string
	text, err := o.describe(asking, o.userAPI, o.userAPI.Server())
	if err == nil {
		ca, err = o.userAPI.CA(asking)
	}
	if err != nil {
		return nil, cli.RetryIfDown(fmt.Errorf("finding the controllers through the kubeconfig (%s): %w: fix that, or "+
			"use -f FILE", o.userAPI.Server(), err))
	}
	return o.useVerified(ctx, text, ca, connect)
}

// useVerified sets o.Cluster to the generated cluster file, and verifies its hosts against the fingerprint of a CA.
func (o *Options) useVerified(ctx context.Context, text []byte, ca string,
	connect machine.ConnectFunc) (machine.ConnectFunc, error) {
	var err error
	if o.ControllersOnly {
		err = o.useControllers(config.Parse(controlplane.ConfigMap, text))
	} else {
		err = o.use(config.LoadText(controlplane.ConfigMap, text, o.targets(o.LoadBalancers)...))
	}
	if err != nil {
		return nil, err
	}
	o.Cluster.Warnings = nil // the user can't correct a generated file
	v := &verification{ca: ca, connect: connect, parallel: o.Parallel, results: map[config.Connection]verified{}}
	controllers := v.controllers(ctx, o.Cluster.Cluster.Controllers())
	copyAddress(o.Cluster.LoadBalancer, controllers)
	v.balancers(ctx, o.Cluster.LoadBalancer, controllers, len(o.LoadBalancers) > 0)
	return v.reconnect, nil
}

// verification checks the hosts that the cluster's objects lead to.
type verification struct {
	ca       string // fingerprint of the CA of the kubeconfig's cluster
	connect  machine.ConnectFunc
	parallel int

	mu      sync.Mutex
	results map[config.Connection]verified
}

// verified is the open connection to a verified host, or the reason why there's none.
type verified struct {
	conn machine.Conn
	err  error
}

// record keeps the result for a host. conn may be nil if there's an error.
func (v *verification) record(to config.Connection, conn machine.Conn, err error) {
	if err != nil && conn != nil {
		_ = conn.Close() // the error that matters is err
		conn = nil
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.results[to] = verified{conn, err}
}

// reconnect returns the result for a host. Other hosts are etcd members that a verified controller lists.
func (v *verification) reconnect(ctx context.Context, to config.Connection) (machine.Conn, error) {
	if result, found := v.results[to]; found {
		return result.conn, result.err
	}
	return v.connect(ctx, to)
}
