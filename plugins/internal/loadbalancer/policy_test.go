package loadbalancer

import (
	"net/netip"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/lbhelper"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
)

// TestPolicyMatchesConfiguration checks that the helper and the commands write the same HAProxy configuration.
func TestPolicyMatchesConfiguration(t *testing.T) {
	for name, change := range map[string]func(*config.LoadBalancer){
		"default":                      func(*config.LoadBalancer) {},
		"TLS check":                    func(lb *config.LoadBalancer) { lb.Check = config.CheckTLS },
		"no statistics page":           func(lb *config.LoadBalancer) { lb.Stats.Disabled = true },
		"IPv6":                         func(lb *config.LoadBalancer) { lb.Address = "fd00::10" },
		"different path and algorithm": func(lb *config.LoadBalancer) { lb.ConfigPath, lb.Balance = "/etc/h.cfg", "random" },
		"different port":               func(lb *config.LoadBalancer) { lb.Ports.KubeAPI = 7443 },
	} {
		t.Run(name, func(t *testing.T) {
			w := machinetest.New(t, machinetest.ClusterFile)
			lb := w.File.LoadBalancer
			change(lb)
			servers := []haproxy.BackendServer{{Name: "cp1", Address: netip.MustParseAddr("10.10.0.2"), Active: true}}
			text, err := PolicyText(New(w.Settings, lb).Policy(lbhelper.Policy{MaxServers: 16}, servers))
			if err != nil {
				t.Fatal(err)
			}
			p, err := lbhelper.ParsePolicy(text)
			if err != nil {
				t.Fatal(err)
			}
			got := haproxy.Spec{
				Name: p.Name, Bind: p.Bind, Ports: haproxy.Ports(p.Ports), Balance: p.Balance, Check: p.Check, StatsListen: p.StatsListen,
				Spares: p.Spares, ConfigPath: p.ConfigPath, SocketPath: p.SocketPath, CAFile: p.CAFile, ClientFile: p.ClientFile,
			}.WithDefaults()
			if want := spec(lb); got != want {
				t.Errorf("got\n%+v\nwant\n%+v", got, want)
			}
		})
	}
}
