// Command index adds a release to a krew index, unless the index has a better one. The release workflow runs it on this
// repository, whose folder plugins is also a krew index.
package main

import (
	"flag"
	"fmt"
	"os"

	"github.com/kubectl-ha/kubectl-ha/test/krew"
)

func main() {
	var release krew.Release
	flag.StringVar(&release.Tag, "tag", "", "version of the release, such as v0.3.0")
	flag.StringVar(&release.Archives, "archives", "dist", "folder with the release's archives")
	index := flag.String("index", ".", "checkout of the index")
	flag.Parse()
	if err := release.UpdateIndex("krew", *index); err != nil {
		fmt.Fprintf(os.Stderr, "error: %v\n", err)
		os.Exit(1)
	}
}
