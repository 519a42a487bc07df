package machine

import (
	"context"
	"crypto/sha256"
	"fmt"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// PlannedManifests returns the SHA-256 of each manifest that the cluster file has for the host, by its name in present.
// A URL only counts if ha apply would download it, and its digest is empty. Local files that can't be read are left
// out, because ChangedFiles reports them.
func (m *Machine) PlannedManifests(present k0s.Manifests) map[string]string {
	planned := map[string]string{}
	for _, f := range m.files() {
		switch {
		case f.Data != "":
			if name, is := m.K0s.ManifestName(destination(f, f.Name)); is {
				planned[name] = fmt.Sprintf("%x", sha256.Sum256([]byte(f.Data)))
			}
		case f.IsURL():
			outdated := f.K0sVersion != "" && !k0s.SameVersion(f.K0sVersion, m.Facts.K0sVersion)
			if name, is := m.K0s.ManifestName(downloaded(f)); is && (present.Files[name] == "" || outdated) {
				planned[name] = ""
			}
		default:
			m.measureManifests(f, planned)
		}
	}
	return planned
}

func (m *Machine) measureManifests(f *config.UploadFile, digests map[string]string) {
	list, _ := placements(f)
	for _, p := range list {
		if name, is := m.K0s.ManifestName(p.to); is {
			if local, err := Measure(p.from); err == nil {
				digests[name] = local.SHA256
			}
		}
	}
}

// PreviousManifest is added to the name of a manifest that CopyManifest replaces. k0s ignores such a file.
const PreviousManifest = ".before-join"

// CopyManifest streams a manifest from another controller, while k0s doesn't run on this one. Only root can read the
// copy, because the mode of the original's folder may protect secrets in it.
func (m *Machine) CopyManifest(ctx context.Context, s *Settings, from *Machine, name string) error {
	file, err := from.Measure(ctx, from.K0s.ManifestPath(name))
	if err != nil {
		return err
	}
	const keep = shell.FileFunctions + `locate_name "$1"
[ ! -e "$real" ] || { enter "${real%/*}" && mv -T "./${real##*/}" "./${real##*/}$2"; }`
	to := m.K0s.ManifestPath(name)
	if _, err := m.Conn.Output(ctx, shell.Script(keep, to, PreviousManifest), nil); err != nil {
		return fmt.Errorf("renaming %s: %w", to, err)
	}
	return m.put(ctx, s, &config.UploadFile{}, file, to, 0o600)
}
