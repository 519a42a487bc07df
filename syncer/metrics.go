package syncer

import (
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/lbhelper/wire"
)

// metrics are the syncer's Prometheus metrics.
type metrics struct {
	registry    *prometheus.Registry
	syncs       *prometheus.CounterVec
	duration    *prometheus.HistogramVec
	lastSuccess *prometheus.GaugeVec
	servers     *prometheus.GaugeVec
	controllers *prometheus.GaugeVec
	restarts    *prometheus.CounterVec
	address     *prometheus.GaugeVec
	backup      *prometheus.GaugeVec
	leader      prometheus.Gauge

	serverExpiry, caExpiry, checkExpiry *prometheus.GaugeVec
	etcdSize, etcdQuota                 *prometheus.GaugeVec

	current []*prometheus.GaugeVec // the gauges that only the leader knows
}

func newMetrics() *metrics {
	const namespace, balancer, controller = "ha_syncer", "load_balancer", "controller"
	m := &metrics{registry: prometheus.NewRegistry()}
	m.registry.MustRegister(collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	add := promauto.With(m.registry)
	counter := func(name, help string, labels ...string) *prometheus.CounterVec {
		return add.NewCounterVec(prometheus.CounterOpts{Namespace: namespace, Name: name, Help: help}, labels)
	}
	gauge := func(name, help string, labels ...string) *prometheus.GaugeVec {
		return add.NewGaugeVec(prometheus.GaugeOpts{Namespace: namespace, Name: name, Help: help}, labels)
	}
	current := func(name, help string, labels ...string) *prometheus.GaugeVec {
		g := gauge(name, help, labels...)
		m.current = append(m.current, g)
		return g
	}

	m.leader = gauge("leader", "1 on the active replica, 0 on the others.").WithLabelValues()
	m.syncs = counter("syncs_total", "Checks and updates of a load balancer, by result.", balancer, "result")
	m.duration = add.NewHistogramVec(prometheus.HistogramOpts{
		Namespace: namespace, Name: "sync_duration_seconds", Help: "Duration of checks and updates of a load balancer.",
		Buckets: []float64{.005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 30, 60},
	}, []string{balancer})
	m.lastSuccess = gauge("last_success_timestamp_seconds",
		"Time when the load balancer was last up to date, or 0 if it never was.", balancer)
	m.restarts = counter("haproxy_restarts_total", "Restarts and reloads of HAProxy.", balancer)
	m.servers = current("backend_servers",
		"Servers of a backend by state: up, down, drain or maint.", balancer, "backend", "state")
	m.controllers = current("controllers", "Controllers by state: serving or leaving.", "state")
	m.address = current("virtual_address",
		"1 for the load balancer that has the virtual address, 0 for the others.", balancer)
	m.backup = current("backup_overdue_timestamp_seconds",
		"Time when the controller's latest scheduled backup becomes too old, or 0 if there is none.", controller)
	m.serverExpiry = current("api_server_certificate_expiry_timestamp_seconds",
		"Time when the certificate of the controller's API server expires.", controller)
	m.caExpiry = current("ca_certificate_expiry_timestamp_seconds", "Time when the cluster's CA expires.")
	m.checkExpiry = current("health_check_certificate_expiry_timestamp_seconds",
		"Time when the client certificate of HAProxy's health checks expires.", balancer)
	m.etcdSize = current("etcd_database_size_bytes", "Size of the controller's etcd database.", controller)
	m.etcdQuota = current("etcd_quota_bytes", "Size of the database at which etcd stops accepting changes.")
	return m
}

func (m *metrics) handler() http.Handler {
	return promhttp.HandlerFor(m.registry, promhttp.HandlerOpts{})
}

// watch initializes the metrics of the load balancers, so that Prometheus also knows those that were never up to date.
func (m *metrics) watch(balancers []LoadBalancer) {
	for _, lb := range balancers {
		m.lastSuccess.WithLabelValues(lb.Address)
	}
}

func (m *metrics) synced(lb string, o outcome, took time.Duration, now time.Time) {
	m.syncs.WithLabelValues(lb, string(o.result)).Inc()
	m.duration.WithLabelValues(lb).Observe(took.Seconds())
	if o.result == success {
		m.lastSuccess.WithLabelValues(lb).Set(float64(now.UnixMilli()) / 1000)
	}
}

// observe records the state of HAProxy. The report is nil if the state is unknown.
func (m *metrics) observe(lb string, report *wire.Report) {
	m.servers.DeletePartialMatch(prometheus.Labels{"load_balancer": lb})
	m.address.DeleteLabelValues(lb)
	if report == nil {
		return
	}
	if report.CertificateExpiry.IsZero() {
		m.checkExpiry.DeleteLabelValues(lb)
	} else {
		m.checkExpiry.WithLabelValues(lb).Set(float64(report.CertificateExpiry.Unix()))
	}
	if report.VirtualAddress.IsValid() {
		holders := 0.0
		if report.HasAddress {
			holders = 1
		}
		m.address.WithLabelValues(lb).Set(holders)
	}
	counts := map[string]map[string]int{}
	for _, s := range report.Servers {
		if counts[s.Backend] == nil {
			counts[s.Backend] = map[string]int{
				kube.ServerUp: 0, kube.ServerDown: 0, kube.ServerDrain: 0, kube.ServerMaint: 0,
			}
		}
		if !s.Unused {
			counts[s.Backend][stateOf(s)]++
		}
	}
	for backend, states := range counts {
		for state, count := range states {
			m.servers.WithLabelValues(lb, backend, state).Set(float64(count))
		}
	}
}

func stateOf(s wire.ServerState) string {
	switch {
	case s.Up:
		return kube.ServerUp
	case s.Admin == "ready":
		return kube.ServerDown
	}
	return s.Admin
}

func (m *metrics) setControllers(controllers []Controller) {
	leaving := 0
	m.backup.Reset()
	for _, c := range controllers {
		if c.Backup.Every > 0 {
			m.backup.WithLabelValues(c.Name).Set(max(0, float64(health.BackupOverdue(c.Backup).Unix())))
		}
		if c.Leaving {
			leaving++
		}
	}
	m.controllers.WithLabelValues("leaving").Set(float64(leaving))
	m.controllers.WithLabelValues("serving").Set(float64(len(controllers) - leaving))
}

// reset deletes the metrics that only the leader knows.
func (m *metrics) reset() {
	for _, gauge := range m.current {
		gauge.Reset()
	}
}
