package kube

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"k8s.io/client-go/rest"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"
)

// countedConn counts open connections.
type countedConn struct {
	net.Conn
	open *atomic.Int32
}

func (c countedConn) Close() error {
	c.open.Add(-1)
	return c.Conn.Close()
}

// Waiting for a condition can create a client for each check. Their connections would fill up the SSH connection.
func TestCloseClosesConnections(t *testing.T) {
	server := httptest.NewTLSServer(http.NotFoundHandler())
	defer server.Close()
	text := kubeconfig(t, func(c *clientcmdapi.Config) {
		for _, cluster := range c.Clusters {
			cluster.Server, cluster.CertificateAuthorityData = server.URL, authorityOf(server)
		}
		for _, user := range c.AuthInfos {
			user.ClientCertificateData, user.ClientKeyData = nil, nil
		}
	})
	var open atomic.Int32
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := (&net.Dialer{}).DialContext(ctx, network, address)
		if err == nil {
			open.Add(1)
			conn = countedConn{conn, &open}
		}
		return conn, err
	}
	for range 5 {
		c, err := Connect(text, dial)
		if err != nil {
			t.Fatal(err)
		}
		if err := c.Ready(t.Context()); err == nil {
			t.Error("got no error, although /readyz returns 404")
		}
		c.Close()
	}
	for deadline := time.Now().Add(5 * time.Second); open.Load() > 0; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("%d connections are still open", open.Load())
		}
	}
}

// TestReadyNamesFailedChecks uses a response that's longer than the part that client-go keeps.
func TestReadyNamesFailedChecks(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusInternalServerError)
		fmt.Fprint(w, "[+]ping ok\n[-]etcd failed: reason withheld\n", strings.Repeat("[+]poststarthook/start-apiextensions-controllers ok\n", 50),
			"[-]poststarthook/rbac/bootstrap-roles failed: reason withheld\nreadyz check failed\n")
	}))
	defer server.Close()
	c, err := ConnectTo(&rest.Config{Host: server.URL})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	err = c.Ready(t.Context())
	if err == nil || !strings.HasSuffix(err.Error(), ": etcd, poststarthook/rbac/bootstrap-roles") || strings.Contains(err.Error(), "ping") {
		t.Errorf("got %v", err)
	}
}
