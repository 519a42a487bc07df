package syncerinstall

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/version"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// release lists the syncer's files that were released with this program, as URL#SHA256, separated by commas. The linker
// sets it (see .goreleaser.yaml), so whoever can change a download can't change its checksum. It's empty in other
// builds.
var release string

// archiveName is the file name of the syncer's image, in a release and on the hosts.
const archiveName = "ha-syncer.tar"

// Release has the syncer's image and helpers that match this program. The zero value has no files.
type Release struct {
	web   *http.Client
	files map[string]releasedFile // by name
}

type releasedFile struct{ url, sha256 string }

// OwnRelease returns the release that this program is part of.
func OwnRelease(web *http.Client) Release { return parseRelease(web, release) }

func parseRelease(web *http.Client, list string) Release {
	r := Release{web: web, files: map[string]releasedFile{}}
	for item := range strings.SplitSeq(list, ",") {
		if url, sha256, _ := strings.Cut(item, "#"); sha256 != "" {
			r.files[path.Base(url)] = releasedFile{url, sha256}
		}
	}
	return r
}

// helper returns ha-lb-helper for an architecture: the named file, or else the release's, or else one on this machine.
func (r Release) helper(ctx context.Context, named, arch string) (machine.File, error) {
	name := helperName + "-" + arch
	if _, released := r.files[name]; named != "" || !released {
		return findHelper(named, arch, helperFolders())
	}
	return r.download(ctx, name, "spec.syncer.helper")
}

// archive returns the syncer's image: the named archive, or else the release's.
func (r Release) archive(ctx context.Context, named string) (archive, error) {
	const field = "spec.syncer.imageArchive"
	if named != "" {
		a, err := readArchive(named)
		if err != nil {
			return a, fmt.Errorf("%s: %w", field, err)
		}
		return a, nil
	}
	if _, released := r.files[archiveName]; !released {
		return archive{}, errors.New("no syncer image specified, and this program was built from source: " +
			"install a release, or run `make image` and set " + field)
	}
	file, err := r.download(ctx, archiveName, field)
	if err != nil {
		return archive{}, err
	}
	return readArchive(file.Path)
}

// download returns a verified file of the release. In the cluster file, the field can name another one.
func (r Release) download(ctx context.Context, name, field string) (machine.File, error) {
	from := r.files[name]
	file, err := machine.Cached(ctx, r.web, from.url, from.sha256, path.Join(version.Short(), name))
	if err != nil {
		return file, fmt.Errorf("%w; to use a file on this machine instead, set %s", err, field)
	}
	return file, nil
}
