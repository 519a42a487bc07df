package loadbalancer

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
)

func TestProgramOnlyGetsValidServers(t *testing.T) {
	for name, address := range map[string]string{"$(id)": "10.0.0.1", "--help": "10.0.0.1", "cp1": "fd00::1%x;id"} {
		servers := []haproxy.BackendServer{{Name: name, Address: netip.MustParseAddr(address)}}
		kind := external{unmanaged{lb: &config.LoadBalancer{Command: "true"}}}
		err := kind.run(t.Context(), "add", servers)
		if err == nil || !strings.Contains(err.Error(), "invalid backend server") {
			t.Errorf("%s at %s: got %v", name, address, err)
		}
	}
}
