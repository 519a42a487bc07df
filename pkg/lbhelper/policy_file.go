//go:build linux

package lbhelper

import (
	"fmt"
	"io"
	"os"
	"syscall"
)

// maxPolicy limits the size of the policy file.
const maxPolicy = 64 << 10

// LoadPolicy reads this host's policy. If anyone but root can write the file, that's an error, because they could then
// allow the syncer more.
func LoadPolicy(path string) (*Policy, error) {
	policy, err := loadPolicy(path, 0)
	if err != nil {
		return nil, fmt.Errorf("reading the policy %s: %w", path, err)
	}
	return policy, nil
}

func loadPolicy(path string, owner uint32) (*Policy, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return nil, err
	}
	stat, ok := info.Sys().(*syscall.Stat_t)
	if !ok || !info.Mode().IsRegular() || stat.Uid != owner || info.Mode().Perm()&0o022 != 0 {
		return nil, fmt.Errorf("it must be a regular file that only root can write: run 'chown root %s; chmod 644 %s'",
			path, path)
	}
	data, err := io.ReadAll(io.LimitReader(file, maxPolicy))
	if err != nil {
		return nil, err
	}
	return ParsePolicy(data)
}
