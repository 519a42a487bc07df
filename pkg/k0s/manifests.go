package k0s

import (
	"context"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// Manifests lists the user's files in a controller's manifests folder. Each folder in it is a stack. Only k0s's leader
// applies its stacks, and it deletes a stack's objects that none of its files has. It leaves the objects of a stack
// alone if it has no such folder (k0s v1.36.3, pkg/applier).
type Manifests struct {
	Stacks []string          `json:",omitempty"` // including empty ones, and k0s's own
	Files  map[string]string `json:",omitempty"` // the SHA-256 in hexadecimal, by a name such as "app/service.yaml"
}

// maxManifests limits the number of stacks and files that a host can report.
const maxManifests = 10000

var (
	// manifestName matches the files that k0s applies, if their names are safe to print.
	manifestName = regexp.MustCompile(`^[^/\\\pC]{1,255}/[^/\\\pC]{0,250}\.yaml$`)
	// ownManifest matches the files that k0s v1.27 to v1.37 write themselves (pkg/component/controller). Users can have
	// files in the same folders, such as their own Calico. The last line has the folders that k0s v1.36 ignores.
	ownManifest = regexp.MustCompile(`^(calico/calico-[A-Z]\w+-.*|calico_init/calico-crd-.*|` +
		`(coredns/coredns|konnectivity/konnectivity-agent|kubelet/kubelet-config|kubeproxy/kube-proxy|` +
		`kuberouter/kube-router|metrics/pushgateway|metricserver/metric_server)\.yaml|` +
		`(api-config|autopilot|bootstraprbac|etcd-member|helm|windows)/.*)$`)
	// manifestLine matches a line of manifestsScript.
	manifestLine = regexp.MustCompile(`^(?:stack |([0-9a-f]{64})  )\./(.*)$`)
)

// manifestsScript prints the stacks in the folder $1, and the digests of their files. Like k0s, it follows a link to a
// file, but not to a stack. sha256sum marks a name with a line break or a backslash, so that manifestLine doesn't
// match. k0s can delete one of its own files at any moment.
const manifestsScript = shell.FileFunctions + `[ -d "$1/" ] || exit 0
locate "$1" && enter "$real"
for stack in ./* ./.[!.]* ./..?*; do
	[ -d "$stack" ] && [ ! -L "$stack" ] || continue
	printf 'stack %s\n' "$stack"
	set --
	for file in "$stack"/*.yaml "$stack"/.*.yaml "$stack"/.yaml; do
		if [ -L "$file" ]; then
			(! open_file "$file" || printf '%s  %s\n' "$(sha256sum <&3 | cut -c -64)" "$file") || exit
		elif [ -f "$file" ]; then
			set -- "$@" "$file" # a single process for all files is much faster
		fi
	done
	[ $# = 0 ] || sha256sum "$@" || [ ! -e "$1" ] || exit
done`

// ManifestPath returns the path of a file in Manifests on the host. For an empty name, it's the manifests folder.
func (n *Instance) ManifestPath(name string) string { return path.Join(n.dataDir(), "manifests", name) }

// ManifestName returns the name that a file on the host would have in Manifests, and whether it would be in there.
func (n *Instance) ManifestName(file string) (name string, isManifest bool) {
	name, inFolder := strings.CutPrefix(path.Clean(file), n.ManifestPath("")+"/")
	return name, inFolder && isManifestName(name) && !ownManifest.MatchString(name)
}

func isManifestName(name string) bool {
	return manifestName.MatchString(name) && path.Clean("/"+name) == "/"+name
}

// Manifests lists the user's manifests on a controller. It returns an error if there are more than 10,000, or if a name
// has a backslash or a control character.
func (n *Instance) Manifests(ctx context.Context) (Manifests, error) {
	var m Manifests
	out, err := n.Conn.Output(ctx, shell.Script(manifestsScript, n.ManifestPath("")), nil)
	if err == nil {
		m, err = parseManifests(out)
	}
	if err != nil {
		return Manifests{}, fmt.Errorf("listing %s: %w", n.ManifestPath(""), err)
	}
	return m, nil
}

func parseManifests(out string) (Manifests, error) {
	if strings.Count(out, "\n") > maxManifests {
		return Manifests{}, fmt.Errorf("it has more than %d files: combine some of them", maxManifests)
	}
	m := Manifests{Files: map[string]string{}}
	for line := range strings.Lines(out) {
		match := manifestLine.FindStringSubmatch(strings.TrimSuffix(line, "\n"))
		switch {
		case match != nil && match[1] == "" && isManifestName(match[2]+"/a.yaml"):
			m.Stacks = append(m.Stacks, match[2])
		case match == nil || match[1] == "" || !isManifestName(match[2]):
			return Manifests{}, fmt.Errorf("the name in %q has unusual characters: rename it", shorten(line))
		case !ownManifest.MatchString(match[2]):
			m.Files[match[2]] = match[1]
		}
	}
	return m, nil
}

// HasStackOf reports whether the controller has the folder for a file, even if that's empty.
func (m Manifests) HasStackOf(name string) bool { return slices.Contains(m.Stacks, path.Dir(name)) }

// MissingManifests returns the files that a new controller needs, each with the index of the first member that has it.
// If the members differ, that's the files of all of them, so that the new controller deletes no more objects than a
// member would. A file that the new controller already has counts if any member has the same one.
func MissingManifests(own Manifests, members []Manifests) map[string]int {
	missing := map[string]int{}
	for i, member := range slices.Backward(members) {
		for name := range member.Files {
			same := func(other Manifests) bool { return own.Files[name] != "" && other.Files[name] == own.Files[name] }
			if !slices.ContainsFunc(members, same) {
				missing[name] = i
			}
		}
	}
	return missing
}
