// Package syncer keeps the HAProxy of one or more load balancers in line with the control plane. It watches the API's
// objects, decides which servers each HAProxy should have, and sends them to the helper on its host.
package syncer

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes/scheme"
	coordinationv1client "k8s.io/client-go/kubernetes/typed/coordination/v1"
	corev1client "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/record"
	"k8s.io/klog/v2"

	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// clients are the API clients.
type clients struct {
	core    corev1client.CoreV1Interface
	leases  coordinationv1client.CoordinationV1Interface
	watched coordinationv1client.CoordinationV1Interface // for Leases; has no timeout, which would end the watch
	objects dynamic.Interface
	version func(context.Context) (string, error) // of the API server, such as "v1.36.3+k0s"
}

// requestTimeout limits requests for the leader's Lease, so that the leader notices in time if its API server hangs.
const requestTimeout = 3 * time.Second

// Run keeps the load balancers up to date until ctx ends.
func Run(ctx context.Context, o Options) error {
	klog.SetSlogLogger(o.Log)
	servers := newAPIServers(o.APIPort, serviceAddress(os.Getenv), o.APIServers)
	c, err := connect(o, servers)
	if err != nil {
		return err
	}
	return run(ctx, o, c, servers, newSSHAccess(o.SSHKey, o.KnownHosts).open)
}

// serviceAddress returns the address of kubernetes.default, which goes through the load balancer.
func serviceAddress(env func(string) string) string {
	host, port := env("KUBERNETES_SERVICE_HOST"), env("KUBERNETES_SERVICE_PORT")
	if host == "" || port == "" {
		return ""
	}
	return net.JoinHostPort(host, port)
}

func connect(o Options, servers *apiServers) (*clients, error) {
	config := &rest.Config{
		Host:            "https://" + o.APIServerName,
		BearerTokenFile: filepath.Join(o.ServiceAccount, "token"),
		TLSClientConfig: rest.TLSClientConfig{
			CAFile: filepath.Join(o.ServiceAccount, "ca.crt"), ServerName: o.APIServerName,
		},
		UserAgent: "ha-syncer",
		Dial:      servers.DialContext,
		// Updates from several load balancers must not delay the next change. The API server has its own limits.
		QPS: -1,
	}
	config.Wrap(servers.wrap)
	fail := func(err error) (*clients, error) { return nil, fmt.Errorf("creating an API client: %w", err) }
	objects, err := dynamic.NewForConfig(config)
	if err != nil {
		return fail(err)
	}
	quick := rest.CopyConfig(config)
	quick.Timeout = requestTimeout
	leases, err := coordinationv1client.NewForConfig(quick)
	if err != nil {
		return fail(err)
	}
	watched, err := coordinationv1client.NewForConfig(config)
	if err != nil {
		return fail(err)
	}
	config.ContentType = "application/vnd.kubernetes.protobuf"
	config.AcceptContentTypes = "application/vnd.kubernetes.protobuf,application/json"
	core, err := corev1client.NewForConfig(config)
	if err != nil {
		return fail(err)
	}
	return &clients{
		core: core, leases: leases, watched: watched, objects: objects,
		version: func(ctx context.Context) (string, error) { return kube.ServerVersion(ctx, core.RESTClient()) },
	}, nil
}

// run connects the components and runs them.
func run(ctx context.Context, o Options, c *clients, servers *apiServers, open opener) error {
	m := newMetrics()
	broadcaster := record.NewBroadcaster(record.WithContext(ctx))
	defer broadcaster.Shutdown()
	broadcaster.StartRecordingToSink(&corev1client.EventSinkImpl{Interface: c.core.Events("")})
	events := broadcaster.NewRecorder(scheme.Scheme, corev1.EventSource{Component: "ha-syncer"})
	status := newReporter(c.core.ConfigMaps(o.Namespace), events, o)
	direct := &directClient{
		port: o.APIPort, serverName: o.APIServerName,
		caFile: filepath.Join(o.ServiceAccount, "ca.crt"), tokenFile: filepath.Join(o.ServiceAccount, "token"),
	}

	// Every change wakes the sync loop if this replica is the leader.
	var leader atomic.Pointer[loop]
	wake := func() {
		if l := leader.Load(); l != nil {
			l.wake()
		}
	}
	var members *source
	members = newSource(c.objects, func() {
		if controllers, known := members.controllers(); known {
			servers.keep(append(addressesOf(controllers), o.APIServers...))
		}
		wake()
	})
	command, upgrading := newOperation(wake), newUpgrades(wake)
	controllers := func() ([]Controller, bool) {
		controllers, known := members.controllers()
		return upgrading.drain(controllers), known && command.known()
	}
	webPage := newPage(o, controllers)
	syncs := &liveness{}
	lead := func(ctx context.Context) {
		l := &loop{
			options: o, open: open, controllers: controllers, held: command.held, check: direct.ready,
			metrics: m, liveness: syncs, log: o.Log,
			publish: func(ctx context.Context, lb LoadBalancer, controllers []Controller, o outcome) {
				webPage.observe(lb, o)
				status.publish(ctx, lb, controllers, o)
			},
		}
		m.watch(o.LoadBalancers)
		l.start()
		leader.Store(l)
		defer leader.Store(nil)
		i := &inspector{
			client: direct, configMaps: c.core.ConfigMaps(metav1.NamespaceSystem), controllers: members.controllers,
			metrics: m, log: o.Log,
		}
		var inspecting sync.WaitGroup
		inspecting.Go(func() { i.run(ctx) })
		l.run(ctx)
		inspecting.Wait()
		m.reset()
		webPage.reset()
		status.reset()
	}
	known := func() bool {
		_, known := controllers()
		return known
	}

	parts, ctx := errgroup.WithContext(ctx)
	parts.Go(func() error { return serve(ctx, o.Listen, webPage, m.handler(), syncs, known) })
	parts.Go(func() error { members.run(ctx); return nil })
	parts.Go(func() error { command.run(ctx, c.watched.Leases(metav1.NamespaceSystem)); return nil })
	parts.Go(func() error { upgrading.run(ctx, c.objects, c.version); return nil })
	parts.Go(func() error { bootstrap(ctx, o, open, servers, known); return nil })
	parts.Go(func() error {
		return newLeadership(c.leases, o, func(leading bool) {
			m.leader.Set(map[bool]float64{true: 1}[leading])
		}, webPage.setLeader).run(ctx, lead)
	})
	if err := parts.Wait(); err != nil && !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

func addressesOf(controllers []Controller) []netip.Addr {
	var addresses []netip.Addr
	for _, c := range controllers {
		if c.Address.IsValid() {
			addresses = append(addresses, c.Address)
		}
	}
	return addresses
}

// bootstrapInterval is the time between two attempts to get API server addresses from HAProxy.
const bootstrapInterval = 5 * time.Second

// bootstrap gets API server addresses from the load balancers until the API responds. These are the servers in
// HAProxy's configuration, even if HAProxy no longer works.
func bootstrap(ctx context.Context, o Options, open opener, servers *apiServers, known func() bool) {
	for !known() {
		var queries sync.WaitGroup
		for _, lb := range o.LoadBalancers {
			queries.Go(func() {
				addresses, err := serversOf(ctx, open, lb)
				if err != nil {
					o.Log.Info("can't get API server addresses from a load balancer",
						"loadBalancer", lb.Address, "err", err)
				}
				servers.add(addresses...)
			})
		}
		queries.Wait()
		timer := time.NewTimer(bootstrapInterval)
		select {
		case <-ctx.Done():
			timer.Stop()
			return
		case <-timer.C:
		}
	}
}

// serversOf lists the controllers that a load balancer has in its file or its process.
func serversOf(ctx context.Context, open opener, lb LoadBalancer) ([]netip.Addr, error) {
	ctx, cancel := context.WithTimeout(ctx, bootstrapInterval)
	defer cancel()
	helper, err := open(ctx, lb)
	if err != nil {
		return nil, err
	}
	defer func() { _ = helper.Close() }() // it's no longer needed
	report, err := helper.State(ctx)
	if err != nil {
		return nil, err
	}
	var addresses []netip.Addr
	for _, slot := range report.Slots {
		if slot.Address.IsValid() && slot.Enabled {
			addresses = append(addresses, slot.Address)
		}
	}
	for _, s := range report.Servers {
		if !s.Unused && !slices.Contains(addresses, s.Address) {
			addresses = append(addresses, s.Address)
		}
	}
	return addresses, nil
}

// serve runs the web server for people, probes and Prometheus until ctx ends.
func serve(ctx context.Context, listen string, page, metrics http.Handler, syncs *liveness, ready func() bool) error {
	mux := http.NewServeMux()
	mux.Handle("GET /{$}", page)
	mux.Handle("GET /metrics", metrics)
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) {
		if err := syncs.alive(time.Now()); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, "ok")
	})
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		if !ready() {
			http.Error(w, "the API hasn't returned the controllers yet", http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, "ok")
	})
	listener, err := (&net.ListenConfig{}).Listen(ctx, "tcp", listen)
	if err != nil {
		return fmt.Errorf("starting the web server: %w", err)
	}
	server := &http.Server{Handler: mux, ReadHeaderTimeout: 5 * time.Second}
	stop := context.AfterFunc(ctx, func() { _ = server.Close() })
	defer stop()
	if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}
