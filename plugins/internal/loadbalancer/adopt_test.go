package loadbalancer

import (
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
)

func TestCheckFindsOutWhoseSectionsExist(t *testing.T) {
	stranger := httptest.NewTLSServer(http.NotFoundHandler())
	t.Cleanup(stranger.Close)
	for name, test := range map[string]struct {
		bind, servers string
		adopted       bool
		problems      []string
	}{
		"ours":                      {":6443", "server a 10.10.0.2:6443\n", true, nil},
		"ours, by name":             {":6443", "server a cp1.example:6443\n", true, nil},
		"ours, at another address":  {":6443", "server a 192.168.7.1:6443\n", true, nil},
		"with a removed controller": {":6443", "server a 10.10.0.2:6443\nserver b 10.10.9.2:6443\n", true, nil},
		"shared": {
			":6443", "server a 10.10.0.2:6443\nserver b 10.20.0.2:6443\n", false, []string{"listen api also forwards to 10.20.0.2:6443"},
		},
		"another cluster's": {"10.10.4.11:6443", "server a 10.20.0.2:6443\n", false, nil},
		"on our address":    {":6443", "server a 10.20.0.2:6443\n", false, []string{"listen api listens on port 6443"}},
		"a local cluster":   {"10.10.4.10:6443", "server a 127.0.0.1:6443\n", false, []string{"listen api listens on port 6443"}},
		"an unknown name":   {":6443", "server a unknown.example:6443\n", false, []string{"forwards to unknown.example:6443"}},
	} {
		t.Run(name, func(t *testing.T) {
			w := machinetest.New(t, machinetest.ClusterFile)
			h := w.Hosts["10.10.4.10"]
			h.State.Services["haproxy"] = "active"
			docker := netip.MustParseAddr("172.17.0.1") // on all hosts
			h.State.Addresses = append(h.State.Addresses, docker)
			h.Files["/etc/haproxy/haproxy.cfg"] = "listen api\nbind " + test.bind + "\n" + test.servers
			h.Answer = func(command string) (string, error) {
				switch {
				case strings.HasPrefix(command, "getent ahosts cp1.example"):
					return "10.10.0.2 STREAM cp1.example\n10.10.0.2 DGRAM", nil
				case strings.HasPrefix(command, "getent "):
					return "", errors.New("exit status 2")
				case strings.Contains(command, " -c -W "):
					return "0\n", nil
				}
				return "", nil
			}
			h.Dial = func(_, address string) (net.Conn, error) {
				if strings.HasPrefix(address, "10.20.") {
					return net.Dial("tcp", stranger.Listener.Addr().String())
				}
				return nil, errors.New("no route to host")
			}
			lb := balanced(t, w)
			controllers := []netip.Addr{netip.MustParseAddr("10.10.0.2"), netip.MustParseAddr("192.168.7.1"), docker}
			lb.FindSections(t.Context(), controllers)
			problems := lb.Check(t.Context(), controllers, fixed(true, server("cp1", "10.10.0.2")))
			machinetest.ExpectProblems(t, problems, test.problems...)
			if found := lb.Hosts[0].needsConsent(); found != test.adopted {
				t.Errorf("found our sections: %v", found)
			}
			if test.adopted {
				err := lb.configure(t.Context(), fixed(true, server("cp1", "10.10.0.2")))
				machinetest.ExpectProblems(t, []error{err}, "your own sections")
			}
		})
	}
}
