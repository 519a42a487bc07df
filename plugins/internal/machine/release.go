package machine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
)

// Release is the k0s version of new hosts, and where each of them gets its binary.
type Release struct {
	hosts   []*Machine
	donors  []Donor
	web     *http.Client
	version string              // empty if any version will do
	interim bool                // the binaries that the cluster file names are those of a later version
	pinned  map[string]string   // checksums by architecture; nil if the cluster file has none
	files   map[string]File     // by k0sBinaryPath
	wrong   []*Machine          // from WrongBinaries
	paths   map[*Machine]string // where new hosts get their binary
	caching sync.Mutex          // hosts with the same architecture use the same file in the cache
	warning sync.Once           // about a mirror
}

// Donor is a controller that etcd lists as a voter. Only such a host may be the source of k0s for others.
type Donor struct {
	*Machine
	Version string // of the running k0s
}

// ChooseRelease chooses the k0s version for new hosts, and checks the binaries that they already have or get from this
// machine. The version is that of the running cluster, or else the one that the cluster file wants. If running is
// empty, there's no cluster yet.
func ChooseRelease(ctx context.Context, web *http.Client, hosts []*Machine, donors []Donor, wants config.K0s,
	running string) (*Release, []error) {
	r := &Release{hosts: hosts, donors: donors, web: web, pinned: wants.SHA256, files: map[string]File{}}
	var err error
	if r.version, err = chooseVersion(ctx, web, FilterNew(hosts), wants, running); err != nil {
		return nil, []error{err}
	}
	getsOrProvides := func(m *Machine) bool { return m.New || m.Entry.IsController() }
	var problems []error
	r.wrong, problems = WrongBinaries(ctx, Filter(hosts, getsOrProvides), wants)
	return r, slices.Concat(problems, r.check(), r.findInstallPaths(ctx))
}

// RunningRelease is like ChooseRelease, for controllers that join before the cluster gets the version in the cluster file.
func RunningRelease(ctx context.Context, web *http.Client, hosts []*Machine, donors []Donor,
	running string) (*Release, []error) {
	r := &Release{hosts: hosts, donors: donors, web: web, interim: true}
	var err error
	if r.version, err = chooseVersion(ctx, web, nil, config.K0s{}, running); err != nil {
		return nil, []error{err}
	}
	return r, append(r.check(), r.findInstallPaths(ctx)...)
}

// chooseVersion returns the k0s version for new hosts. If the file has no version, it's the newest one in the file's
// channel. If every new host already has a k0s binary or a k0sBinaryPath, it returns an empty string. The version of
// those binaries then counts.
func chooseVersion(ctx context.Context, web *http.Client, fresh []*Machine, wants config.K0s,
	running string) (string, error) {
	if running != "" {
		if wants.Version != "" && !k0s.SameVersion(wants.Version, running) {
			fix := "correct spec.k0s.version"
			if !k0s.Older(wants.Version, running) {
				fix += ", or upgrade the cluster with `kubectl ha apply -f FILE`"
			}
			return "", fmt.Errorf("the cluster runs k0s %s, but the cluster file says %s: %s", running,
				wants.Version, fix)
		}
		v, err := k0s.ParseVersion(running) // it becomes part of a URL and of a path on this machine
		if err != nil {
			return "", fmt.Errorf("finding the cluster's version: %w", err)
		}
		return v.String(), nil
	}
	if wants.Version != "" {
		v, err := k0s.ParseVersion(wants.Version)
		if err != nil {
			return "", fmt.Errorf("spec.k0s.version: %w", err)
		}
		return v.String(), nil
	}
	for _, m := range fresh {
		if m.Entry.K0sBinaryPath == "" && m.Facts.K0sVersion == "" {
			return latestVersion(ctx, web, wants.VersionChannel)
		}
	}
	return "", nil
}

// channelURL is a file with the newest version in a channel. k0sctl uses the same one.
const channelURL = "https://docs.k0sproject.io/%s.txt"

func latestVersion(ctx context.Context, web *http.Client, channel string) (string, error) {
	if channel == "" {
		channel = "stable"
	}
	text, err := get(ctx, web, fmt.Sprintf(channelURL, channel))
	if err == nil {
		var version k0s.Version
		if version, err = k0s.ParseVersion(strings.TrimSpace(text)); err == nil {
			return version.String(), nil
		}
	}
	return "", fmt.Errorf("finding the current version of k0s in the channel %s: %w: set spec.k0s.version, or "+
		"k0sBinaryPath on the hosts", channel, err)
}

// origin is the source of a host's k0s binary.
type origin int

const (
	originHost     origin = iota // already installed
	originFile                   // a file on this machine, from k0sBinaryPath
	originMember                 // a controller that runs this version
	originCache                  // downloaded to this machine, then uploaded (uploadBinary)
	originDownload               // downloaded by the host itself
)

// originOf returns where a host gets k0s from. If wanted is empty, any version will do. donated means that a controller
// has the right binary. Copying that binary works even if a firewall blocks downloads.
func originOf(h *config.HostEntry, installed, wanted string, donated bool) origin {
	switch {
	case h.UseExistingK0s:
		return originHost
	case h.K0sBinaryPath != "":
		return originFile
	case installed != "" && (wanted == "" || k0s.SameVersion(installed, wanted)):
		return originHost
	case donated && h.K0sDownloadURL == "":
		return originMember
	case h.UploadBinary:
		return originCache
	}
	return originDownload
}

func (r *Release) originOf(m *Machine) origin {
	entry, donated := *m.Entry, r.donor(m) != nil
	if r.interim {
		entry.K0sBinaryPath = ""
	}
	if r.interim && donated {
		entry.K0sDownloadURL = ""
	}
	return originOf(&entry, r.usableVersion(m), r.version, donated)
}

// usableVersion returns the version of the host's k0s binary. It's empty if there's none, or if its checksum is wrong.
func (r *Release) usableVersion(m *Machine) string {
	if slices.Contains(r.wrong, m) {
		return ""
	}
	return m.Facts.K0sVersion
}

// donor returns a controller from which the host can copy k0s, or nil if there's none. It has to run the same version,
// on the same architecture. A worker is never the source, because it would become root on the other host.
func (r *Release) donor(m *Machine) *Machine {
	for _, other := range r.donors {
		runs := k0s.SameVersion(other.Version, r.version)
		has := other.Facts.K0sPath != "" && k0s.SameVersion(other.Facts.K0sVersion, r.version) &&
			!slices.Contains(r.wrong, other.Machine)
		if runs && has && other.Facts.Arch == m.Facts.Arch {
			return other.Machine
		}
	}
	return nil
}

// check checks the binaries that new hosts already have or get from this machine.
func (r *Release) check() []error {
	var problems []error
	var installed []*Machine
	for _, m := range FilterNew(r.hosts) {
		switch r.originOf(m) {
		case originHost:
			if m.Facts.K0sVersion == "" {
				problems = append(problems, fmt.Errorf("%s: k0s isn't installed, but the cluster file sets "+
					"useExistingK0s: install k0s, or remove that field", m.Conn.Name()))
				continue
			}
			installed = append(installed, m)
		case originFile:
			problems = append(problems, Problems(r.measure(m))...)
		case originMember, originCache, originDownload:
		}
	}
	return append(problems, r.checkVersions(installed, nil)...)
}

// measure reads and verifies the file in the host's k0sBinaryPath. It reads each file only once.
func (r *Release) measure(m *Machine) (err error) {
	file := m.Entry.K0sBinaryPath
	if r.originOf(m) != originFile {
		return nil
	}
	if _, known := r.files[file]; !known {
		if r.files[file], err = Measure(file); err != nil {
			return fmt.Errorf("%s: reading k0sBinaryPath: %w", m.Conn.Name(), err)
		}
	}
	if r.files[file].Path == "" {
		return nil // another host has reported that it's unreadable
	}
	return r.verify(m, r.files[file])
}

// checkVersions returns an error for each host that has the wrong version of k0s. fetched has the versions of the
// binaries that were installed after the inspection.
func (r *Release) checkVersions(hosts []*Machine, fetched map[*Machine]string) []error {
	want := r.version
	var problems []error
	for _, m := range hosts {
		has := cmp.Or(fetched[m], m.Facts.K0sVersion)
		want = cmp.Or(want, has) // if no version is set, the first host's counts
		if !k0s.SameVersion(has, want) {
			problems = append(problems, fmt.Errorf("%s: it has k0s %s instead of %s: set one version for all hosts in "+
				"spec.k0s.version, or one executable in k0sBinaryPath", m.Conn.Name(), has, want))
		}
	}
	return problems
}

// InstallPaths returns where a host can get its k0s binary: k0sInstallPath, or else k0s's default paths.
func InstallPaths(h *config.HostEntry) []string {
	if h.K0sInstallPath != "" {
		return []string{h.K0sInstallPath}
	}
	return []string{k0s.DefaultBinary, k0s.ReadOnlyBinary}
}

// findInstallPaths chooses where each new host gets its k0s binary: the first of InstallPaths that can be written.
func (r *Release) findInstallPaths(ctx context.Context) (problems []error) {
	r.paths, problems = askEach(ctx, r.lacking(), func(ctx context.Context, m *Machine) (string, error) {
		paths := InstallPaths(m.Entry)
		// If a folder doesn't exist yet, it's created in the first one above it that does.
		out, err := m.Conn.Output(ctx, shell.Format(`for file in %s; do
	folder=${file%%/*}
	until [ -e "${folder:-/}" ]; do folder=${folder%%/*}; done
	if [ -w "${folder:-/}" ]; then echo "$file"; break; fi
done`, paths), nil)
		if err != nil {
			return "", fmt.Errorf("looking for a place for k0s: %w", err)
		}
		if out = strings.TrimSpace(out); out == "" {
			return "", fmt.Errorf("k0s can't be installed at %s, because the file system is read-only: set "+
				"k0sInstallPath to another path", strings.Join(paths, " or "))
		}
		return out, nil
	})
	return problems
}

// askEach asks all hosts the same question at the same time.
func askEach[T any](ctx context.Context, hosts []*Machine,
	ask func(context.Context, *Machine) (T, error)) (map[*Machine]T, []error) {
	answers := map[*Machine]T{}
	var mu sync.Mutex
	err := Each(ctx, hosts, max(1, len(hosts)), func(ctx context.Context, m *Machine) error {
		answer, err := ask(ctx, m)
		mu.Lock()
		defer mu.Unlock()
		answers[m] = answer
		return err
	})
	return answers, Problems(err)
}

// InstallK0s installs the k0s binary on new hosts.
func InstallK0s(s *Settings, r *Release) step.Step {
	return step.Step{
		Skip:   step.SkipIfNone(r.lacking, "already installed"),
		Detail: r.detail,
		Run:    func(ctx context.Context) error { return r.install(ctx, s) },
	}
}

// lacking lists the new hosts that need a k0s binary.
func (r *Release) lacking() []*Machine {
	var hosts []*Machine
	for _, m := range FilterNew(r.hosts) {
		if r.originOf(m) != originHost {
			hosts = append(hosts, m)
		}
	}
	return hosts
}

func (r *Release) detail(context.Context) ([]string, error) {
	var lines []string
	for _, m := range r.lacking() {
		lines = append(lines, m.Name()+": "+r.Source(m))
	}
	return lines, nil
}

// Source says where the host gets its k0s binary from, for a plan.
func (r *Release) Source(m *Machine) string {
	d := r.downloadOf(m)
	text := "download " + withoutSecrets(d.url)
	switch r.originOf(m) {
	case originHost:
		return "use " + m.Facts.K0sPath + ", which is already on the host"
	case originFile:
		return "upload " + m.Entry.K0sBinaryPath
	case originMember:
		return fmt.Sprintf("copy %s from %s", r.donor(m).Facts.K0sPath, r.donor(m).Name())
	case originCache:
		text += " to this machine, then upload it"
	case originDownload:
	}
	if !d.verified() {
		text += "\nwarning: " + unverified
	}
	return text
}

// install installs k0s on all new hosts that need it. It returns an error if the new hosts don't have the same version
// afterwards.
func (r *Release) install(ctx context.Context, s *Settings) error {
	var mu sync.Mutex
	fetched := map[*Machine]string{}
	err := s.EachHost(ctx, r.lacking(), func(ctx context.Context, m *Machine) error {
		if _, err := m.Conn.Output(ctx, shell.Exec("mkdir", "-p", path.Dir(r.paths[m])), nil); err != nil {
			return fmt.Errorf("installing k0s: %w", err)
		}
		if err := r.fetch(ctx, s, m, r.paths[m]); err != nil {
			return err
		}
		m.K0s.Binary = r.paths[m]
		version, err := m.K0s.Version(ctx)
		mu.Lock()
		defer mu.Unlock()
		fetched[m] = version
		return err
	})
	if err != nil {
		return err
	}
	return errors.Join(r.checkVersions(FilterNew(r.hosts), fetched)...)
}

// fetch copies the k0s binary to a path on the host, or lets the host download it.
func (r *Release) fetch(ctx context.Context, s *Settings, m *Machine, to string) error {
	line := s.Report.Host(m.Name())
	var binary File
	var err error
	from, d := r.originOf(m), r.downloadOf(m)
	if (from == originCache || from == originDownload) && !d.verified() {
		r.warning.Do(func() { s.Report.Warn(unverified) })
	}
	switch from {
	case originFile:
		binary = r.files[m.Entry.K0sBinaryPath]
	case originMember:
		donor := r.donor(m)
		binary, err = donor.Measure(ctx, donor.Facts.K0sPath)
	case originCache:
		line.Update("downloading k0s to this machine")
		r.caching.Lock()
		binary, err = cache(ctx, r.web, d, "k0s-"+r.version+"-"+m.Facts.Arch)
		r.caching.Unlock()
	case originDownload:
		line.Update("downloading k0s")
		err = m.Conn.Script(ctx, downloadCommand(d, to, shell.Script(`chmod 0755 "$part"`)))
	case originHost:
	}
	if err == nil && binary.Path != "" {
		err = r.verify(m, binary) // Upload checks that the host receives this content
	}
	if err == nil && binary.Path != "" {
		var skipped bool
		if skipped, err = s.Upload(ctx, m.Conn, m.Name(), binary, to, 0o755); skipped {
			line.Done("already installed")
		}
	}
	if err != nil {
		return fmt.Errorf("installing k0s: %w", err)
	}
	return nil
}
