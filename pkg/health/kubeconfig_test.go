package health

import (
	"strings"
	"testing"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

func (s healthy) expireKubeconfig(left time.Duration) {
	s.Admins = []kube.Admin{{File: "kubeconfig", User: "prod-admin", Expires: s.Now().Add(left)}}
}

func TestKubeconfigs(t *testing.T) {
	const renew = " -f cluster.yaml --kubeconfig admin --ssh-user ops"
	for name, c := range map[string]struct {
		left        time.Duration
		controllers ID // the finding about their own certificates
		want        string
	}{
		"valid":                {31 * day, "", ""},
		"expires soon":         {29 * day, "", "kubeconfig-expiring: kubectl ha apply" + renew},
		"expired":              {-day, "", "kubeconfig-expired: kubectl ha apply" + renew},
		"all expire soon":      {day, CertificateExpiring, ""},
		"all have expired":     {-day, CertificateExpired, ""},
		"the others will, too": {-day, CertificateExpiring, "kubeconfig-expired: kubectl ha restart" + renew},
	} {
		now := time.Now()
		d := &diagnosis{findings: Findings{{ID: c.controllers}}, Snapshot: &Snapshot{
			Controllers: make([]Controller, 1),
			Taken:       now,
			Selection:   Selection{File: "cluster.yaml", Flags: []string{"--kubeconfig", "admin", "--ssh-user", "ops"}},
			Admins:      []kube.Admin{{File: "admin", User: "prod-admin", Expires: now.Add(c.left)}},
		}}
		d.checkKubeconfigs()
		got := ""
		for _, f := range d.findings[1:] {
			got += string(f.ID) + ": " + strings.Join(f.Fix[0].Command, " ")
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
