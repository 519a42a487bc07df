package machine

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// Files of up to smallFile bytes are compared completely. Of larger ones, it's their size and sampleSize bytes at each
// end. Reading k0s and image bundles completely would take seconds on each host. Both have checksums of their content
// at one of their ends.
const (
	smallFile  = 8 << 20
	sampleSize = 256 << 10
)

// Samples remembers the fingerprints of local files, because many hosts get the same ones. It's safe for concurrent
// use.
type Samples struct{ known sync.Map }

func (s *Samples) of(path string) (string, error) {
	if known, found := s.known.Load(path); found {
		return fmt.Sprint(known), nil
	}
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return "", err
	}
	sum, err := fingerprint(f, info.Size())
	if err == nil {
		s.known.Store(path, sum)
	}
	return sum, err
}

// fingerprint does the same as fingerprintScript.
func fingerprint(content io.ReaderAt, size int64) (string, error) {
	parts := io.Reader(io.NewSectionReader(content, 0, size))
	if size > smallFile {
		parts = io.MultiReader(io.NewSectionReader(content, 0, sampleSize),
			io.NewSectionReader(content, size-sampleSize, sampleSize))
	}
	sum := sha256.New()
	_, err := io.Copy(sum, parts)
	return fmt.Sprintf("%d:%x", size, sum.Sum(nil)), err
}

func fingerprintOf(text string) string {
	sum, _ := fingerprint(strings.NewReader(text), int64(len(text))) // reading a string can't fail
	return sum
}

// fingerprintScript prints one line for each argument, with the fields of fileState.
const fingerprintScript = shell.FileFunctions + `for file; do
	if open_file "$file"; then
		about=$(stat -L -c '%a %U %u %G %g %s' "$opened")
		if [ "${about##* }" -le "$small" ]; then
			echo "$about:$(sha256sum <&3)"
		else
			echo "$about:$({ head -c "$n" "$opened" && tail -c "$n" "$opened"; } | sha256sum)"
		fi
	else
		echo 0 - - - - missing
	fi
done`

// fileState is a file on a host.
type fileState struct {
	mode                  fs.FileMode
	user, uid, group, gid string
	fingerprint           string
}

// size returns the file's size in bytes, or 0 if the file is missing.
func (s fileState) size() int64 {
	digits, _, _ := strings.Cut(s.fingerprint, ":")
	size, _ := strconv.ParseInt(digits, 10, 64)
	return size
}

// contains reports whether a text is the file's whole content.
func (s fileState) contains(text string) bool { return s.fingerprint == fingerprintOf(text) }

func (m *Machine) fileStates(ctx context.Context, paths ...string) ([]fileState, error) {
	if len(paths) == 0 {
		return nil, nil
	}
	script := shell.Script(fingerprintScript, paths...).With("small", smallFile).With("n", sampleSize)
	out, err := m.Conn.Query(ctx, script)
	states := make([]fileState, len(paths))
	for i := 0; i < len(states) && err == nil; i++ {
		s := &states[i]
		_, err = fmt.Sscanf(out, "%o %s %s %s %s %s", &s.mode, &s.user, &s.uid, &s.group, &s.gid, &s.fingerprint)
		_, out, _ = strings.Cut(out, "\n")
	}
	if err != nil {
		return nil, fmt.Errorf("comparing files: %w", err)
	}
	return states, nil
}

// Copy is a single file that an entry in a host's files asks for.
type Copy struct {
	Path  string             // on the host
	Entry *config.UploadFile // only for this file

	fingerprint string // empty for a URL
	hidden      bool   // the file that the host has now is large, or not every user can read it
}

func (c Copy) matches(s fileState) bool {
	perm, err := strconv.ParseUint(c.Entry.Perm, 8, 32) // without perm, the mode would depend on each user's umask
	return s.fingerprint != "missing" && cmp.Or(c.fingerprint, s.fingerprint) == s.fingerprint &&
		(err != nil || fs.FileMode(perm) == s.mode) &&
		slices.Contains([]string{"", s.user, s.uid}, c.Entry.User) &&
		slices.Contains([]string{"", s.group, s.gid}, c.Entry.Group)
}

// copies returns the files of an entry.
func (s *Samples) copies(f *config.UploadFile) ([]Copy, error) {
	switch {
	case f.Data != "":
		return []Copy{{Path: destination(f, f.Name), Entry: f, fingerprint: fingerprintOf(f.Data)}}, nil
	case f.IsURL():
		return []Copy{{Path: downloaded(f), Entry: f}}, nil
	}
	list, err := placements(f)
	var all []Copy
	for _, p := range list {
		sum, err := s.of(p.from)
		if err != nil {
			return nil, fmt.Errorf("file %q: %w", f.Name, err)
		}
		single := *f
		single.Source, single.Dst = p.from, p.to
		all = append(all, Copy{Path: p.to, Entry: &single, fingerprint: sum})
	}
	return all, err
}

// ChangedFiles returns the files whose content, mode or owner differs from the cluster file. It doesn't download URLs.
// Such a file is unchanged if the host has got it from that URL.
func (m *Machine) ChangedFiles(ctx context.Context, local *Samples) ([]Copy, error) {
	var all, changed []Copy
	for _, f := range m.files() {
		copies, err := local.copies(f)
		if err != nil {
			return nil, err
		}
		all = append(all, copies...)
	}
	paths := Paths(all)
	for _, c := range all {
		if c.Entry.IsURL() {
			paths = append(paths, receiptPath(c.Entry))
		}
	}
	states, err := m.fileStates(ctx, paths...)
	if err != nil {
		return nil, err
	}
	for i, c := range all {
		s := states[i]
		hasReceipt := func() bool { return states[slices.Index(paths, receiptPath(c.Entry))].contains(s.fingerprint) }
		if !c.matches(s) || c.Entry.IsURL() && !hasReceipt() {
			c.hidden = s.fingerprint != "missing" && (s.mode&0o004 == 0 || s.size() > maxDiffSize)
			changed = append(changed, c)
		}
	}
	return changed, nil
}

// receiptPath returns the file in which a host keeps the fingerprint of what it has downloaded. Each URL has its own, so
// a rollback needn't restore it. A password or query from a variable doesn't count, because it can differ in each run.
func receiptPath(f *config.UploadFile) string {
	_, query, _ := strings.Cut(f.Written, "?")
	name := sha256.Sum256(fmt.Appendln(nil, downloaded(f), withoutSecrets(f.Source), query))
	return fmt.Sprintf("%s/%x", k0s.ReceiptDir, name)
}

// writeReceipt records that the host has just downloaded an entry's URL.
func (m *Machine) writeReceipt(ctx context.Context, f *config.UploadFile) error {
	states, err := m.fileStates(ctx, downloaded(f))
	if err != nil {
		return err
	}
	if err := m.makeDir(ctx, &config.UploadFile{DirPerm: "0700"}, receiptPath(f)); err != nil {
		return err
	}
	return m.Conn.WriteFile(ctx, receiptPath(f), []byte(states[0].fingerprint), 0o600)
}

// WithoutFiles returns the entries for all of a host's files, except for those with these paths.
func WithoutFiles(files []*config.UploadFile, paths []string) ([]*config.UploadFile, error) {
	isListed := func(path string) bool { return slices.Contains(paths, path) }
	if !slices.ContainsFunc(pathsOf(files), isListed) {
		return files, nil
	}
	var kept []*config.UploadFile
	for _, f := range files {
		copies, err := new(Samples).copies(f)
		if err != nil {
			return files, err
		}
		for _, c := range copies {
			if !isListed(c.Path) {
				kept = append(kept, c.Entry)
			}
		}
	}
	return kept, nil
}

// Paths returns the paths of the files on the host.
func Paths(files []Copy) []string {
	paths := make([]string, len(files))
	for i, f := range files {
		paths[i] = f.Path
	}
	return paths
}

// maxDiffSize is the size in bytes above which Diff doesn't show a file.
const maxDiffSize = 64 << 10

// mayBeSecret matches words in a file or its name that suggest a secret, URLs with credentials, and text that looks
// like a key.
var mayBeSecret = regexp.MustCompile(`(?i)secret|passw|token|credential|key|auth|//[^/\s]+@|[a-z0-9+]{32}`)

// Diff returns the changes to a file's content. It only shows small text files that every user can read, before and
// after the change, and that seem to have no secrets.
func (m *Machine) Diff(ctx context.Context, c Copy) (string, error) {
	hidden := c.Path + ": not shown, because it's large or may contain secrets"
	dirMode, _ := strconv.ParseUint(cmp.Or(c.Entry.DirPerm, "0755"), 8, 32) // pkg/config rejects invalid values
	if c.hidden || modeOf(c.Entry, 0o644)&0o004 == 0 || dirMode&0o001 == 0 {
		return hidden, nil
	}
	after := []byte(c.Entry.Data)
	if c.Entry.Data == "" {
		info, err := os.Stat(c.Entry.Source) // it fails for a URL
		if err != nil || info.Size() > maxDiffSize || info.Mode()&0o004 == 0 {
			return hidden, nil
		}
		if after, err = os.ReadFile(c.Entry.Source); err != nil {
			return "", err
		}
	}
	before, err := m.Conn.ReadFile(ctx, c.Path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}
	if bytes.Equal(before, after) {
		return c.Path + ": only its mode or owner changes", nil
	}
	if c.Entry.Data != "" {
		after = []byte(m.Entry.Written(c.Entry.Data))
	}
	all := slices.Concat([]byte(c.Path), before, after)
	if len(before) > maxDiffSize || !utf8.Valid(all) || mayBeSecret.Match(all) {
		return hidden, nil
	}
	return cmp.Or(haproxy.Diff(c.Path, onlyKept(before, after), after), hidden), nil
}

// onlyKept hides the lines of a file that its new content doesn't have. They may have come from a variable.
func onlyKept(before, after []byte) []byte {
	kept := strings.Split(string(after), "\n")
	lines := strings.Split(string(before), "\n")
	for i, line := range lines {
		if line != "" && !slices.Contains(kept, line) {
			lines[i] = "***"
		}
	}
	return []byte(strings.Join(lines, "\n"))
}
