// Package version returns the version and commit of the running program. The go command embeds them in every build, so
// the build needs no flags for this.
package version

import (
	"cmp"
	"fmt"
	"runtime"
	"runtime/debug"
	"strings"
)

// devel is what the go command reports if it doesn't know a module's version.
const devel = "(devel)"

// Short returns the module's version or, if that's unknown, the commit.
func Short() string { return short(buildInfo()) }

func short(info *debug.BuildInfo) string {
	if commit := settings(info)["vcs.revision"]; commit != "" && version(info) == devel {
		return commit
	}
	return version(info)
}

// Text returns everything that's known, one item per line, with the names that `kubectl version` uses.
func Text() string { return text(buildInfo(), runtime.Version(), runtime.GOOS+"/"+runtime.GOARCH) }

func text(info *debug.BuildInfo, goVersion, platform string) string {
	build := settings(info)
	commit := build["vcs.revision"]
	if build["vcs.modified"] == "true" {
		commit += " (with changes)"
	}
	var b strings.Builder
	for _, line := range []struct{ name, value string }{
		{"Client Version", version(info)},
		{"Git Commit", commit},
		{"Commit Date", build["vcs.time"]},
		{"Go Version", goVersion},
		{"Platform", platform},
	} {
		if line.value != "" {
			fmt.Fprintf(&b, "%s: %s\n", line.name, line.value)
		}
	}
	return b.String()
}

func buildInfo() *debug.BuildInfo {
	if info, ok := debug.ReadBuildInfo(); ok {
		return info
	}
	return &debug.BuildInfo{}
}

func version(info *debug.BuildInfo) string { return cmp.Or(info.Main.Version, devel) }

func settings(info *debug.BuildInfo) map[string]string {
	settings := map[string]string{}
	for _, setting := range info.Settings {
		settings[setting.Key] = setting.Value
	}
	return settings
}
