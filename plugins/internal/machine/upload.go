package machine

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// File is a file to copy to hosts.
type File struct {
	Path   string
	Size   int64
	SHA256 string // in hexadecimal

	on Conn // the host that has the file; nil for this machine
}

// Measure returns a file on this machine with its size and SHA-256.
func Measure(path string) (File, error) {
	f, err := os.Open(path)
	if err != nil {
		return File{}, err
	}
	defer f.Close()
	sum := sha256.New()
	size, err := io.Copy(sum, f)
	if err != nil {
		return File{}, err
	}
	return File{Path: path, Size: size, SHA256: hex.EncodeToString(sum.Sum(nil))}, nil
}

// measureScript prints the size and SHA-256 of the file $1, or nothing if there's no such file.
const measureScript = shell.FileFunctions + `open_file "$1" || exit 0; stat -L -c %s "$opened" && sha256sum <&3`

// Measure returns a file on the host with its size and SHA-256. Settings.Upload streams such a file to another host,
// which checks both. So the file can have any size. If the file doesn't exist, the error matches fs.ErrNotExist.
func (m *Machine) Measure(ctx context.Context, path string) (File, error) {
	f := File{Path: path, on: m.Conn}
	out, err := m.Conn.Output(ctx, shell.Script(measureScript, path), nil)
	if err == nil && out == "" {
		err = fs.ErrNotExist
	}
	if err == nil {
		_, err = fmt.Sscanf(out, "%d\n%64s", &f.Size, &f.SHA256)
	}
	if err != nil {
		return File{}, fmt.Errorf("reading %s on %s: %w", path, m.Conn.Name(), err)
	}
	return f, nil
}

func (f File) open(ctx context.Context) (io.ReadCloser, error) {
	if f.on == nil {
		return os.Open(f.Path)
	}
	return openRemote(ctx, f.on, f.Path), nil
}

// remoteFile streams a file from a host.
type remoteFile struct {
	*io.PipeReader
	stop context.CancelFunc
}

// streamScript prints the file $1.
const streamScript = shell.FileFunctions + `open_file "$1" || fail "$1 no longer exists"; cat <&3`

func openRemote(ctx context.Context, conn Conn, path string) remoteFile {
	ctx, stop := context.WithCancel(ctx)
	read, write := io.Pipe()
	go func() { write.CloseWithError(conn.Stream(ctx, shell.Script(streamScript, path), nil, write)) }()
	return remoteFile{read, stop}
}

func (f remoteFile) Close() error {
	f.stop()
	return f.PipeReader.Close()
}

// Upload copies a file to a host, and shows the progress in the line with this name. If the host already has the file,
// skipped is true.
func (s *Settings) Upload(ctx context.Context, conn Conn, name string, f File, to string,
	mode fs.FileMode) (skipped bool, err error) {
	if s.Uploads != nil {
		select {
		case s.Uploads <- struct{}{}:
			defer func() { <-s.Uploads }()
		case <-ctx.Done():
			return false, ctx.Err()
		}
	}
	content, err := f.open(ctx)
	if err != nil {
		return false, err
	}
	defer content.Close()
	line := s.Report.Host(name)
	return conn.Upload(ctx, content, f.Size, f.SHA256, to, mode, func(done int64) { line.Progress(done, f.Size) })
}

// Digest returns the SHA-256 of a file on a host in hexadecimal, or an empty string if the file doesn't exist.
func Digest(ctx context.Context, conn Conn, file string) (string, error) {
	out, err := conn.Output(ctx, shell.Format("[ ! -f %[1]s ] || sha256sum <%[1]s", file), nil)
	if err != nil {
		return "", fmt.Errorf("looking at %s: %w", file, err)
	}
	digest, _, _ := strings.Cut(out, " ")
	return digest, nil
}
