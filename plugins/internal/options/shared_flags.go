package options

import (
	"errors"

	"github.com/spf13/pflag"
)

// AddConfirmReleases adds --confirm-releases, for commands that restart controllers.
func AddConfirmReleases(flags *pflag.FlagSet, names *[]string) {
	flags.StringSliceVar(names, "confirm-releases", nil,
		"names of Helm releases that k0s may uninstall or downgrade, to skip the question about each one")
}

// AddSnapshotFlags adds --snapshot and --skip-snapshot, for commands that remove controllers.
func AddSnapshotFlags(flags *pflag.FlagSet, path *string, skip *bool) {
	flags.StringVar(path, "snapshot", "", "file for the etcd snapshot before a removal (default: etcd-CLUSTER-TIME.db)")
	flags.BoolVar(skip, "skip-snapshot", false, "don't take an etcd snapshot before a removal")
}

// CheckSnapshotFlags checks the values of these flags.
func CheckSnapshotFlags(path string, skip bool) error {
	if path != "" && skip {
		return errors.New("--snapshot and --skip-snapshot exclude each other: use one of them")
	}
	return nil
}
