package syncer

import (
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

func scrape(m *metrics) string {
	recorder := httptest.NewRecorder()
	m.handler().ServeHTTP(recorder, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	return recorder.Body.String()
}

func TestMetricsOfUnreachableLoadBalancer(t *testing.T) {
	m := newMetrics()
	m.watch([]LoadBalancer{{Address: "lb1:22"}})
	const never = `ha_syncer_last_success_timestamp_seconds{load_balancer="lb1:22"} 0`
	if got := scrape(m); !strings.Contains(got, never) {
		t.Errorf("there's no %s in\n%s", never, got)
	}
	m.observe("lb1:22", haproxyWith(map[int]string{1: "up"}))
	if got := scrape(m); !strings.Contains(got, "ha_syncer_backend_servers{") {
		t.Errorf("there are no servers in\n%s", got)
	}
	m.observe("lb1:22", nil)
	if got := scrape(m); strings.Contains(got, "ha_syncer_backend_servers{") {
		t.Errorf("there are outdated servers in\n%s", got)
	}
}

// allMetrics returns the metrics of a syncer after every kind of event.
func allMetrics() string {
	m := newMetrics()
	const lb = "10.10.4.10:22"
	for _, r := range []result{success, refused} {
		m.synced(lb, outcome{result: r}, 0, time.Now())
	}
	report := haproxyWith(map[int]string{1: "up"})
	report.VirtualAddress = netip.MustParseAddr("10.10.4.100")
	report.CertificateExpiry = time.Now()
	m.observe(lb, report)
	for _, name := range []string{"cp1", "cp2"} {
		m.serverExpiry.WithLabelValues(name)
		m.etcdSize.WithLabelValues(name)
	}
	m.caExpiry.WithLabelValues()
	m.etcdQuota.WithLabelValues()
	m.setControllers([]Controller{{Name: "cp1", Backup: kube.Backup{Every: time.Hour}}, {Name: "cp2", Backup: kube.Backup{Every: time.Hour}}})
	m.restarts.WithLabelValues(lb).Inc()
	return scrape(m)
}

// TestAlertsAndDashboardUseExistingMetrics checks the names of metrics in the alerts and the dashboard.
func TestAlertsAndDashboardUseExistingMetrics(t *testing.T) {
	have := allMetrics()
	for _, file := range []string{"prometheusrule/prometheusrule.yaml", "dashboard/ha-syncer.json"} {
		text, err := os.ReadFile("../manifests/components/" + file)
		if err != nil {
			t.Fatal(err)
		}
		used := regexp.MustCompile(`ha_syncer_[a-z_]+`).FindAllString(string(text), -1)
		if len(used) == 0 {
			t.Errorf("%s uses no metrics", file)
		}
		for _, name := range used {
			if !strings.Contains(have, "\n"+name+"{") && !strings.Contains(have, "\n"+name+" ") {
				t.Errorf("%s uses %s, which doesn't exist", file, name)
			}
		}
	}
}

// TestAlertTestsUseExistingSeries checks that the syncer has the series in manifests/testdata/alerts.yaml. It ignores
// the pod's name, which Prometheus adds, and the load balancer's address.
func TestAlertTestsUseExistingSeries(t *testing.T) {
	text, err := os.ReadFile("../manifests/testdata/alerts.yaml")
	if err != nil {
		t.Fatal(err)
	}
	have := allMetrics()
	series := regexp.MustCompile(`series: '(.*?),?pod="[ab]"\}'`).FindAllStringSubmatch(string(text), -1)
	if len(series) == 0 || len(series) != strings.Count(string(text), "series: '") {
		t.Fatalf("%d series have a pod's name", len(series))
	}
	for _, match := range series {
		want := strings.TrimSuffix(match[1]+"}", "{}")
		if want = strings.ReplaceAll(want, "10.10.4.11", "10.10.4.10"); !strings.Contains(have, "\n"+want+" ") {
			t.Errorf("there's no %s in\n%s", want, have)
		}
	}
}

// TestAlertsHaveTheThresholdsOfTheDiagnosis checks that an alert fires when kubectl ha status reports the problem.
func TestAlertsHaveTheThresholdsOfTheDiagnosis(t *testing.T) {
	rules, err := os.ReadFile("../manifests/components/prometheusrule/prometheusrule.yaml")
	if err != nil {
		t.Fatal(err)
	}
	for pattern, want := range map[string]float64{
		`certificate_expiry\w+\) - time\(\) < (\d+) \* 86400`: health.RenewBefore.Hours() / 24,
		`etcd_quota_bytes\) >= (\S+)`:                         health.QuotaWarning,
	} {
		matches := regexp.MustCompile(pattern).FindAllStringSubmatch(string(rules), -1)
		differs := func(match []string) bool { return match[1] != fmt.Sprint(want) }
		if len(matches) == 0 || slices.ContainsFunc(matches, differs) {
			t.Errorf("got %q, want the threshold %v", matches, want)
		}
	}
}

// TestMetricsAreDocumented checks that docs/how-to/monitoring.md lists every metric with its labels.
func TestMetricsAreDocumented(t *testing.T) {
	page, err := os.ReadFile("../docs/how-to/monitoring.md")
	if err != nil {
		t.Fatal(err)
	}
	described := map[string]string{}
	for _, row := range regexp.MustCompile("(?m)^\\| `(ha_syncer_[a-z_]+)` \\| (.*?) ?\\|").FindAllStringSubmatch(string(page), -1) {
		described[row[1]] = strings.NewReplacer("`", "", " ", "").Replace(row[2])
	}
	there := map[string]string{}
	descriptions := make(chan *prometheus.Desc)
	go func() {
		newMetrics().registry.Describe(descriptions)
		close(descriptions)
	}()
	for d := range descriptions {
		if match := regexp.MustCompile(`fqName: "(ha_syncer_[a-z_]+)".*variableLabels: \{(.*)\}\}`).FindStringSubmatch(d.String()); match != nil {
			there[match[1]] = match[2]
		}
	}
	if len(there) == 0 || !maps.Equal(described, there) {
		t.Errorf("the page describes\n%v, the syncer has\n%v", described, there)
	}
}
