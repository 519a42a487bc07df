package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// Settings returns whether the cluster has the settings in the cluster file. changes lists the differences, and is empty if there are none.
// versions has the k0s version of each host that was compared, and errs say why others weren't.
func Settings(changes string, versions []string, errs []error, file string) Row {
	row := Row{ID: "settings", Title: "Settings", Summary: "same as in the cluster file"}
	for _, err := range errs {
		row.unchecked("settings: %v", err)
	}
	if len(versions) == 0 {
		row.Summary = unknown
	}
	switch versions = slices.Compact(slices.Sorted(slices.Values(versions))); {
	case changes != "":
		row.Summary = "different from the cluster file"
		row.problem("the cluster file has changes that aren't applied\n%s\nTo apply them, run:\n  %s", changes, updateCommand(file))
	case len(versions) > 1:
		row.Summary = "different versions of k0s"
		row.problem("%s", differentVersions("hosts", versions, file))
	}
	return row
}

func updateCommand(file string) string {
	return "kubectl ha-update -f " + shell.Word(cmp.Or(file, "FILE"))
}

func differentVersions(hosts string, versions []string, file string) string {
	return fmt.Sprintf("the %s run different versions of k0s: %s\nSet spec.k0s.version in the cluster file, and run:\n  %s", hosts,
		strings.Join(versions, ", "), updateCommand(file))
}
