package syncerinstall

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"net/netip"
	"path"
	"slices"
	"strings"
	"time"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/lbclient"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// keyMarker is the comment of the syncer's key in a user's authorized_keys.
const keyMarker = "kubectl-ha:ha-syncer"

// sudoersPath is the file that allows a user other than root to run the helper. sudo uses the last rule that matches,
// so this file has to be the last in its directory.
const sudoersPath = "/etc/sudoers.d/zz-kubectl-ha-syncer"

// access is the current state of the syncer's SSH access to a load balancer.
type access struct {
	user     string
	doas     bool            // the host uses doas instead of sudo
	file     string          // the user's authorized_keys
	keys     []byte          // content of file; empty if it doesn't exist
	sudoers  []byte          // content of sudoersPath; nil if it doesn't exist
	address  netip.AddrPort  // of sshd
	hostKeys []ssh.PublicKey // of sshd
}

// readAccess reads the current state through the administrator's connection. That connection has verified the host, so
// the host keys that it reads can be trusted. If user is empty, the syncer logs in as the same user as the
// administrator.
func readAccess(ctx context.Context, h *loadbalancer.HAProxyMachine, user string) (*access, error) {
	address, err := netip.ParseAddr(h.Entry.Address())
	if err != nil {
		return nil, errors.New("its address is unknown: set privateAddress to the IP address that the syncer " +
			"connects to")
	}
	a := &access{user: user, address: netip.AddrPortFrom(address.Unmap(), uint16(sshPort(h)))}
	elevate := h.Facts.Elevate
	if elevate == "" && user != "" { // the administrator is root, and has needed neither
		if elevate, err = h.Conn.Output(ctx, shell.Script("command -v sudo || command -v doas || true"), nil); err != nil {
			return nil, err
		}
	}
	a.doas = path.Base(elevate) == "doas"
	if a.user == "" {
		if a.user, err = h.Conn.Output(ctx, shell.Script(`echo "${SUDO_USER:-${DOAS_USER:-root}}"`), nil); err != nil {
			return nil, err
		}
		if !config.IsUserName(a.user) { // it becomes part of the syncer's flags
			return nil, fmt.Errorf("%q isn't a valid user name: set spec.syncer.user", a.user)
		}
	}
	home, err := h.Conn.Output(ctx, shell.Format("getent passwd %s | cut -d: -f6", a.user), nil)
	if err != nil {
		return nil, err
	}
	if !path.IsAbs(home) {
		return nil, fmt.Errorf("user %q doesn't exist: correct spec.syncer.user, or create the user", a.user)
	}
	a.file = path.Join(home, ".ssh/authorized_keys")
	// Output removes the last newline. That's the one from echo, so the file's own newline stays.
	keys, err := h.Conn.Output(ctx, a.asUser(shell.Format("{ [ ! -e %[1]s ] || cat -- %[1]s; } && echo", a.file)), nil)
	if err != nil {
		return nil, fmt.Errorf("reading %s as %s: %w", a.file, a.user, err)
	}
	a.keys = []byte(keys)
	if a.sudoers, err = h.Conn.ReadFile(ctx, sudoersPath); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	text, err := h.Conn.Output(ctx, shell.Script("cat /etc/ssh/ssh_host_*_key.pub"), nil)
	if err != nil {
		return nil, fmt.Errorf("reading its host keys: %w", err)
	}
	for line := range strings.Lines(text) {
		key, _, _, _, err := ssh.ParseAuthorizedKey([]byte(line))
		if err != nil {
			return nil, fmt.Errorf("reading its host keys: %w", err)
		}
		a.hostKeys = append(a.hostKeys, key)
	}
	return a, nil
}

// sshPort returns the port on which the host's sshd listens. The port in the file may be one that a gateway forwards.
func sshPort(h *loadbalancer.HAProxyMachine) int {
	port := h.Entry.SSHPort()
	if _, listens := h.Facts.ListeningTCP[port]; listens {
		return port
	}
	for _, other := range slices.Sorted(maps.Keys(h.Facts.ListeningTCP)) {
		if h.Facts.ListeningTCP[other] == "sshd" {
			return other
		}
	}
	return port
}

// asUser returns a command that runs the script as the user. As root, it would follow symbolic links, with which the
// user could read or change other files.
func (a *access) asUser(script shell.Command) shell.Command {
	if a.user == "root" {
		return shell.Exec("sh", "-c", script.String())
	}
	return shell.Exec("su", "-s", "/bin/sh", "-c", script.String(), a.user)
}

// target returns the load balancer in the format of the syncer's flag --load-balancers.
func (a *access) target() string { return a.user + "@" + a.address.String() }

// knownHosts returns the load balancer's lines in the syncer's known_hosts.
func (a *access) knownHosts() string {
	var lines strings.Builder
	for _, key := range a.hostKeys {
		lines.WriteString(knownhosts.Line([]string{a.address.String()}, key) + "\n")
	}
	return lines.String()
}

// keyLine returns the line in authorized_keys that allows the key to run the helper, and nothing else.
func (a *access) keyLine(key ssh.PublicKey) string {
	command := helperPath
	switch {
	case a.user == "root":
	case a.doas:
		command = "doas -n " + helperPath
	default:
		command = "sudo -n " + helperPath
	}
	return fmt.Sprintf("restrict,command=%q %s %s", command, bytes.TrimSpace(ssh.MarshalAuthorizedKey(key)), keyMarker)
}

// sudoersRule returns a rule that allows the user to run the helper as root, without arguments. For root, it returns
// nil. It also does for doas, whose only file we don't change.
func (a *access) sudoersRule() []byte {
	if a.user == "root" || a.doas {
		return nil
	}
	return fmt.Appendf(nil, "# Lets the syncer's SSH key in %s run the helper.\n%s ALL=(root) NOPASSWD: %s \"\"\n",
		a.file, a.user, helperPath)
}

// quietSudo keeps sudo from logging every request of the syncer. The helper logs all changes.
const quietSudo = "Defaults!" + helperPath + " !log_allowed, !pam_session\n"

// authorize returns the content of authorized_keys with exactly one line for the syncer's key. It replaces the first
// existing line, or else adds one at the end. All other lines stay the same.
func authorize(before []byte, line string) []byte {
	var after []byte
	placed := false
	for old := range bytes.Lines(before) {
		switch {
		case !isKeyLine(old):
			after = append(after, old...)
		case !placed:
			after = append(after, line+"\n"...)
			placed = true
		}
	}
	if placed {
		return after
	}
	if len(after) > 0 && !bytes.HasSuffix(after, []byte("\n")) {
		after = append(after, '\n')
	}
	return append(after, line+"\n"...)
}

// isKeyLine reports whether authorize wrote the line. The comment isn't enough, because a user's own key could have the
// same one.
func isKeyLine(line []byte) bool {
	text := string(bytes.TrimRight(line, "\r\n"))
	return strings.HasPrefix(text, `restrict,command="`) && strings.Contains(text, helperPath) &&
		strings.HasSuffix(text, " "+keyMarker)
}

// lines describes what has to change on the load balancer before the key can run the helper.
func (a *access) lines(name string, key ssh.PublicKey) []string {
	var lines []string
	if !bytes.Equal(a.keys, authorize(a.keys, a.keyLine(key))) {
		lines = append(lines, fmt.Sprintf("%s: add the syncer's SSH key to %s; it can only run %s",
			name, a.file, helperPath))
	}
	if rule := a.sudoersRule(); rule != nil && !bytes.HasSuffix(a.sudoers, rule) {
		lines = append(lines, fmt.Sprintf("%s: write %s, so that %s can run the helper as root",
			name, sudoersPath, a.user))
	}
	return lines
}

// authorizeScript replaces $file with $size bytes from stdin. $old is the SHA-256 of its expected content, or empty if
// there's none. The script runs as the user, see asUser. It keeps the file's mode, and if the file is a symbolic link,
// it replaces the target.
const authorizeScript = `set -eu
umask 077
mkdir -p -- "${file%/*}"
if [ -L "$file" ]; then file=$(readlink -f -- "$file"); fi
part="$file.part-$$"
trap 'rm -f -- "$part"' EXIT
trap 'exit 1' HUP INT TERM
got=
if [ -e "$file" ]; then
	cp -p -- "$file" "$part"
	[ ! -s "$part" ] || got=$(sha256sum <"$part")
fi
[ "${got%% *}" = "$old" ] || { echo "another process has changed $file: try again" >&2; exit 1; }
cat >"$part"
got=$(wc -c <"$part")
[ "$got" -eq "$size" ] || { echo "only $got of $size bytes arrived" >&2; exit 1; }
sync -- "$part" 2>/dev/null || sync
mv -f -- "$part" "$file"
! command -v restorecon >/dev/null || restorecon -- "$file" || :
`

// sudoersScript writes stdin to $file after visudo has checked it, because an invalid file would break sudo for
// everyone. sudo ignores the temporary file, because its name contains a dot.
const sudoersScript = `set -eu
umask 077
part="$file.new"
trap 'rm -f -- "$part"' EXIT
trap 'exit 1' HUP INT TERM
cat >"$part"
chmod 0440 "$part"
! command -v visudo >/dev/null || visudo -c -q -f "$part"
sync -- "$part" 2>/dev/null || sync
mv -f -- "$part" "$file"
`

// grant allows the key to run the helper on the load balancer.
func (a *access) grant(ctx context.Context, h *loadbalancer.HAProxyMachine, key ssh.PublicKey) error {
	if rule := a.sudoersRule(); rule != nil && !bytes.HasSuffix(a.sudoers, rule) {
		write := func(text []byte) error {
			_, err := h.Conn.Output(ctx, shell.Script(sudoersScript).With("file", sudoersPath), bytes.NewReader(text))
			return err
		}
		err := write(append([]byte(quietSudo), rule...))
		if err != nil {
			err = write(rule) // sudo before 1.8.29 and sudo-rs don't have the settings in quietSudo
		}
		if err != nil {
			return fmt.Errorf("writing %s: %w", sudoersPath, err)
		}
	}
	return a.writeKeys(ctx, h, authorize(a.keys, a.keyLine(key)))
}

// writeKeys replaces the content of the user's authorized_keys.
func (a *access) writeKeys(ctx context.Context, h *loadbalancer.HAProxyMachine, after []byte) error {
	if bytes.Equal(a.keys, after) {
		return nil
	}
	old := ""
	if len(a.keys) > 0 {
		sum := sha256.Sum256(a.keys)
		old = hex.EncodeToString(sum[:])
	}
	script := shell.Script(authorizeScript).With("file", a.file).With("old", old).With("size", len(after))
	if _, err := h.Conn.Output(ctx, a.asUser(script), bytes.NewReader(after)); err != nil {
		return fmt.Errorf("writing %s: %w", a.file, err)
	}
	return nil
}

// loginTimeout is the timeout for one login with the syncer's key.
const loginTimeout = 15 * time.Second

// try logs in with the syncer's key and starts the helper. It connects from a controller, because the syncer's pods
// usually run there.
func (a *access) try(ctx context.Context, from machine.Conn, key ssh.Signer) error {
	ctx, cancel := context.WithTimeout(ctx, loginTimeout)
	defer cancel()
	if err := a.login(ctx, from, key); err != nil {
		return fmt.Errorf("logging in with the syncer's key, from %s: %w: check sshd's log there, "+
			"and the firewalls between the two hosts", from.Name(), err)
	}
	return nil
}

func (a *access) login(ctx context.Context, from machine.Conn, key ssh.Signer) error {
	conn, err := from.DialContext(ctx, "tcp", a.address.String())
	if err != nil {
		return err
	}
	defer conn.Close()
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()
	connection, channels, requests, err := ssh.NewClientConn(conn, a.address.String(), &ssh.ClientConfig{
		User: a.user, Auth: []ssh.AuthMethod{ssh.PublicKeys(key)}, HostKeyCallback: knownKey(a.hostKeys),
	})
	if err != nil {
		return err
	}
	_, err = lbclient.Client{Client: ssh.NewClient(connection, channels, requests)}.State(ctx)
	return err
}

// knownKey accepts only the host keys that were read from the host.
func knownKey(keys []ssh.PublicKey) ssh.HostKeyCallback {
	return func(host string, _ net.Addr, key ssh.PublicKey) error {
		for _, known := range keys {
			if bytes.Equal(known.Marshal(), key.Marshal()) {
				return nil
			}
		}
		return fmt.Errorf("%s presented the host key %s, which isn't in its /etc/ssh/ssh_host_*_key.pub", host,
			ssh.FingerprintSHA256(key))
	}
}
