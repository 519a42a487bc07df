package k0s

import (
	"context"
	"fmt"
	"io"
	"maps"
	"strings"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// Service is how k0s runs on a host.
type Service struct {
	Args        []string // command line of the running k0s; empty if it isn't running
	Version     string   // of the running k0s if its binary was replaced since it started; otherwise empty
	Environment map[string]string
	Interrupted bool // an update has started, but not finished
	// PreviousVersion is the version from before that update. It's empty if the host can't roll back to it.
	PreviousVersion string
}

// serviceScript prints one line each for the interrupted update, Version and Args, and then the environment variables.
// `k0s status` takes up to a second, and fails while k0s starts. Any user can give a process k0s's command line, so
// only our own user's processes count.
const serviceScript = previousChecks + `if interrupted; then
	echo "yes $(etcd_upgraded || "$binary.previous" version 2>/dev/null | head -n 1)"
else
	echo no
fi
pid=
if [ -d /run/systemd/system ]; then
	pid=$(systemctl show -p MainPID "$service")
else
	for found in $(pgrep -f "^$binary ${service#k0s}"); do
		! grep -qs "^Uid:[[:space:]]*$(id -u)[[:space:]]" "/proc/$found/status" || { pid=$found && break; }
	done
fi
pid=${pid#MainPID=}
process=/proc/${pid:-0}
{
	echo "$([ "$process/exe" -ef "$binary" ] || "$process/exe" version)"
	cat "$process/cmdline"
	echo
	grep -h '^Environment=' "` + units + `$service.service" "` + units + `$service` + k0sctlDropIn + `"
	echo ---
	cat ` + EnvironmentPath + `
} 2>/dev/null
echo end`

// Service returns how the service with this name runs.
func (n *Instance) Service(ctx context.Context, name string) (Service, error) {
	out, err := n.Conn.Output(ctx, shell.Script(serviceScript).With("service", name).With("binary",
		n.binary()).With("data", n.dataDir()), nil)
	lines := strings.SplitN(out, "\n", 4)
	if err == nil && len(lines) < 4 {
		err = io.ErrUnexpectedEOF
	}
	if err != nil {
		return Service{}, fmt.Errorf("reading k0s's settings: %w", err)
	}
	inUnits, inFile, _ := strings.Cut(lines[3], "---\n")
	variables := parseUnitEnvironment(inUnits)
	maps.Copy(variables, parseEnvironment(inFile))
	previous, interrupted := strings.CutPrefix(lines[0], "yes ")
	if !interrupted {
		previous = ""
	}
	return Service{
		Interrupted: interrupted, PreviousVersion: previous, Version: lines[1], Environment: variables,
		Args: strings.FieldsFunc(lines[2], func(r rune) bool { return r == 0 }),
	}, nil
}

// KonnectivityServerCount returns how many servers the host's konnectivity server announces to agents. It's 0 if that
// server isn't running.
func (n *Instance) KonnectivityServerCount(ctx context.Context) (int, error) {
	out, err := n.Conn.Output(ctx, shell.Script(`pgrep -af '^[^ ]*/konnectivity-server ' || :`), nil)
	_, rest, _ := strings.Cut(out, " --server-count=")
	count := 0
	_, _ = fmt.Sscan(rest, &count) // without the flag, it stays 0
	return count, err
}

// crashScript prints the processes that keep ending. k0s starts a component again if it ends (k0s v1.36.3,
// pkg/supervisor).
const crashScript = `[ -d /run/systemd/system ] || exit 0
systemctl -q is-active "$service" || echo k0s
` + currentLog + ` | sed -n 's/.*msg="Restarted (2)".*component=\(etcd\|containerd\|kube[a-z-]*\).*/\1/p'`

// Crashing returns "k0s" if the service has ended, and the components that have ended repeatedly since it started.
// Without systemd, it finds none.
func (n *Instance) Crashing(ctx context.Context, service string) ([]string, error) {
	out, err := n.Conn.Output(ctx, shell.Script(crashScript).With("service", service), nil)
	return strings.Fields(out), err
}

// endedScript prints the name of a process each time that it has ended within the last $seconds.
const endedScript = `[ -d /run/systemd/system ] || exit 0
journalctl -q -o cat --since="-${seconds}s" -u "$service" | sed -n -e 's/.*Scheduled restart job.*/k0s/p' \
	-e 's/.*msg="Restarted ([0-9]*)".*component=\(etcd\|containerd\|kube[a-z-]*\).*/\1/p'`

// crashLoop is how often a process has to end before it's hopeless to wait for it. While members join, etcd and the API
// server can end once or twice.
const crashLoop = 4

// CrashLooping returns the processes that have ended again and again within a time: "k0s", or its components. Without
// systemd, it finds none.
func (n *Instance) CrashLooping(ctx context.Context, service string, within time.Duration) ([]string, error) {
	script := shell.Script(endedScript).With("service", service).With("seconds", int(within.Seconds()))
	out, err := n.Conn.Output(ctx, script, nil)
	var looping []string
	ends := map[string]int{}
	for name := range strings.FieldsSeq(out) {
		if ends[name]++; ends[name] == crashLoop {
			looping = append(looping, name)
		}
	}
	return looping, err
}
