package machine

import (
	"context"
	"fmt"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
)

// hasWrongBinary reports whether the host's k0s binary has the wanted version, but not the pinned checksum. That's an
// error if the cluster file forbids replacing the binary.
func (m *Machine) hasWrongBinary(ctx context.Context, wants config.K0s) (bool, error) {
	if wants.SHA256 == nil {
		return false, nil
	}
	want, pinned := wants.SHA256[m.Facts.Arch]
	if !pinned {
		return false, fmt.Errorf("the %s document has no checksum for %s: add it to spec.sha256", config.KindK0sChecksums,
			m.Facts.Arch)
	}
	if m.Facts.K0sPath == "" || !k0s.SameVersion(m.Facts.K0sVersion, wants.Version) {
		return false, nil
	}
	got, err := Digest(ctx, m.Conn, m.Facts.K0sPath)
	if err != nil || got == want {
		return false, err
	}
	if m.Entry.UseExistingK0s {
		err = fmt.Errorf("%s: %w", m.Facts.K0sPath, wrongChecksum(got, want))
	}
	return true, err
}

// WrongBinaries returns the hosts whose k0s binary has the wanted version, but not the pinned checksum. No host may use
// such a binary.
func WrongBinaries(ctx context.Context, hosts []*Machine, wants config.K0s) ([]*Machine, []error) {
	wrong, problems := askEach(ctx, hosts, func(ctx context.Context, m *Machine) (bool, error) {
		return m.hasWrongBinary(ctx, wants)
	})
	return Filter(hosts, func(m *Machine) bool { return wrong[m] }), problems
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
