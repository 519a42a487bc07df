package machine

import (
	"context"
	"fmt"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
)

// compareChecksum checks the host's own k0s binary against the pinned checksum, if it has the wanted version. If they
// differ, neither this host nor another one uses that binary.
func (m *Machine) compareChecksum(ctx context.Context, wants config.K0s) error {
	if wants.SHA256 == nil {
		return nil
	}
	want, pinned := wants.SHA256[m.Facts.Arch]
	if !pinned {
		return fmt.Errorf("the %s document has no checksum for %s: add it to spec.sha256", config.KindK0sChecksums,
			m.Facts.Arch)
	}
	if m.Facts.K0sPath == "" || !k0s.SameVersion(m.Facts.K0sVersion, wants.Version) {
		return nil
	}
	got, err := Digest(ctx, m.Conn, m.Facts.K0sPath)
	if m.wrongK0s = got != want; err == nil && m.wrongK0s && m.Entry.UseExistingK0s {
		return fmt.Errorf("%s: %w", m.Facts.K0sPath, wrongChecksum(got, want))
	}
	return err
}

// verify returns an error if a k0s binary for the host doesn't have the pinned checksum.
func (r *Release) verify(m *Machine, binary File) error {
	if want := r.pinned[m.Facts.Arch]; r.pinned != nil && binary.SHA256 != want {
		return fmt.Errorf("%s: %w", binary.Path, wrongChecksum(binary.SHA256, want))
	}
	return nil
}

func wrongChecksum(got, want string) error {
	return fmt.Errorf("its SHA-256 is %s, not %s: replace the binary, or correct the %s document", got, want,
		config.KindK0sChecksums)
}

// unverified says how to get a download from a mirror verified.
const unverified = "k0s from k0sDownloadURL isn't verified: pin its checksum in a " + config.KindK0sChecksums +
	" document"
