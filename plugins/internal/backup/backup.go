// Package backup opens the backup that the user has named, and proves that it works.
package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"slices"
	"strings"
	"time"

	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/secretfile"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// StandardInput is the name of a backup that comes from standard input.
const StandardInput = "-"

// TakeInput returns the input stream. If the backup with this name comes from there, prompts use the terminal instead.
func TakeInput(name string, streams *genericiooptions.IOStreams) io.Reader {
	in := streams.In
	if name != StandardInput {
		return in
	}
	streams.In = strings.NewReader("")
	if terminal, err := os.Open("/dev/tty"); err == nil {
		streams.In = terminal
	}
	return in
}

// File is a backup whose checksums are right.
type File struct {
	k0s.Backup
	Name        string        // for messages
	Fingerprint string        // of its CA
	Settings    config.Object // its k0s.yaml

	content content
}

// content is an archive that can be read several times.
type content interface {
	Reader() io.Reader
	Close() error
}

type regularFile struct{ *os.File }

func (f regularFile) Reader() io.Reader { return io.NewSectionReader(f, 0, math.MaxInt64) }

// Open reads and checks a backup. The name is StandardInput, a local file, or else a backup on one of the controllers.
// A backup that isn't a local file only gets to this machine's disk encrypted. The caller closes the result.
func Open(ctx context.Context, name string, stdin io.Reader, cp *controlplane.Scope) (*File, error) {
	f := &File{Name: name}
	if name == StandardInput {
		f.Name = "standard input"
	}
	var err error
	if f.content, err = open(ctx, name, stdin, cp); err != nil {
		return nil, fmt.Errorf("%s: %w", f.Name, err)
	}
	if err := f.read(); err != nil {
		f.Close()
		return nil, fmt.Errorf("%s: %w", f.Name, err)
	}
	return f, nil
}

func open(ctx context.Context, name string, stdin io.Reader, cp *controlplane.Scope) (content, error) {
	if name == StandardInput {
		return spool(stdin)
	}
	file, err := os.Open(name)
	if errors.Is(err, fs.ErrNotExist) {
		return download(ctx, name, cp)
	}
	if err != nil {
		return nil, err
	}
	if info, err := file.Stat(); err == nil && info.Mode().IsRegular() {
		return regularFile{file}, nil
	}
	defer file.Close() // a pipe, such as <(age -d FILE)
	return spool(file)
}

func spool(from io.Reader) (content, error) {
	return secretfile.NewSpool(func(to io.Writer) error {
		_, err := io.Copy(to, from)
		return err
	})
}

func download(ctx context.Context, name string, cp *controlplane.Scope) (content, error) {
	saved, err := ListSaved(ctx, cp)
	i := slices.IndexFunc(saved, func(b Saved) bool { return b.Name == name })
	if i < 0 {
		return nil, cmp.Or(err, errors.New("there's no such file, and no reachable controller has a backup with this "+
			"name: see `kubectl ha backup list -f FILE`"))
	}
	from := saved[i].On
	return secretfile.NewSpool(func(to io.Writer) error { return from.At(from.K0s.CopyBackup(ctx, name, to)) })
}

func (f *File) read() (err error) {
	if f.Backup, err = k0s.ReadBackup(f.Reader()); err != nil {
		return err
	}
	if f.Fingerprint, err = kube.Fingerprint(f.CA); err != nil {
		return err
	}
	if f.Settings, err = config.ParseObject(f.Config); err != nil {
		return fmt.Errorf("reading its k0s.yaml: %w", err)
	}
	f.Settings, _ = controlplane.WithoutOverlap(f.Settings)
	return nil
}

// Reader returns the archive from its beginning.
func (f *File) Reader() io.Reader { return f.content.Reader() }

// Close releases the archive.
func (f *File) Close() {
	_ = f.content.Close() // it was only read
}

// Address returns the address at which clients reached the backup's cluster.
func (f *File) Address() string {
	return cmp.Or(f.Settings.ExternalAddress(), f.Settings.VirtualAddress(), f.Settings.PeerAddress())
}

// Origin says whose backup it is, when it was taken, and with which versions.
func (f *File) Origin() string {
	cluster := "the cluster"
	if f.Cluster != "" {
		cluster += " " + f.Cluster
	}
	text := fmt.Sprintf("The backup is from %s at %s (CA %.12s).\nIt was taken at %s", cluster,
		cmp.Or(f.Address(), "an unknown address"), f.Fingerprint, f.Taken.Local().Format(time.DateTime))
	if f.K0s != "" && f.Etcd != "" {
		text += fmt.Sprintf(", with k0s %s and etcd %s", f.K0s, f.Etcd)
	}
	return text + ".\n"
}

// CheckComplete returns an error for each file that a backup's k0s.yaml names, but that isn't in it. The instance says
// which files k0s creates itself.
func CheckComplete(b k0s.Backup, instance *k0s.Instance) error {
	settings, err := config.ParseObject(b.Config)
	lacks := func(file config.NeededFile) bool {
		_, found := b.ConfigFiles[file.Path]
		return !found && !instance.Creates(file.Path)
	}
	for _, file := range machine.Filter(settings.NeededFiles(), lacks) {
		err = errors.Join(err, fmt.Errorf("the backup lacks %s, which %s names: check that the controllers have this file, "+
			"and take a new backup with `kubectl ha backup -f FILE`", file.Path, file.Field))
	}
	return err
}
