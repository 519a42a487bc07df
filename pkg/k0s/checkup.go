package k0s

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// Disk is the state of a file system.
type Disk struct {
	Path     string // of a folder on it
	Free     int64  // bytes
	NoInodes bool   `json:",omitempty"`
	ReadOnly bool   `json:",omitempty"`
	InMemory bool   `json:",omitempty"` // a reboot empties it
}

// diskFunction defines a function that prints the key $1 and the state of the disk with the folder $2, if that exists.
const diskFunction = `disk() {
	[ -d "$2/" ] || return 0
	[ -w "$2/" ] && access=rw || access=ro
	stat -f -c "$1 %a %S %d %c $access %T" "$2/"
}
`

// parseDisk parses what diskFunction prints after the key. If it can't, it returns nil.
func parseDisk(text, folder string) *Disk {
	var blocks, blockSize, freeInodes, inodes int64
	var access, kind string
	if _, err := fmt.Sscan(text, &blocks, &blockSize, &freeInodes, &inodes, &access, &kind); err != nil {
		return nil
	}
	return &Disk{
		Path: folder, Free: blocks * blockSize, NoInodes: inodes > 0 && freeInodes == 0, ReadOnly: access == "ro",
		InMemory: kind == "tmpfs" || kind == "ramfs",
	}
}

// Checkup is what k0s needs on a host, now and at its next start.
type Checkup struct {
	Disks   []Disk   `json:",omitempty"` // with the data of k0s, containerd and the kubelet
	Missing []string `json:",omitempty"` // files
}

const checkupScript = diskFunction + `disk disk0 "$data"
disk disk1 "$containerd"
disk disk2 "$kubelet"
i=0
for file; do
	[ -e "$file" ] || echo "file$i missing"
	i=$((i + 1))
done`

// Querier runs short scripts without a new session.
type Querier interface {
	Query(ctx context.Context, script shell.Command) (string, error)
}

// ReadDisk returns the state of the disk with a folder, or nil if that doesn't exist.
func ReadDisk(ctx context.Context, conn Querier, folder string) (*Disk, error) {
	out, err := conn.Query(ctx, shell.Script(diskFunction+`disk "" "$1"`, folder))
	if err != nil {
		return nil, fmt.Errorf("checking the disk for %s: %w", folder, err)
	}
	return parseDisk(out, folder), nil
}

// Checkup looks at the host's disks, and for these files.
func (n *Instance) Checkup(ctx context.Context, conn Querier, files []string) (Checkup, error) {
	folders := []string{n.dataDir(), path.Join(n.dataDir(), "containerd"), n.kubeletRoot()}
	out, err := conn.Query(ctx, shell.Script(checkupScript, files...).
		With("data", folders[0]).With("containerd", folders[1]).With("kubelet", folders[2]))
	if err != nil {
		return Checkup{}, fmt.Errorf("checking k0s's disks and files: %w", err)
	}
	values := map[string]string{}
	for line := range strings.Lines(out) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		values[key] = value
	}
	var c Checkup
	for i, folder := range folders {
		if disk := parseDisk(values[fmt.Sprint("disk", i)], folder); disk != nil {
			c.Disks = append(c.Disks, *disk)
		}
	}
	for i, file := range files {
		if values[fmt.Sprint("file", i)] == "missing" {
			c.Missing = append(c.Missing, file)
		}
	}
	return c, nil
}

// SharedFiles returns files that have to be the same on all controllers. If one is missing, k0s creates its own at its next
// start, which the others reject. State has the rest of them.
func (n *Instance) SharedFiles() []string {
	return []string{path.Join(n.PKI(), "sa.key"), path.Join(n.PKI(), "sa.pub"), path.Join(n.PKI(), "etcd", "ca.crt")}
}

func (n *Instance) kubeletRoot() string {
	return cmp.Or(n.KubeletRootDir, path.Join(n.dataDir(), "kubelet"))
}
