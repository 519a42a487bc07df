package observe_test

import (
	"context"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane/controlplanetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
)

// apiServer starts a controller's fake API server. The seed reaches it at every address.
func apiServer(t *testing.T, seed *machinetest.Conn, ready, version string) {
	t.Helper()
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/version":
			fmt.Fprintf(w, `{"gitVersion":%q}`, version)
		case r.URL.Path == "/readyz" && ready == "ok":
			fmt.Fprint(w, ready)
		case r.URL.Path == "/readyz":
			http.Error(w, ready, http.StatusInternalServerError)
		default:
			http.NotFound(w, r)
		}
	}))
	t.Cleanup(server.Close)
	authority := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	seed.Files["/var/lib/k0s/pki/admin.conf"] = fmt.Sprintf(`apiVersion: v1
kind: Config
clusters: [{name: k, cluster: {server: "https://127.0.0.1:6443", certificate-authority-data: %s}}]
contexts: [{name: k, context: {cluster: k, user: k}}]
current-context: k
users: [{name: k, user: {token: x}}]
`, base64.StdEncoding.EncodeToString(authority))
	seed.Dial = func(network, address string) (net.Conn, error) {
		if err := seed.Log("dial %s", address); err != nil {
			return nil, err
		}
		return net.Dial("tcp", server.Listener.Addr().String())
	}
}

// overHTTP returns connectors that use the servers from apiServer.
func overHTTP(w *machinetest.World, e *etcdtest.Cluster) controlplane.Connectors {
	connect := controlplanetest.Connectors(w, e, nil)
	connect.API = controlplane.ConnectThrough(nil).API
	return connect
}

func TestObserveDoesNotWaitForAnAPIServerThatHangs(t *testing.T) {
	w := machinetest.New(t, machinetest.ClusterFile)
	w.ControlPlane("10.10.0.2", "10.10.1.2")
	hanging, healthy := w.Hosts["10.10.0.2"], w.Hosts["10.10.1.2"]
	apiServer(t, hanging, "ok", "")
	apiServer(t, healthy, "ok", "")
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	hanging.Dial = func(string, string) (net.Conn, error) { <-ctx.Done(); return nil, ctx.Err() }
	err := errors.New("no API server was used")
	inspect(t, w, overHTTP(w, etcdtest.New())).Observe(ctx, func(k *kube.Cluster) { err = k.Ready(ctx); cancel() })
	if err != nil {
		t.Error(err)
	}
}

func TestObserveAControllerThatSSHCantReach(t *testing.T) {
	const version = "v1.36.3+k0s"
	for name, c := range map[string]struct {
		ready, version string // of its API server; empty if it doesn't respond
		serves         bool
		doubt          string
	}{
		"ready":           {"ok", version, true, ""},
		"not ready":       {"etcd failed", version, true, "/readyz"},
		"no response":     {"", "", false, ""},
		"another version": {"ok", "v1.35.1+k0s", true, "v1.35.1+k0s"},
	} {
		t.Run(name, func(t *testing.T) {
			w := machinetest.New(t, machinetest.ClusterFile)
			w.ControlPlane("10.10.0.2")
			e := etcdtest.New(etcdtest.Member(1, "cp1", "10.10.0.2"), etcdtest.Member(2, "cp2", "10.10.1.2"))
			seed, other := w.Hosts["10.10.0.2"], w.Hosts["10.10.1.2"]
			delete(w.Hosts, "10.10.1.2")
			if c.ready != "" {
				apiServer(t, other, c.ready, c.version)
			}
			apiServer(t, seed, "ok", version)
			local := seed.Dial
			seed.Dial = func(network, address string) (net.Conn, error) {
				if address == "10.10.1.2:6443" {
					return other.DialContext(t.Context(), network, address)
				}
				return local(network, address)
			}
			got := inspect(t, w, overHTTP(w, e)).Observe(t.Context(), func(*kube.Cluster) {}).Controllers[1]
			if got.SSH == nil || got.Serves != c.serves || (got.Doubt == nil) != (c.doubt == "") ||
				!strings.Contains(fmt.Sprint(got.Doubt), c.doubt) {
				t.Errorf("got SSH %v, serves %v, doubt %v", got.SSH, got.Serves, got.Doubt)
			}
		})
	}
}

// TestUnlistedMembersHaveTheSameKeys observes a member that isn't in the file, and only accepts the user and the key of cp3.
func TestUnlistedMembersHaveTheSameKeys(t *testing.T) {
	const key = "/etc/passwd" // any file that exists
	w := machinetest.New(t, strings.Replace(machinetest.ClusterFile, "{address: 10.10.2.2, user: ops}", "{address: 10.10.2.2, user: ops, keyPath: "+key+"}", 1))
	w.ControlPlane("10.10.0.2")
	w.Hosts["10.10.9.2"] = machinetest.NewConn(t, config.Connection{}, "cp9", "10.10.9.2")
	w.ControlPlane("10.10.9.2")
	e := etcdtest.New(etcdtest.Member(1, "cp1", "10.10.0.2"), etcdtest.Member(9, "cp9", "10.10.9.2"))
	connect := controlplanetest.Connectors(w, e, nil)
	connect.Host = func(ctx context.Context, conn config.Connection) (machine.Conn, error) {
		if conn.Address() == "10.10.9.2" && (conn.SSH.User != "ops" || conn.SSH.KeyPath != key) {
			return nil, errors.New("the host accepts none of the keys")
		}
		return w.Connect(ctx, conn)
	}
	s := inspect(t, w, connect).Observe(t.Context(), func(*kube.Cluster) {}).Etcd
	if len(s.Views) != 2 || len(s.Unreachable) > 0 {
		t.Errorf("got %+v", s)
	}
}
