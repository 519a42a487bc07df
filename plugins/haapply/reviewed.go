package haapply

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/preview"
)

const reviewAgain = "make a new plan with --dry-run -o json, and review that"

// readPlan reads a plan that was reviewed for this cluster file. A plan doesn't show every field of the file, such as
// the flags of a new host, so the file has to be the same.
func readPlan(path string, file *config.File) (*preview.Preview, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("reading the plan: %w", err)
	}
	reviewed := new(preview.Preview)
	if err := json.Unmarshal(text, reviewed); err != nil || reviewed.Kind != preview.Kind {
		return nil, fmt.Errorf("%s isn't a plan: %s", path, reviewAgain)
	}
	if reviewed.FileSHA256 != file.SHA256 {
		return nil, cli.Refuse("%s is for another version of %s: %s", path, file.Name, reviewAgain)
	}
	return reviewed, nil
}

// checkReviewed returns a cli.RefusedError if a plan does something that the reviewed one doesn't. It may do less. The
// function printed changes a text in the same way as printing the reviewed plan did.
func checkReviewed(v, reviewed *preview.Preview, printed func(string) string) error {
	if reviewed.Cluster != printed(v.Cluster) || reviewed.CA != "" && reviewed.CA != v.CA { // variables can select the hosts
		return cli.Refuse("the reviewed plan is for another cluster: %s", reviewAgain)
	}
	known := reviewed.Items()
	unseen := slices.DeleteFunc(v.Items(), func(item string) bool { return slices.Contains(known, printed(item)) })
	if len(unseen) == 0 {
		return nil
	}
	return cli.Refuse("the reviewed plan doesn't show this, so nothing was changed:\n  %s\nTo continue, %s",
		strings.Join(unseen, "\n  "), reviewAgain)
}
