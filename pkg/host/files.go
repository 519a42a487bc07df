package host

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// exitNotExist is the exit code of our scripts if a file doesn't exist. Other commands rarely use it.
const exitNotExist = 44

// ReadFile returns the content of a file. If the file doesn't exist, the error matches fs.ErrNotExist.
func (h *Conn) ReadFile(ctx context.Context, path string) ([]byte, error) {
	var content limitedBuffer
	command := shell.Format("[ -e %[1]s ] || exit %[2]s; cat -- %[1]s", path, exitNotExist)
	err := h.Stream(ctx, command, nil, &content)
	var failed *CommandError
	if errors.As(err, &failed) && failed.ExitCode == exitNotExist {
		err = fs.ErrNotExist
	}
	if err != nil {
		return nil, fmt.Errorf("reading %s on %s: %w", path, h.name, ofScript(err))
	}
	return content.Bytes(), nil
}

// writeScript replaces the file $path with $size bytes from standard input. If the connection breaks, it receives fewer bytes,
// and the old file stays. If $path is a symbolic link, it replaces the link's target.
const writeScript = `set -eu
if [ -L "$path" ]; then path=$(readlink -f -- "$path"); fi
part="$path.part-$$-$random"
trap 'rm -f -- "$part"' EXIT
trap 'exit 1' HUP INT TERM
umask 077
kept=
if [ -z "$mode" ] && [ -e "$path" ]; then
	cp -a -- "$path" "$part"
	kept=yes
fi
cat >"$part"
got=$(wc -c <"$part")
[ "$got" -eq "$size" ] || { echo "only $got of $size bytes arrived" >&2; exit 1; }
[ -n "$kept" ] || chmod "${mode:-0644}" "$part"
sync -- "$part" 2>/dev/null || sync
mv -f -- "$part" "$path"
[ -n "$kept" ] || ! command -v restorecon >/dev/null || restorecon -- "$path" || :
sync -- "${path%/*}/" 2>/dev/null || sync
`

// WriteFile replaces a file atomically. Other processes see either the old or the new content, even after a crash. The directory
// has to exist.
//
// If mode is 0, the file keeps its owner, mode and SELinux context, and a new file belongs to root and has mode 0644. With any
// other mode, the file belongs to root.
func (h *Conn) WriteFile(ctx context.Context, path string, data []byte, mode fs.FileMode) error {
	random, err := randomName()
	if err != nil {
		return err
	}
	command := shell.Script(writeScript).With("path", path).With("size", len(data)).With("mode", octal(mode)).
		With("random", random)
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
