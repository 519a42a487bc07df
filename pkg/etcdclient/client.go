// Package etcdclient checks and changes the etcd cluster of a k0s control plane. It connects to each member through its
// own SSH tunnel. It's separate from package etcd, so that the syncer doesn't link gRPC.
package etcdclient

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"path"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
)

// clientURL is the client URL that every member of a k0s cluster advertises. It only works on the member's own host
// (k0s v1.36.3, pkg/component/controller/etcd.go). So a client can't use the advertised URLs to find the other members,
// and each member needs its own Client.
const clientURL = "https://127.0.0.1:2379"

// Conn is a connection to the controller on which a member runs.
type Conn interface {
	ReadFile(ctx context.Context, path string) ([]byte, error)
	DialContext(ctx context.Context, network, address string) (net.Conn, error)
}

// Client connects to one etcd member through its host.
type Client struct {
	api  *clientv3.Client
	dial *dialer
}

// Connect returns a client for the member on that host. It uses the API server's client certificate from dataDir (k0s's
// --data-dir), and verifies the member's certificate with etcd's own CA. The caller closes the client.
//
// Most requests wait until the member is reachable. But if the host returns the error lost, it won't be again, so they
// return that error.
func Connect(ctx context.Context, host Conn, dataDir string, lost error) (*Client, error) {
	tlsConfig, err := clientTLS(ctx, host, dataDir)
	if err != nil {
		return nil, fmt.Errorf("connecting to etcd: %w", err)
	}
	dial := &dialer{host: host, lost: lost}
	dial.alive, dial.end = context.WithCancelCause(context.WithoutCancel(ctx))
	api, err := clientv3.New(clientv3.Config{
		Endpoints:   []string{clientURL},
		TLS:         tlsConfig,
		DialTimeout: 10 * time.Second,
		Logger:      zap.NewNop(),
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(dial.dial), grpc.WithChainUnaryInterceptor(dial.intercept)},
	})
	if err != nil {
		return nil, fmt.Errorf("connecting to etcd: %w", err)
	}
	return &Client{api: api, dial: dial}, nil
}

// Close ends the connection.
func (c *Client) Close() error { return c.api.Close() }

func clientTLS(ctx context.Context, host Conn, dataDir string) (*tls.Config, error) {
	pki := path.Join(dataDir, "pki")
	var ca, cert, key []byte
	reading, ctx := errgroup.WithContext(ctx) // in parallel, because each file takes a round trip
	for name, content := range map[string]*[]byte{
		"etcd/ca.crt": &ca, "apiserver-etcd-client.crt": &cert, "apiserver-etcd-client.key": &key,
	} {
		reading.Go(func() (err error) {
			*content, err = host.ReadFile(ctx, path.Join(pki, name))
			return err
		})
	}
	if err := reading.Wait(); err != nil {
		return nil, err
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return nil, fmt.Errorf("reading the client certificate in %s: %w", pki, err)
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(ca) {
		return nil, errors.New("reading " + path.Join(pki, "etcd", "ca.crt") + ": it contains no certificate")
	}
	return &tls.Config{
		Certificates: []tls.Certificate{pair},
		RootCAs:      roots,
		ServerName:   "127.0.0.1",
		MinVersion:   tls.VersionTLS12,
	}, nil
}

// dialer opens the tunnel, and keeps the error if that fails.
type dialer struct {
	host  Conn
	lost  error
	alive context.Context // ends when the host returns lost
	end   context.CancelCauseFunc

	mu  sync.Mutex
	err error
}

func (d *dialer) dial(ctx context.Context, _ string) (net.Conn, error) {
	conn, err := d.host.DialContext(ctx, "tcp", "127.0.0.1:2379")
	d.mu.Lock()
	defer d.mu.Unlock()
	d.err = err
	if errors.Is(err, d.lost) {
		d.end(err)
	}
	return conn, err
}

// whileAlive runs a request, and cancels it if the connection to the host is lost.
func (d *dialer) whileAlive(ctx context.Context, request func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(d.alive, cancel)()
	if err := request(ctx); err != nil {
		return cmp.Or(context.Cause(d.alive), err)
	}
	return nil
}

func (d *dialer) intercept(ctx context.Context, method string, request, response any, conn *grpc.ClientConn,
	invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
	return d.whileAlive(ctx, func(ctx context.Context) error {
		return invoke(ctx, method, request, response, conn, options...)
	})
}

// cause returns the readable part of a request's error. gRPC hides a failed tunnel behind its own errors, so cause
// returns the tunnel's error instead.
func (c *Client) cause(err error) error {
	c.dial.mu.Lock()
	defer c.dial.mu.Unlock()
	response, ok := status.FromError(err)
	switch {
	case ok && response.Code() == codes.Unavailable && c.dial.err != nil:
		return c.dial.err
	case ok:
		return errors.New(response.Message())
	}
	return err
}

// Members lists all members, sorted by name and ID. It's a linearizable read, so it fails without a quorum.
func (c *Client) Members(ctx context.Context) ([]etcd.Member, error) {
	return c.list(ctx)
}

func (c *Client) list(ctx context.Context, options ...clientv3.OpOption) ([]etcd.Member, error) {
	response, err := c.api.MemberList(ctx, options...)
	if err != nil {
		return nil, fmt.Errorf("listing etcd members: %w", err)
	}
	members := make([]etcd.Member, 0, len(response.Members))
	for _, m := range response.Members {
		members = append(members, etcd.Member{
			ID: m.ID, Name: m.Name, PeerURLs: m.PeerURLs, ClientURLs: m.ClientURLs, Learner: m.IsLearner,
		})
	}
	etcd.SortMembers(members)
	return members, nil
}

// RemoveIdle removes a learner or a member that never started. That's always safe, because no quorum depends on it. If
// the member no longer exists, that's not an error.
func (c *Client) RemoveIdle(ctx context.Context, member etcd.Member) error {
	if !member.Idle() {
		return fmt.Errorf("removing %s from etcd: it's a voter", member)
	}
	_, err := c.api.MemberRemove(ctx, member.ID)
	if err != nil && !errors.Is(err, rpctypes.ErrMemberNotFound) {
		return fmt.Errorf("removing %s from etcd: %w", member, err)
	}
	return nil
}

// Values returns the values of all keys with this prefix, as far as this member knows them. It needs no quorum.
func (c *Client) Values(ctx context.Context, prefix string) ([][]byte, error) {
	response, err := c.api.Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithSerializable())
	if err != nil {
		return nil, fmt.Errorf("reading from etcd: %w", c.cause(err))
	}
	values := make([][]byte, len(response.Kvs))
	for i, kv := range response.Kvs {
		values[i] = kv.Value
	}
	return values, nil
}
