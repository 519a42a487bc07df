package k0sbin

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/test/lab/internal/filelock"
)

// buildStandIn builds the lab's stand-in for k0s in dir. This takes minutes the first time, and is quick if the sources haven't
// changed.
func buildStandIn(ctx context.Context, dir string, log io.Writer) (string, error) {
	fmt.Fprintln(log, "k0s: building the lab's stand-in, which takes a few minutes the first time")
	if err := runGo(ctx, dir+".lock", log, "run", "./build", "-o", dir); err != nil {
		return "", fmt.Errorf("building the lab's stand-in for k0s: %w", err)
	}
	return filepath.Join(dir, "k0s"), nil
}

// KubeProxy builds Kubernetes' kube-proxy and returns its path. The lab can't pull its image.
func KubeProxy(ctx context.Context, log io.Writer) (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", fmt.Errorf("finding a folder for kube-proxy: %w", err)
	}
	path := filepath.Join(cache, "kubectl-ha", "kube-proxy")
	if err := runGo(ctx, path+".lock", log, "build", "-trimpath", "-ldflags", "-s -w", "-o", path, "k8s.io/kubernetes/cmd/kube-proxy"); err != nil {
		return "", fmt.Errorf("building kube-proxy: %w", err)
	}
	return path, nil
}

// runGo runs a go command in the stand-in's module (test/lab/k0s). Commands with the same lock run one after the other.
func runGo(ctx context.Context, lock string, log io.Writer, args ...string) error {
	var stdout bytes.Buffer
	gomod := exec.CommandContext(ctx, "go", "env", "GOMOD")
	gomod.Stdout = &stdout
	if err := gomod.Run(); err != nil {
		return fmt.Errorf("finding the sources: %w", err)
	}
	file := strings.TrimSpace(stdout.String())
	if file == "" || file == os.DevNull {
		return errors.New("finding the sources: run this in a checkout of kubectl-ha")
	}
	unlock, err := filelock.Lock(lock)
	if err != nil {
		return err
	}
	defer unlock()
	command := exec.CommandContext(ctx, "go", args...)
	command.Dir = filepath.Join(filepath.Dir(file), "test", "lab", "k0s")
	// The caller's flags and workspace aren't for this module. With these, it shares compiled packages with the Makefile.
	command.Env = append(os.Environ(), "CGO_ENABLED=0", "GOFLAGS=-trimpath -gcflags=all=-dwarf=false", "GOWORK=off",
		"PWD="+command.Dir)
	command.Stdout, command.Stderr = log, log
	return command.Run()
}
