package controlplane

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// Prefetch reads the files that the checks need with a single command, as soon as a host is connected. Reading them one by one takes most of
// the command's time.
//
// Each command on the host may only take as long as timeout. A host whose disk has failed can accept connections, but never finish a command.
func Prefetch(connect machine.ConnectFunc, cluster *config.File, timeout time.Duration) machine.ConnectFunc {
	needed := neededFiles(cluster) // now, because inspecting a controller can change its entry
	return func(ctx context.Context, conn config.Connection) (machine.Conn, error) {
		remote, err := connect(ctx, conn)
		if err != nil {
			return nil, err
		}
		p := &prefetched{Conn: remote, timeout: timeout, paths: needed[conn.String()], done: make(chan struct{})}
		go func() {
			defer close(p.done)
			p.files, p.err = readFiles(ctx, remote, p.paths)
		}()
		return p, nil
	}
}

// neededFiles returns the files that the checks read, by the host's connection.
func neededFiles(cluster *config.File) map[string][]string {
	needed := map[string][]string{}
	for _, h := range cluster.LoadBalancer.Hosts {
		needed[h.Conn.String()] = []string{cluster.LoadBalancer.ConfigPath, haproxy.DefaultClientFile}
	}
	for _, h := range cluster.Cluster.Controllers() {
		pki := path.Join(h.DataDirOrDefault(), "pki")
		needed[h.Conn.String()] = []string{
			k0s.ConfigPath, pki + "/ca.crt", pki + "/admin.conf", pki + "/server.crt",
			pki + "/etcd/ca.crt", pki + "/etcd/peer.crt", pki + "/apiserver-etcd-client.crt", pki + "/apiserver-etcd-client.key",
		}
	}
	return needed
}

// prefetched is a host whose files are being read.
type prefetched struct {
	machine.Conn
	timeout time.Duration
	paths   []string
	done    chan struct{} // closed when the fields below are set
	files   map[string][]byte
	err     error
}

func (p *prefetched) limit(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, p.timeout, fmt.Errorf("no response within %s", p.timeout))
}

// Facts returns the host's facts.
func (p *prefetched) Facts(ctx context.Context) (*host.Facts, error) {
	ctx, cancel := p.limit(ctx)
	defer cancel()
	return p.Conn.Facts(ctx)
}

// Output runs a command.
func (p *prefetched) Output(ctx context.Context, command shell.Command, stdin io.Reader) (string, error) {
	ctx, cancel := p.limit(ctx)
	defer cancel()
	return p.Conn.Output(ctx, command, stdin)
}

// ReadFile waits for the file if it's among the prefetched ones.
func (p *prefetched) ReadFile(ctx context.Context, name string) ([]byte, error) {
	ctx, cancel := p.limit(ctx)
	defer cancel()
	select {
	case <-p.done:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	for _, known := range p.paths {
		if known != name || p.err != nil {
			continue
		}
		if content, exists := p.files[name]; exists {
			return content, nil
		}
		return nil, fmt.Errorf("reading %s on %s: %w", name, p.Name(), fs.ErrNotExist)
	}
	return p.Conn.ReadFile(ctx, name)
}

// readFiles returns the content of those files that exist.
func readFiles(ctx context.Context, remote machine.Conn, paths []string) (map[string][]byte, error) {
	if len(paths) == 0 {
		return nil, nil
	}
	command := shell.Script(`for f; do
	shift
	[ ! -e "$f" ] || set -- "$@" "$f"
done
[ $# -eq 0 ] || tar -chf - "$@" 2>/dev/null # it warns that it removes the first slash`, paths...)
	out, err := remote.Output(ctx, command, nil)
	if err != nil {
		return nil, err
	}
	files := map[string][]byte{}
	archive := tar.NewReader(strings.NewReader(out))
	for {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return files, nil
		}
		if err != nil {
			return nil, fmt.Errorf("reading files on %s: %w", remote.Name(), err)
		}
		if !slices.Contains(paths, "/"+header.Name) || header.Size > int64(len(out)) { // a sparse file can have any size
			continue
		}
		if files["/"+header.Name], err = io.ReadAll(archive); err != nil {
			return nil, fmt.Errorf("reading %s on %s: %w", header.Name, remote.Name(), err)
		}
	}
}
