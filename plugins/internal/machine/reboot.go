package machine

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// needsRestarting prints yes if an RPM host needs a reboot. needs-restarting also exits with 1 after an error, so its
// text has to decide. zypper exits with 102 (ZYPPER_EXIT_INF_REBOOT_NEEDED).
const needsRestarting = `if command -v zypper >/dev/null; then
	zypper -q needs-rebooting >/dev/null
	case $? in 0) echo no ;; 102) echo yes ;; esac
	exit 0
fi
command -v needs-restarting >/dev/null || needs=dnf
text=$(${needs:-} needs-restarting -r 2>&1) && echo no
case $text in *'Reboot is required'*) echo yes ;; esac`

// NeedsReboot reports whether a host has updates that only take effect after a reboot.
func NeedsReboot(ctx context.Context, conn Conn, facts *host.Facts) (bool, error) {
	question := shell.Script(needsRestarting)
	switch manager := facts.PackageManager; {
	case facts.RebootRequired || manager == "apt" || manager == "":
		return facts.RebootRequired, nil
	case manager == "apk" || manager == "pacman": // an upgrade deletes the modules of the running kernel
		question = shell.Script(`[ -d /lib/modules ] && [ ! -d "/lib/modules/$(uname -r)" ] && echo yes || echo no`)
	}
	out, err := conn.Output(ctx, question, nil)
	answer := strings.TrimSpace(out)
	if err == nil && answer != "yes" && answer != "no" {
		err = errors.New("neither `needs-restarting -r` nor `zypper needs-rebooting` works: install yum-utils")
	}
	if err != nil {
		return false, fmt.Errorf("asking whether it needs a reboot: %w", err)
	}
	return answer == "yes", nil
}

// Files of RunToEnd. RunLog also gets the output of Reboot.
const (
	RunLog  = "/var/log/kubectl-ha-run.log"
	runLock = "/run/kubectl-ha/run.lock"
)

// runToEnd runs $command in a session of its own, so that no signal or closed pipe reaches it. The lock makes the next
// run wait for it.
const runToEnd = `(umask 077 && mkdir -p /run/kubectl-ha && touch ` + RunLog + `) || exit
exec 9>>` + runLock + ` && flock 9 || exit
export DEBIAN_FRONTEND=noninteractive
printf '%s\n' "$command" | setsid sh -c 'text=$(cat); (eval "$text") </dev/null 9>&-; exit $?' >` + RunLog + ` 2>&1 &
wait $! || { code=$?; tail -n 5 ` + RunLog + ` >&2; exit $code; }`

// RunToEnd runs the user's command as root. If this process is interrupted, the command continues, because a package
// manager could leave the host broken.
func RunToEnd(ctx context.Context, conn Conn, command string) error {
	err := conn.Script(ctx, shell.Script(runToEnd).With("command", command))
	if _, failed := errors.AsType[*host.CommandError](err); failed {
		return fmt.Errorf("%w: see %s on that host", err, RunLog)
	}
	return err
}

// AwaitRun waits for a command of RunToEnd that an interrupted run has left on the host.
func AwaitRun(ctx context.Context, conn Conn) error {
	_, err := conn.Output(ctx, shell.Format("[ ! -e %[1]s ] || flock %[1]s true", runLock), nil)
	return err
}

// rebootSoon waits a moment before the reboot. Hosts that reboot together may use this one as their bastion.
const rebootSoon = `command -v reboot >/dev/null || { echo "it has no reboot command" >&2; exit 1; }
umask 077
setsid sh -c 'sleep 1; reboot' </dev/null >>` + RunLog + ` 2>&1 &
sleep 0.2 2>/dev/null || :`

// Reboot starts a host's shutdown, and doesn't wait for it.
func Reboot(ctx context.Context, conn Conn) error {
	if err := conn.Script(ctx, shell.Script(rebootSoon)); err != nil {
		return fmt.Errorf("rebooting: %w", err)
	}
	return nil
}
