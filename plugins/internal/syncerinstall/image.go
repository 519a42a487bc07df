package syncerinstall

import (
	"archive/tar"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// archive is an OCI archive on this machine with the syncer's image.
type archive struct {
	file   machine.File
	image  string // the image's name
	digest string // the image's digest, not the file's
}

// readArchive reads the name and digest of the image in an OCI archive. It returns an error unless the archive has
// exactly one image.
func readArchive(file string) (archive, error) {
	content, err := machine.Measure(file)
	if err != nil {
		return archive{}, err
	}
	f, err := os.Open(file)
	if err != nil {
		return archive{}, err
	}
	defer f.Close()
	text, err := indexOf(f)
	if err != nil {
		return archive{}, fmt.Errorf("reading %s: %w: make one with `make image`", file, err)
	}
	var index struct {
		Manifests []struct {
			Digest      string
			Annotations map[string]string
		}
	}
	if err := json.Unmarshal(text, &index); err != nil {
		return archive{}, fmt.Errorf("reading index.json of %s: %w", file, err)
	}
	if len(index.Manifests) != 1 {
		return archive{}, fmt.Errorf("%s contains %d images: create an archive with only the syncer's image", file,
			len(index.Manifests))
	}
	m := index.Manifests[0]
	name := cmp.Or(m.Annotations["io.containerd.image.name"], m.Annotations["org.opencontainers.image.ref.name"])
	if name == "" || m.Digest == "" {
		return archive{}, fmt.Errorf("the image in %s has no name: create the archive with `make image IMAGE=NAME:TAG`",
			file)
	}
	return archive{content, name, m.Digest}, nil
}

// indexOf returns the index.json of an OCI archive.
func indexOf(r io.Reader) ([]byte, error) {
	const most = 1 << 20
	for files := tar.NewReader(r); ; {
		header, err := files.Next()
		switch {
		case errors.Is(err, io.EOF):
			return nil, errors.New("it isn't an OCI archive: index.json is missing")
		case err != nil:
			return nil, fmt.Errorf("it isn't an OCI archive: %w", err)
		case path.Clean(header.Name) == "index.json":
			return io.ReadAll(io.LimitReader(files, most))
		}
	}
}

// imagePath returns the path of the archive on the host. k0s imports all archives in this folder.
func imagePath(m *machine.Machine) string {
	return path.Join(m.Entry.DataDirOrDefault(), "images", archiveName)
}

// importImage copies the archive to the hosts. Then it imports the image where containerd is running. k0s would also do
// that within seconds, but pods that start earlier would use the previous image.
func importImage(ctx context.Context, s *machine.Settings, hosts []*machine.Machine, archive machine.File) error {
	return s.EachHost(ctx, hosts, func(ctx context.Context, m *machine.Machine) error {
		to := imagePath(m)
		if _, err := m.Conn.Output(ctx, shell.Exec("mkdir", "-p", path.Dir(to)), nil); err != nil {
			return err
		}
		if _, err := s.Upload(ctx, m.Conn, m.Name(), archive, to, 0o644); err != nil {
			return err
		}
		_, err := m.Conn.Output(ctx, shell.Format("[ ! -S /run/k0s/containerd.sock ] || %s ctr --namespace k8s.io "+
			"images import %s", cmp.Or(m.K0s.Binary, k0s.DefaultBinary), to), nil)
		if err != nil {
			return fmt.Errorf("importing the syncer's image: %w", err)
		}
		return nil
	})
}

// withoutImage returns the hosts that run pods and don't have the archive with this SHA-256.
func withoutImage(
	ctx context.Context, settings *machine.Settings, hosts []*machine.Machine, digest string,
) ([]*machine.Machine, error) {
	lacks := make([]bool, len(hosts))
	err := settings.EachHost(ctx, hosts, func(ctx context.Context, m *machine.Machine) error {
		if !m.Entry.RunsKubelet() {
			return nil
		}
		installed, err := machine.Digest(ctx, m.Conn, imagePath(m))
		lacks[slices.Index(hosts, m)] = installed != digest
		return err
	})
	var without []*machine.Machine
	for i, m := range hosts {
		if lacks[i] {
			without = append(without, m)
		}
	}
	return without, err
}
