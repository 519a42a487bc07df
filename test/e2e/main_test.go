//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/test/lab/k0sbin"
)

// k0sExecutable and k0sKind are the k0s that all tests install. TestMain sets them.
var (
	k0sExecutable string
	k0sKind       k0sbin.Kind
	programs      string // a folder in $PATH with kubectl and kubectl-ha
	siteNumber    atomic.Int32
)

// makeImage runs `make image` once. It has a folder of its own, so it doesn't replace the files of a release.
var makeImage = sync.OnceValue(func() error {
	if out, err := exec.Command("make", "-C", "../..", "image", "BIN=bin/e2e", "TAG=e2e").CombinedOutput(); err != nil {
		return fmt.Errorf("making the syncer's image: %w\n%s", err, out)
	}
	return nil
})

func TestMain(m *testing.M) {
	if err := setUp(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	fmt.Fprintf(os.Stderr, "k0s under test: %s (%s)\n", k0sExecutable, k0sKind)
	defer os.RemoveAll(programs)
	m.Run()
}

// setUp finds k0s. It also puts the plugin in $PATH, so that the plugin spells its commands as it does for users.
func setUp() (err error) {
	if k0sExecutable, k0sKind, err = k0sbin.Resolve(context.Background(), os.Stderr); err != nil {
		return err
	}
	plugin, err := filepath.Abs(filepath.Join(bin, "kubectl-ha"))
	if err != nil {
		return err
	}
	if programs, err = os.MkdirTemp("", "e2e-programs-"); err != nil {
		return err
	}
	return errors.Join(
		os.Symlink(plugin, filepath.Join(programs, "kubectl-ha")),
		os.Symlink(k0sExecutable, filepath.Join(programs, "kubectl")),
		os.Setenv("PATH", programs+":"+os.Getenv("PATH")),
		os.Unsetenv("SSH_AUTH_SOCK"), // the tests only use the lab's SSH keys
	)
}

// k0sVersion returns the version of k0s that the tests use.
func (s *site) k0sVersion() k0s.Version {
	text, err := exec.Command(k0sExecutable, "version").Output()
	s.must(err)
	version, err := k0s.ParseVersion(strings.TrimSpace(string(text)))
	s.must(err)
	return version
}
