package etcdclient

import (
	"context"
	"errors"
	"io"
	"net"
	"path"
	"testing"
	"time"

	"k8s.io/client-go/util/cert"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
)

var errLost = errors.New("connection lost")

// lostHost fails right after the client has read its certificates.
type lostHost map[string][]byte

func (h lostHost) ReadFile(_ context.Context, name string) ([]byte, error) {
	return h[path.Ext(name)], nil
}

func (lostHost) DialContext(context.Context, string, string) (net.Conn, error) { return nil, errLost }

func TestRequestsEndIfTheHostIsLost(t *testing.T) {
	certificate, key, err := cert.GenerateSelfSignedCertKey("etcd", nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	c, err := Connect(ctx, lostHost{".crt": certificate, ".key": key}, "", errLost)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	_, listing := c.Members(ctx)
	_, saving := c.Snapshot(ctx, io.Discard)
	for _, err := range []error{listing, saving, c.MoveLeader(ctx, etcd.Member{})} {
		if !errors.Is(err, errLost) || ctx.Err() != nil {
			t.Errorf("got %v", err)
		}
	}
}
