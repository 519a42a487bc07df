package host

import (
	"strings"
	"testing"
)

func TestErrorsDoNotShowTheStartOfAnArgument(t *testing.T) {
	err := &CommandError{Host: "cp1", Command: "k0s install --labels=a=" + strings.Repeat("secret", 20), ExitCode: 1}
	if got := err.Error(); got != "running `k0s install …` on cp1: exit code 1" {
		t.Errorf("got %s", got)
	}
}

func TestOutputIsLimited(t *testing.T) {
	var b limitedBuffer
	if _, err := b.Write(make([]byte, maxOutput)); err != nil {
		t.Fatal(err)
	}
	if _, err := b.Write([]byte{0}); err == nil {
		t.Error("want an error")
	}
}
