//go:build unix

package config

import (
	"io/fs"
	"os"
	"syscall"
)

// keepOwner gives a file the same owner as another one. That's only necessary for root, for example with sudo, because
// other users already own the new file.
func keepOwner(file *os.File, like fs.FileInfo) error {
	owner, known := like.Sys().(*syscall.Stat_t)
	if !known || os.Geteuid() != 0 {
		return nil
	}
	return file.Chown(int(owner.Uid), int(owner.Gid))
}

// IsOwn reports whether only the user and root decide what's in a file. If it's a link, that applies to the link, too.
// Group members count as the user, because many systems give each user a group that can write new files.
func IsOwn(path string) bool {
	isTrusted := func(info fs.FileInfo, err error) bool {
		if err != nil {
			return false
		}
		owner, known := info.Sys().(*syscall.Stat_t)
		return known && (owner.Uid == 0 || int(owner.Uid) == os.Geteuid()) &&
			(info.Mode().Type() == fs.ModeSymlink || info.Mode().Perm()&0o002 == 0)
	}
	return isTrusted(os.Lstat(path)) && isTrusted(os.Stat(path))
}
