package haproxy

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// ValidationError says that HAProxy rejected a new file. The current one wasn't changed.
type ValidationError struct {
	Path string
	// Output is HAProxy's error message.
	Output string
}

func (e *ValidationError) Error() string {
	return fmt.Sprintf("HAProxy rejected the new %s, so the file wasn't changed: %s", e.Path, e.Output)
}

// ReloadError says that HAProxy didn't start with a new file.
type ReloadError struct {
	Path string
	// Cause is the error. Log has HAProxy's latest alerts, if any.
	Cause error
	Log   string
	// Restored says that the old file was restored. If that failed, RestoreErr says why.
	Restored   bool
	RestoreErr error
	// Kept is the path of a backup of the file that was found, if the restored file is older than that one.
	Kept string
}

func (e *ReloadError) Error() string {
	var b strings.Builder
	fmt.Fprintf(&b, "HAProxy didn't start with the new %s: %v", e.Path, e.Cause)
	if e.Log != "" {
		fmt.Fprintf(&b, ": %s", e.Log)
	}
	switch {
	case e.Restored:
		b.WriteString("; the old file was restored")
		if e.Kept != "" {
			fmt.Fprintf(&b, ", and the file from before this run was saved as %s", e.Kept)
		}
	case e.RestoreErr != nil:
		fmt.Fprintf(&b, "; restoring the old file also failed: %v", e.RestoreErr)
	}
	return b.String()
}

func (e *ReloadError) Unwrap() error { return e.Cause }

// unconfirmedPath is the path of a backup that's kept from before a change until HAProxy was reloaded successfully.
// None of our file names end in .cfg, because some units load all .cfg files in the folder.
func unconfirmedPath(config string) string { return config + ".kubectl-ha-unconfirmed" }

// Unconfirm makes every plan reload HAProxy until a reload succeeds. Call it before you change a file that the block
// refers to, such as the client certificate. If the program is then killed, the next plan still makes HAProxy read the
// new file.
func (b *Balancer) Unconfirm(ctx context.Context) error {
	return b.locked(ctx, func() error {
		cur, err := b.Current(ctx)
		if err != nil {
			return err
		}
		return b.unconfirm(ctx, cur)
	})
}

func (b *Balancer) unconfirm(ctx context.Context, cur *Current) error {
	if cur.Unconfirmed {
		return nil
	}
	return b.machine.WriteFile(ctx, unconfirmedPath(cur.Path), cur.Config, 0o600)
}

func candidatePath(config string) string { return config + ".kubectl-ha-candidate" }

const backupInfix = ".kubectl-ha-backup-"

// BackupPath returns the path of a backup made at the given time.
func BackupPath(config string, at time.Time) string {
	return config + backupInfix + at.UTC().Format("20060102T150405Z")
}

// Backup copies the configuration to a file next to it, with the same owner and mode, and returns its path.
func (b *Balancer) Backup(ctx context.Context) (string, error) {
	if err := b.locate(ctx); err != nil {
		return "", err
	}
	backup := BackupPath(b.config, time.Now())
	if _, err := b.machine.Output(ctx, shell.Exec("cp", "-p", "--", b.config, backup), nil); err != nil {
		return "", fmt.Errorf("backing up %s: %w", b.config, err)
	}
	return backup, nil
}

// Validate checks whether HAProxy would accept content as its configuration file, with the same arguments as its unit.
// The temporary file is in the same folder, so that relative paths mean the same.
func (b *Balancer) Validate(ctx context.Context, content []byte) error {
	if err := b.locate(ctx); err != nil {
		return err
	}
	config := b.config
	candidate := candidatePath(config)
	if err := b.machine.WriteFile(ctx, candidate, content, 0o600); err != nil {
		return fmt.Errorf("validating the new %s: %w", config, err)
	}
	err := b.validateFile(ctx, candidate, shell.Exec("rm", "-f", "--", candidate))
	if err == nil {
		b.valid = sha256.Sum256(content)
	}
	return err
}

// ValidatePresent is like Validate, for the file that the host has now. It changes nothing, and needs no lock.
func (b *Balancer) ValidatePresent(ctx context.Context) error {
	if err := b.locate(ctx); err != nil {
		return err
	}
	return b.validateFile(ctx, b.config, shell.Script(":"))
}

// validateFile lets HAProxy check a file in the place of its configuration file, and then runs a command.
func (b *Balancer) validateFile(ctx context.Context, candidate string, afterwards shell.Command) error {
	config := b.config
	var files []string
	for _, file := range slices.Concat(b.others.Before, []File{{Path: candidate}}, b.others.After) {
		files = append(files, "-f", file.Path)
	}
	// The configuration can use the variables in the unit's environment files. Without systemd, they may also contain
	// arguments.
	script := shell.Format(`PATH=$PATH:/usr/sbin:/sbin:/usr/local/sbin
set -a
for f in /etc/default/haproxy /etc/sysconfig/haproxy; do
if [ -r "$f" ] && (. "$f") >/dev/null 2>&1; then . "$f"; fi; done
set +a
out=$(%s -c -W %s %s 2>&1 </dev/null)
code=$?
%s
printf '%%s\n%%s\n' "$code" "$out"`, b.options.Executable, files, b.arguments, afterwards)
	out, err := b.machine.Output(ctx, script, nil)
	if err != nil {
		return fmt.Errorf("validating %s: %w", config, err)
	}
	code, output, _ := strings.Cut(out, "\n")
	if code == "0" {
		return nil
	}
	output = strings.ReplaceAll(output, candidate, config)
	return &ValidationError{Path: config, Output: fmt.Sprintf("exit status %s: %s", code, alerts(output))}
}

// Check returns an error if HAProxy would reject the file that a plan writes, or if another program uses one of its
// ports.
func (b *Balancer) Check(ctx context.Context, plan *Plan) error {
	if !plan.Reloads() {
		return nil
	}
	return b.locked(ctx, func() error {
		if err := b.Validate(ctx, plan.after); err != nil {
			return err
		}
		return b.newRun(plan.cur, plan).checkPorts(ctx, plan.after)
	})
}

// CheckCanStart returns an error if HAProxy rejects the configuration that the host has now. A running HAProxy only
// notices that at its next start.
func (b *Balancer) CheckCanStart(ctx context.Context) error {
	err := b.ValidatePresent(ctx)
	if invalid, ok := errors.AsType[*ValidationError](err); ok {
		return fmt.Errorf("HAProxy wouldn't start again, because it rejects its configuration: %s: correct that",
			invalid.Output)
	}
	return err
}

// Validated says whether content is the last one that passed Validate. Validation takes longer than everything else
// that it takes to add or remove a server.
func (b *Balancer) Validated(content []byte) bool { return sha256.Sum256(content) == b.valid }

// alertLabel matches the beginning of an alert: its process and, before HAProxy 2.4, the time.
var alertLabel = regexp.MustCompile(`^\[ALERT\].*?\(\d+\) : `)

// alerts returns the alerts in HAProxy's output, or all of it if there are none. The same file always results in the
// same text.
func alerts(output string) string {
	var picked []string
	for line := range strings.Lines(output) {
		if line = strings.TrimSpace(line); strings.Contains(line, "[ALERT]") {
			picked = append(picked, alertLabel.ReplaceAllString(line, ""))
		}
	}
	if len(picked) == 0 {
		return strings.TrimSpace(output)
	}
	return strings.Join(picked, "; ")
}

// replaceFile validates content and writes it to the file, unless the file has changed since it was read.
func (r *run) replaceFile(ctx context.Context, content []byte, beforeReload bool) error {
	config := r.plan.cur.Path
	if err := r.Validate(ctx, content); err != nil {
		return err
	}
	if beforeReload {
		if err := r.checkPorts(ctx, content); err != nil {
			return err
		}
	}
	old, err := r.machine.ReadFile(ctx, config)
	mode := fs.FileMode(0) // keep the current one
	if errors.Is(err, fs.ErrNotExist) {
		mode = 0o644
	} else if err != nil {
		return err
	}
	if sha256.Sum256(old) != r.hash {
		return &ChangedError{Path: config}
	}
	// An existing backup has the last configuration that HAProxy loaded successfully.
	if beforeReload && !r.plan.cur.Unconfirmed {
		if err := r.machine.WriteFile(ctx, unconfirmedPath(config), old, 0o600); err != nil {
			return err
		}
	}
	if err := r.machine.WriteFile(ctx, config, content, mode); err != nil {
		return err
	}
	r.file, r.hash = content, sha256.Sum256(content)
	return nil
}

// reload reloads or starts HAProxy and checks that it's running with the new file. If not, it restores the old file.
func (r *run) reload(ctx context.Context, kind ActionKind) error {
	if bytes.Equal(r.file, r.plan.cur.Config) { // otherwise replaceFile has checked the ports
		if err := r.checkPorts(ctx, r.file); err != nil {
			return err
		}
	}
	err := r.callService(ctx, kind)
	if err == nil {
		err = r.awaitLoaded(ctx)
	}
	config := r.plan.cur.Path
	if err == nil {
		r.before = r.file
		return r.remove(ctx, unconfirmedPath(config))
	}
	if ctx.Err() != nil {
		return err
	}
	failure := &ReloadError{Path: config, Cause: err, Log: r.recentAlerts(ctx)}
	if !bytes.Equal(r.before, r.file) {
		failure.Kept, failure.RestoreErr = r.backupFound(ctx)
		if failure.RestoreErr == nil {
			failure.RestoreErr = r.restore(ctx)
		}
		failure.Restored = failure.RestoreErr == nil
	}
	return failure
}

func (r *run) callService(ctx context.Context, kind ActionKind) error {
	if kind == ActReload {
		return r.service.Reload(ctx)
	}
	if err := r.service.Enable(ctx); err != nil {
		return err
	}
	return r.service.Start(ctx)
}

// awaitLoaded waits until a new worker responds that has loaded the server lines of the file.
func (r *run) awaitLoaded(ctx context.Context) error {
	loaded := &Current{Config: r.file}
	if err := loaded.parse(r.plan.spec); err != nil {
		return err
	}
	reason := ""
	err := r.poll(ctx, time.Now().Add(r.options.ReloadTimeout), func() (bool, error) {
		runtime, err := r.runtime(ctx)
		if err != nil {
			// The socket disappears for a moment while the worker is replaced.
			reason = err.Error()
			return false, nil
		}
		if runtime.PID == r.pid {
			reason = fmt.Sprintf("the old worker (pid %d) is still running", r.pid)
			return false, nil
		}
		loaded.Runtime = runtime
		if !loaded.Loaded() {
			reason = "the new worker's servers don't match the file"
			return false, nil
		}
		r.pid = runtime.PID
		return true, nil
	})
	if errors.Is(err, errTimeout) {
		return fmt.Errorf("gave up after %v: %s", r.options.ReloadTimeout, reason)
	}
	return err
}

// backupFound backs up the file as it was found, if the one to restore is from before an interrupted run. The user may
// have edited it since.
func (r *run) backupFound(ctx context.Context) (kept string, err error) {
	found := r.plan.cur
	if !found.Unconfirmed || bytes.Equal(found.Config, r.before) {
		return "", nil
	}
	kept = BackupPath(found.Path, time.Now())
	return kept, r.machine.WriteFile(ctx, kept, found.Config, 0o600)
}

// restore restores the old file. If HAProxy was running before, it's reloaded.
func (r *run) restore(ctx context.Context) error {
	config := r.plan.cur.Path
	if len(r.before) == 0 {
		return errors.Join(r.remove(ctx, config), r.remove(ctx, unconfirmedPath(config)))
	}
	if err := r.machine.WriteFile(ctx, config, r.before, 0); err != nil {
		return err
	}
	r.file, r.hash = r.before, sha256.Sum256(r.before)
	if r.plan.cur.Running {
		if err := r.service.Reload(ctx); err != nil {
			return err
		}
		if running, err := r.service.Running(ctx); err != nil || !running {
			return errors.Join(err, errors.New("HAProxy isn't running"))
		}
	}
	return r.remove(ctx, unconfirmedPath(config))
}

func (b *Balancer) remove(ctx context.Context, path string) error {
	_, err := b.machine.Output(ctx, shell.Exec("rm", "-f", "--", path), nil)
	return err
}

// recentAlerts returns HAProxy's latest alerts from systemd's journal, if there is one.
func (b *Balancer) recentAlerts(ctx context.Context) string {
	out, err := b.machine.Output(ctx, shell.Format(
		"journalctl -u %s -n 20 -o cat --no-pager 2>/dev/null | grep -F '[ALERT]' | tail -n 3", b.options.Unit), nil)
	if err != nil {
		return ""
	}
	return alerts(out)
}
