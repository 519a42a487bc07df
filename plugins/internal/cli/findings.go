package cli

import (
	"fmt"
	"io"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/report"
)

// PrintFindings prints each finding with its severity and its fix.
func PrintFindings(out io.Writer, findings health.Findings, paint report.Painter) {
	labels := map[health.Severity]string{
		health.Problem: paint.Bad("problem:"),
		health.Unknown: paint.Doubtful("not checked:"),
		health.Warning: paint.Doubtful("warning:"),
	}
	for _, f := range findings {
		fmt.Fprintln(out, labels[f.Severity], strings.ReplaceAll(report.Printable(f.Error()), "\n", "\n  "))
	}
}
