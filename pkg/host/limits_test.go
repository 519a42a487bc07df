package host

import (
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

func TestErrorsDoNotShowTheStartOfAnArgument(t *testing.T) {
	err := &CommandError{Host: "cp1", Command: "k0s install --labels=a=" + strings.Repeat("secret", 20), ExitCode: 1}
	if got := err.Error(); got != "running `k0s install …` on cp1: exit code 1" {
		t.Errorf("got %s", got)
	}
}

func TestEndlessOutputIsAnError(t *testing.T) {
	h, _ := connected(t)
	_, err := h.Output(t.Context(), shell.Script("cat /dev/zero"), nil)
	wantError(t, err, "the output is larger than 16 MiB")
}
