package syncer

import (
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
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
}

func newMetrics() *metrics {
	const namespace, balancer = "ha_syncer", "load_balancer"
	m := &metrics{
		registry: prometheus.NewRegistry(),
		syncs: prometheus.NewCounterVec(prometheus.CounterOpts{
			Namespace: namespace, Name: "syncs_total", Help: "Checks and updates of a load balancer, by result.",
		}, []string{balancer, "result"}),
		duration: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Namespace: namespace, Name: "sync_duration_seconds", Help: "Duration of checks and updates of a load balancer.",
			Buckets: []float64{.005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 30, 60},
		}, []string{balancer}),
		lastSuccess: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Namespace: namespace, Name: "last_success_timestamp_seconds",
			Help: "Time when the load balancer was last up to date, or 0 if it never was.",
		}, []string{balancer}),
		servers: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Namespace: namespace, Name: "backend_servers", Help: "Servers of a backend by state: up, down, drain or maint.",
		}, []string{balancer, "backend", "state"}),
		controllers: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Namespace: namespace, Name: "controllers", Help: "Controllers by state: serving or leaving.",
		}, []string{"state"}),
		restarts: prometheus.NewCounterVec(prometheus.CounterOpts{
			Namespace: namespace, Name: "haproxy_restarts_total", Help: "Restarts and reloads of HAProxy.",
		}, []string{balancer}),
		address: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Namespace: namespace, Name: "virtual_address", Help: "1 for the load balancer that has the virtual address, 0 for the others.",
		}, []string{balancer}),
		backup: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Namespace: namespace, Name: "backup_overdue_timestamp_seconds",
			Help: "Time when the controller's latest scheduled backup becomes too old, or 0 if there is none.",
		}, []string{"controller"}),
		leader: prometheus.NewGauge(prometheus.GaugeOpts{
			Namespace: namespace, Name: "leader", Help: "1 on the active replica, 0 on the others.",
		}),
	}
	m.registry.MustRegister(m.syncs, m.duration, m.lastSuccess, m.servers, m.controllers, m.restarts, m.address, m.backup, m.leader,
		collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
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
			counts[s.Backend] = map[string]int{kube.ServerUp: 0, kube.ServerDown: 0, kube.ServerDrain: 0, kube.ServerMaint: 0}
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
	m.servers.Reset()
	m.controllers.Reset()
	m.address.Reset()
	m.backup.Reset()
}
