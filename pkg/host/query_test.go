package host

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

func TestParallelReadsShareOneSession(t *testing.T) {
	w := newWorld(t, serverOptions{cap: 1})
	w.knows(w.line(w.hostKey.PublicKey()))
	wire, err := w.connector.connectSSH(t.Context(), w.conn().SSH, sshConfig{})
	if err != nil {
		t.Fatal(err)
	}
	h := newHost("cp1", wire, "me")
	defer h.Close()
	var reading sync.WaitGroup
	for i := range 20 {
		path, want := filepath.Join(t.TempDir(), "file"), strings.Repeat(fmt.Sprint(i, "\n"), i*i*100)
		w.writeFile(path, want)
		reading.Go(func() {
			if got, err := h.ReadFile(t.Context(), path); err != nil || string(got) != want {
				t.Errorf("file %d: got %d of %d bytes, %v", i, len(got), len(want), err)
			}
		})
	}
	reading.Wait()
	if n := w.server.connections.Load(); n != 1 {
		t.Errorf("got %d connections, want 1", n)
	}
}

func TestQueriesDoNotAffectEachOther(t *testing.T) {
	h, _ := connected(t)
	_, err := h.query(t.Context(), shell.Script("cd /proc; set -e; name=x; cat; echo out; echo oops >&2; exit 3"))
	if failed, ok := errors.AsType[*CommandError](err); !ok || failed.ExitCode != 3 || failed.Stderr != "oops" {
		t.Errorf("got %#v", err)
	}
	a, err := h.query(t.Context(), shell.Script(`false; [ "$PWD" != /proc ] && printf "[$name]"`))
	if err != nil || string(a.stdout) != "[]" {
		t.Errorf("got %q, %v", a.stdout, err)
	}
}

func TestQueryAfterOneThatFailed(t *testing.T) {
	for script, want := range map[string]string{
		"cat /dev/zero": "the output is larger than 16 MiB",
		"kill $$":       "exit code",
	} {
		h, _ := connected(t)
		_, err := h.query(t.Context(), shell.Trusted(script))
		wantError(t, err, want)
		if a, err := h.query(t.Context(), shell.Script("echo next")); err != nil || string(a.stdout) != "next\n" {
			t.Errorf("after %s: got %q, %v", script, a.stdout, err)
		}
	}
}

func TestCanceledQueryDoesNotBlockOthers(t *testing.T) {
	h, _ := connected(t)
	begun := filepath.Join(t.TempDir(), "begun")
	ctx, cancel := context.WithCancel(t.Context())
	var asking sync.WaitGroup
	defer asking.Wait()
	defer cancel()
	asking.Go(func() {
		if _, err := h.query(ctx, shell.Format(": >%s; sleep 1000", begun)); !errors.Is(err, context.Canceled) {
			t.Errorf("error is %v, want context.Canceled", err)
		}
	})
	eventually(t, "the query to run", func() bool {
		_, err := os.Stat(begun)
		return err == nil
	})
	asking.Go(func() {
		if _, err := h.ReadFile(t.Context(), begun); err != nil {
			t.Error(err)
		}
	})
}

func TestReadFileAfterLostConnection(t *testing.T) {
	h, server := connected(t)
	if _, err := h.Facts(t.Context()); err != nil {
		t.Fatal(err)
	}
	server.disconnectAll()
	if _, err := h.ReadFile(t.Context(), "/etc/passwd"); !errors.Is(err, ErrDisconnected) {
		t.Errorf("error is %v, want ErrDisconnected", err)
	}
}
