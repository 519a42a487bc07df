//go:build e2e

package e2e

import (
	"archive/tar"
	"bufio"
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

const replaceLab = "--replace-cluster=lab"

// TestRestoreInPlace verifies backups of a cluster with encrypted Secrets, goes back to one, and undoes that.
func TestRestoreInPlace(t *testing.T) {
	const key = "/etc/k0s/encryption.yaml"
	s := newSite(t, "guide", "worker-1", "worker-2")
	s.encryptWith(guide, "key1")
	s.editFile(s.entry(controller(guide[1])[0], true), s.entry(controllerWorker(guide[1])[0], true))
	s.editFile("  k0s:\n", s.entry(worker("worker-1")[0], true)+"  k0s:\n")
	s.mustInit()
	s.createObject("before")
	s.sh(guide[0], "k0s kubectl create secret generic saved --from-literal=a=b")
	keys := s.objectKeys(guide[0])
	containers := func() (all string) {
		for _, name := range []string{guide[1], "worker-1"} {
			all += s.sh(name, "k0s ctr tasks ls | sort")
		}
		return all
	}
	if !s.simulated() {
		s.sh(guide[0], "k0s kubectl -n kube-system rollout status daemonset/konnectivity-agent --timeout=2m")
	}
	for _, name := range guide {
		s.sh(name, "groupadd keepers && chgrp keepers "+key)
	}
	deletePlan := s.createEndlessPlan()
	s.backup(0, "--output-file", "good.tar.gz")
	deletePlan()

	t.Run("verify", func(t *testing.T) { s.in(t).verifyBackups(key) })
	s.editFile("  k0s:\n", s.entry(worker("worker-2")[0], true)+"  k0s:\n")
	s.mustInit()
	s.createObject("after")
	later := s.objectKeys(guide[0])
	var undo string
	t.Run("restore", func(t *testing.T) {
		s := s.in(t)
		running := ""
		if !s.simulated() {
			running = containers()
		}
		s.sh(guide[2], "groupdel keepers")
		s.says(s.recover(3, "--from-backup=good.tar.gz", replaceLab), "the group keepers")
		s.sh(guide[2], "groupadd keepers")
		s.says(s.recover(3, "--yes", "--from-backup=good.tar.gz"), replaceLab, "BACKUP", "NOW")
		s.says(s.recover(0, "--dry-run", "--from-backup=good.tar.gz"), key)
		s.checkExactly(later)
		s.sh(guide[0], "k0s kubectl delete secret saved")
		s.sh(guide[2], "rm "+key)
		r := s.restoreFromPipe("good.tar.gz")
		undo = s.rollbackHint(r)
		s.checkExactly(keys)
		s.checkKept(r, guide[2], "after")
		s.sh(guide[2], "k0s kubectl get secret saved")
		s.checkUpdated()
		s.sh(guide[2], "k0s kubectl get node worker-2")
		if running != "" && containers() != running {
			t.Errorf("containers have restarted:\n%s\n%s", running, containers())
		}
	})
	t.Run("undo, interrupted", func(t *testing.T) {
		s := s.in(t)
		s.says(s.backup(0, "list"), undo)
		args := []string{"--from-backup=" + undo, replaceLab}
		s.killedAt("restore-backup", haRecover, args...) // no controller has data
		if s.sh(guide[0], "find /var/lib/k0s/etcd -path '*/member/snap/db'") == "" {
			s.says(s.haInit(), "an interrupted restore")
		}
		s.recover(0, args...)
		s.checkExactly(later)
		s.checkUpdated()
	})
}

// verifyBackups verifies good.tar.gz, and copies of it that have a defect. key is the EncryptionConfiguration.
func (s *site) verifyBackups(key string) {
	s.says(s.backup(0, "verify", "good.tar.gz"), "cluster lab", "Secrets", "Verified")
	good, err := os.ReadFile(s.path("good.tar.gz"))
	s.must(err)
	line := regexp.MustCompile(`(\S+) ` + key + `\n`)
	for cause, archive := range map[string][]byte{
		"unexpected EOF": good[:len(good)/2],
		"lacks " + key:   s.changeArchive(good, "kubectl-ha.txt", func(text []byte) []byte { return line.ReplaceAll(text, []byte("\n")) }),
		"Secrets are unreadable": s.changeArchive(good, "kubectl-ha.txt", func(text []byte) []byte {
			encoded := line.FindSubmatch(text)[1]
			config, _ := base64.StdEncoding.AppendDecode(nil, encoded)
			return bytes.Replace(text, encoded, base64.StdEncoding.AppendEncode(nil, bytes.ReplaceAll(config, []byte("key1"), []byte("key2"))), 1)
		}),
		"starting the backup": s.changeArchive(good, "etcd-snapshot.db", func(snapshot []byte) []byte {
			database := snapshot[:len(snapshot)-sha256.Size]
			clear(database[len(database)/4 : len(database)/2])
			sum := sha256.Sum256(database)
			return append(database, sum[:]...)
		}),
	} {
		s.must(os.WriteFile(s.path("bad.tar.gz"), archive, 0o600))
		s.says(s.backup(1, "verify", "bad.tar.gz"), cause)
	}

	trials := func() (found string) {
		for _, name := range guide {
			found += s.sh(name, "ls -d /var/lib/kubectl-ha/trial* 2>/dev/null; pgrep -af '^[^ ]*/bin/[ek].*kubectl-ha/tria[l]'; :")
		}
		return found
	}
	ctx, kill := context.WithCancel(s.t.Context())
	defer kill()
	command := s.command(ctx, haBackup, "verify", "good.tar.gz", "-f", "cluster.yaml")
	s.must(command.Start())
	s.eventually("the trial runs", func(context.Context) error {
		if !strings.Contains(trials(), "kube-apiserver") {
			return errors.New("it has no API server")
		}
		return nil
	})
	kill()
	_ = command.Wait() // it was killed
	s.eventually("nothing of the trial is left", func(context.Context) error {
		if found := trials(); found != "" {
			return errors.New(found)
		}
		return nil
	})
}

// changeArchive returns a backup in which one file is changed.
func (s *site) changeArchive(archive []byte, name string, change func([]byte) []byte) []byte {
	unzipped, err := gzip.NewReader(bytes.NewReader(archive))
	s.must(err)
	var changed bytes.Buffer
	zipped := gzip.NewWriter(&changed)
	from, to := tar.NewReader(unzipped), tar.NewWriter(zipped)
	for header, err := from.Next(); !errors.Is(err, io.EOF); header, err = from.Next() {
		s.must(err)
		content, err := io.ReadAll(from)
		s.must(err)
		if header.Name == name {
			content = change(content)
			header.Size = int64(len(content))
		}
		s.must(to.WriteHeader(header))
		_, err = to.Write(content)
		s.must(err)
	}
	s.must(errors.Join(to.Close(), zipped.Close()))
	return changed.Bytes()
}

// restoreFromPipe restores a backup in place, from standard input.
func (s *site) restoreFromPipe(name string) result {
	s.t.Helper()
	file, err := os.Open(s.path(name))
	s.must(err)
	defer file.Close()
	command := s.command(s.t.Context(), haRecover, "-f", "cluster.yaml", "--from-backup=-", replaceLab)
	command.Stdin = bufio.NewReader(file)
	r := s.finish(command)
	output := fmt.Sprintf("ha recover: exit code %d after %s\n%s%s", r.code, r.took.Round(time.Millisecond), r.stderr, r.stdout)
	if r.code != 0 {
		s.t.Fatal(output)
	}
	s.t.Log(output)
	return r
}

// rollbackHint returns the name of the backup that a command has taken.
func (s *site) rollbackHint(r result) string {
	s.t.Helper()
	match := regexp.MustCompile(`--from-backup (\S+)`).FindStringSubmatch(r.stdout)
	if match == nil {
		s.t.Fatal("the command names no backup")
	}
	return match[1]
}

// checkExactly checks that all controllers have these objects from createObject, and no others.
func (s *site) checkExactly(keys []string) {
	s.t.Helper()
	for _, name := range guide {
		if got := s.objectKeys(name); !slices.Equal(got, keys) {
			s.t.Errorf("%s has %q, want %q", name, got, keys)
		}
	}
}
