package k0s

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"k8s.io/client-go/util/cert"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// State is what the files and processes on a controller show, without asking k0s or its components.
type State struct {
	Uptime       time.Duration // of k0s's process; 0 if it doesn't run, and without systemd
	Updating     bool          // an update has started, but not finished
	LockedBy     string        // who holds the lock file
	Disk         *Disk         // with etcd's data; nil if it's unknown
	Certificates []Certificate
}

// Certificate is a certificate that the control plane needs.
type Certificate struct {
	File       string // in the pki folder
	Expires    time.Time
	Authority  bool `json:",omitempty"` // it's a CA's, which k0s never renews
	KeyMissing bool `json:",omitempty"` // the host doesn't have the key of its CA
}

// certificateFiles returns the certificates that k0s creates, each with its CA (k0s v1.36.3, cmd/controller and
// pkg/component/controller/etcd.go). The folder can also have certificates of users.
func certificateFiles() [][2]string {
	return [][2]string{
		{"ca", "ca"}, {"server", "ca"}, {"admin", "ca"}, {"ccm", "ca"}, {"scheduler", "ca"}, {"konnectivity", "ca"},
		{"k0s-api", "ca"}, {"apiserver-kubelet-client", "ca"},
		{"front-proxy-ca", "front-proxy-ca"}, {"front-proxy-client", "front-proxy-ca"},
		{"etcd/ca", "etcd/ca"}, {"etcd/server", "etcd/ca"}, {"etcd/peer", "etcd/ca"}, {"apiserver-etcd-client", "etcd/ca"},
	}
}

// stateScript prints lines with a key and a value. Its arguments are the names of the certificates.
const stateScript = shell.FileFunctions + previousChecks + diskFunction + `! interrupted || echo updating
if [ -d /run/systemd/system ]; then
	systemctl show -p MainPID "$service" | while IFS== read -r _ pid; do
		read -r now _ </proc/uptime && read -r stat <"/proc/$pid/stat" && set -- ${stat##*) } &&
			echo "uptime $((${now%.*} - ${20} / 100 + 1))"
	done
fi 2>/dev/null
if { read -r holder && read -r pid; } 2>/dev/null <"$lock" && [ -d "/proc/$pid" ]; then
	printf 'locked %s\n' "$holder"
fi
disk disk "$data/etcd"
cd "$data/pki" || exit
for name; do
	shift
	[ ! -f "$name.key" ] || echo "key $name"
	if [ -L "$name.crt" ]; then
		(open_file "$name.crt" && sed "s|^|$name.crt:|" <&3) 2>/dev/null
	elif [ -f "$name.crt" ]; then
		set -- "$@" "$name.crt" # a single process for all files is much faster
	fi
done
grep -s '' /dev/null "$@" || :`

// State returns the state of a controller. The lock file is the one that commands hold while they change it.
func (n *Instance) State(ctx context.Context, lock string) (State, error) {
	var names []string
	for _, files := range certificateFiles() {
		names = append(names, files[0])
	}
	script := shell.Script(stateScript, names...).
		With("service", ControllerService).With("binary", n.binary()).With("data", n.dataDir()).With("lock", lock)
	out, err := n.Conn.Output(ctx, script, nil)
	if err != nil {
		return State{}, fmt.Errorf("reading k0s's state: %w", err)
	}
	return parseState(out, path.Join(n.dataDir(), "etcd")), nil
}

// parseState parses the output of stateScript. It leaves out what it doesn't understand.
func parseState(out, etcdDir string) State {
	values := map[string][]string{}
	for line := range strings.Lines(out) {
		key, value, _ := strings.Cut(strings.TrimSpace(strings.Replace(line, ".crt:", ".crt ", 1)), " ")
		values[key] = append(values[key], value)
	}
	text := func(key string) string { return strings.Join(values[key], "\n") }
	s := State{Updating: values["updating"] != nil, LockedBy: shorten(text("locked"))}
	if seconds, err := strconv.ParseUint(text("uptime"), 10, 32); err == nil {
		s.Uptime = time.Duration(seconds) * time.Second
	}
	s.Disk = parseDisk(text("disk"), etcdDir)
	for _, files := range certificateFiles() {
		name, authority := files[0], files[1]
		if chain, err := cert.ParseCertsPEM([]byte(text(name + ".crt"))); err == nil {
			s.Certificates = append(s.Certificates, Certificate{
				File: name + ".crt", Expires: chain[0].NotAfter, Authority: name == authority,
				KeyMissing: !slices.Contains(values["key"], authority),
			})
		}
	}
	return s
}

// Creates reports whether k0s writes a file itself when it starts, or a rotation does.
func (n *Instance) Creates(file string) bool {
	if file == path.Join(n.dataDir(), "konnectivity.conf") || strings.HasPrefix(file, "/run/k0s/") || IsRotationFile(file) {
		return true
	}
	name, inPKI := strings.CutPrefix(file, n.PKI()+"/")
	name = strings.TrimSuffix(name, path.Ext(name))
	isCertificate := func(files [2]string) bool { return files[0] == name }
	return inPKI && (name == "sa" || slices.ContainsFunc(certificateFiles(), isCertificate))
}
