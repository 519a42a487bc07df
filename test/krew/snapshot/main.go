// Command snapshot builds a release on this machine, without signatures: archives, the syncer's helper and image, checksums, and
// a krew index. If you commit the index to a git repository, you can add that with `kubectl krew index add`.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/test/krew"
)

func main() {
	tag := flag.String("tag", "v0.0.0", "version in the manifests, such as v0.3.0")
	url := flag.String("url", "", "URL of the folder with the archives; default: the release on GitHub")
	here := flag.Bool("here", false, "build only for this platform")
	folder := flag.String("out", "dist", "folder to write to")
	flag.Parse()
	if flag.NArg() > 0 {
		fmt.Fprintf(os.Stderr, "error: unexpected argument %q: see -help\n", flag.Arg(0))
		os.Exit(2)
	}
	release := krew.Release{Tag: *tag, Archives: *folder, URL: *url, Partial: *here}
	if err := run(release, *here); err != nil {
		fmt.Fprintf(os.Stderr, "error: %v\n", err)
		os.Exit(1)
	}
}

// run builds the release from the repository in the current directory.
func run(release krew.Release, here bool) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	g, err := krew.ReadGoreleaser(".")
	if err != nil {
		return err
	}
	platforms := g.Builds[0].Platforms()
	if here {
		platforms = []string{runtime.GOOS + "/" + runtime.GOARCH}
	}
	fmt.Fprintln(os.Stderr, "building for", strings.Join(platforms, ", "))
	if err := g.MakeRelease(ctx, ".", release, platforms); err != nil {
		return err
	}
	return release.WriteIndex("krew", filepath.Join(release.Archives, "krew-index"))
}
