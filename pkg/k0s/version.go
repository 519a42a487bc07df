package k0s

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Version is a k0s version such as "v1.36.3+k0s.2".
type Version struct {
	text                string
	Major, Minor, Patch int
	K0s                 int
}

// versionPattern matches the versions of releases, pre-releases and development builds: "v1.36.3+k0s.2",
// "v1.37.0-alpha.1+k0s.0", "v1.36.3+k0s.2-5-g1a2b3c4". Only versions before 1.0 have no "+k0s".
var versionPattern = regexp.MustCompile(
	`^v?(\d{1,9})\.(\d{1,9})\.(\d{1,9})(?:-[0-9A-Za-z.-]+)?(\+k0s(?:\.(\d{1,9}))?(?:[.-][0-9A-Za-z.-]*)?)?$`)

// ParseVersion parses a version from `k0s version` or from a cluster file.
func ParseVersion(text string) (Version, error) {
	match := versionPattern.FindStringSubmatch(text)
	if match == nil || match[4] == "" && match[1] != "0" {
		return Version{}, fmt.Errorf("invalid k0s version %q: use a version such as v1.36.3+k0s.0", text)
	}
	number := func(i int) int {
		n, _ := strconv.Atoi(match[i]) // an absent group is 0
		return n
	}
	if text[0] != 'v' {
		text = "v" + text
	}
	return Version{text: text, Major: number(1), Minor: number(2), Patch: number(3), K0s: number(5)}, nil
}

// String returns the version in k0s's own format.
func (v Version) String() string { return v.text }

// SameVersion reports whether two versions are the same, with or without the leading "v".
func SameVersion(a, b string) bool { return strings.TrimPrefix(a, "v") == strings.TrimPrefix(b, "v") }

// Before reports whether v contains an older version of Kubernetes than other.
func (v Version) Before(other Version) bool {
	return slices.Compare([]int{v.Major, v.Minor, v.Patch}, []int{other.Major, other.Minor, other.Patch}) < 0
}

// Older reports whether the version a contains an older Kubernetes than b. It's false if one of them is invalid.
func Older(a, b string) bool {
	first, errFirst := ParseVersion(a)
	second, errSecond := ParseVersion(b)
	return errFirst == nil && errSecond == nil && first.Before(second)
}

// CheckUpgrade returns an error if a host can't be upgraded from one version to another. Kubernetes supports no
// downgrades, and no skipped minor versions.
func CheckUpgrade(from, to Version) error {
	switch {
	case to.Before(from):
		return fmt.Errorf("can't downgrade k0s from %s to %s: correct the version in the cluster file", from, to)
	case to.Major > from.Major || to.Minor > from.Minor+1:
		return fmt.Errorf("can't upgrade k0s from %s to %s at once: upgrade to v%d.%d first", from, to, from.Major,
			from.Minor+1)
	}
	return nil
}

// JoinsAsVoter reports whether this version of k0s adds new etcd members as voters instead of learners. If the version
// is invalid, it's false.
func JoinsAsVoter(version string) bool {
	v, err := ParseVersion(version)
	if err != nil {
		return false
	}
	learners := Version{Major: 1, Minor: 36, Patch: 1}
	if v.Minor == 35 { // the change was backported
		learners = Version{Major: 1, Minor: 35, Patch: 5}
	}
	return v.Before(learners)
}
