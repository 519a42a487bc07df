package host

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strconv"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// exitNotExist is the exit code of our scripts if a file doesn't exist. Other commands rarely use it.
const exitNotExist = 44

// readScript prints the file $1, or exits with $2 if it doesn't exist.
const readScript = shell.FileFunctions + `open_file "$1" || { [ -e "$real" ] || exit "$2"; fail "it isn't a regular file"; }
cat <&3`

// ReadFile returns the content of a file. If the file doesn't exist, the error matches fs.ErrNotExist. A file of more
// than MaxOutput bytes is an error. Like WriteFile and Upload, it refuses to follow a symbolic link in a directory that
// other users can write.
func (h *Conn) ReadFile(ctx context.Context, path string) ([]byte, error) {
	if h.trace != nil {
		h.trace(h.name, shell.Join([]string{"cat", path}))
	}
	file, err := h.query(ctx, shell.Script(readScript, path, strconv.Itoa(exitNotExist)))
	var failed *CommandError
	if errors.As(err, &failed) && failed.ExitCode == exitNotExist {
		err = fs.ErrNotExist
	}
	if err != nil {
		return nil, fmt.Errorf("reading %s on %s: %w", path, h.name, err)
	}
	return file.stdout, nil
}

// writeScript replaces the file $path with $size bytes from standard input. If the connection breaks, it receives fewer
// bytes, and the old file stays. If $path is a symbolic link, it replaces the link's target.
const writeScript = shell.FileFunctions + `set -eu
locate "$path"
begin_file
umask 077
kept=
if [ -z "$mode" ] && [ -f "$old" ]; then
	cp -a -- "$old" "$part"
	[ -f "$part" ] && [ ! -L "$part" ] || fail "another process has replaced $path: try again"
	kept=yes
fi
cat >"$part"
got=$(wc -c <"$part")
[ "$got" -eq "$size" ] || fail "only $got of $size bytes arrived"
[ -n "$kept" ] || chmod "${mode:-0644}" "$part"
end_file
[ -n "$kept" ] || ! command -v restorecon >/dev/null || restorecon -- "$real" || :
`

// WriteFile replaces a file atomically. Other processes see either the old or the new content, even after a crash. The
// directory has to exist.
//
// If mode is 0, the file keeps its owner, mode and SELinux context, and a new file belongs to root and has mode 0644.
// With any other mode, the file belongs to root.
func (h *Conn) WriteFile(ctx context.Context, path string, data []byte, mode fs.FileMode) error {
	command := shell.Script(writeScript).With("path", path).With("size", len(data)).With("mode", octal(mode))
	if err := h.Stream(ctx, command, bytes.NewReader(data), nil); err != nil {
		return fmt.Errorf("writing %s on %s: %w", path, h.name, ofScript(err))
	}
	return nil
}

// octal returns a mode for chmod. It's empty for 0, which means that the mode stays the same.
func octal(mode fs.FileMode) string {
	if mode == 0 {
		return ""
	}
	return fmt.Sprintf("%04o", mode.Perm())
}
