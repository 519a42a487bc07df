package host

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// sameFileScript checks whether $path has $size bytes with the SHA-256 $sum. If so, it sets the mode. If not, it exits
// with exitNotExist. Another user's file never counts, because that user could change it later.
const sameFileScript = shell.FileFunctions + `set -eu
open_file "$path" && [ -O "$opened" ] && [ "$(stat -L -c %s "$opened")" -eq "$size" ] || exit $missing
got=$(sha256sum <&3)
[ "${got%% *}" = "$sum" ] || exit $missing
chmod "${mode:-0644}" "$opened"
`

// uploadScript writes standard input to $path.
const uploadScript = shell.FileFunctions + `set -eu
locate_name "$path"
begin_file
umask 077
cat >"$part"
got=$(wc -c <"$part")
[ "$got" -eq "$size" ] || { echo "only $got of $size bytes arrived" >&2; exit 1; }
got=$(sha256sum <"$part")
[ "${got%% *}" = "$sum" ] || { echo "the SHA-256 of the received file is ${got%% *}, expected $sum" >&2; exit 1; }
chmod "${mode:-0644}" "$part"
end_file
`

// Upload copies size bytes to a file on the host, as root. It verifies the SHA-256 on the host, and then replaces the
// file atomically. If root's file already has this content, it only sets the mode. Mode 0 stands for 0644.
// The directory has to exist.
//
// progress receives the number of bytes sent so far, from another goroutine. It may be nil.
func (h *Conn) Upload(ctx context.Context, src io.Reader, size int64, sha256hex, path string, mode fs.FileMode,
	progress func(done int64)) (skipped bool, err error) {
	given := func(script shell.Command) shell.Command {
		return script.With("path", path).With("size", size).With("sum", sha256hex).With("mode", octal(mode)).
			With("missing", exitNotExist)
	}
	err = h.Stream(ctx, given(shell.Script(sameFileScript)), nil, nil)
	if err == nil {
		return true, nil
	}
	var failed *CommandError
	if errors.As(err, &failed) && failed.ExitCode == exitNotExist {
		content := &progressReader{r: io.LimitReader(src, size), report: progress}
		err = h.Stream(ctx, given(shell.Script(uploadScript)), content, nil)
	}
	if err != nil {
		return false, fmt.Errorf("uploading %s to %s: %w", path, h.name, ofScript(err))
	}
	return false, nil
}

// progressReader reports how many bytes were read.
type progressReader struct {
	r      io.Reader
	report func(done int64)
	done   int64
}

func (p *progressReader) Read(b []byte) (int, error) {
	n, err := p.r.Read(b)
	p.done += int64(n)
	if n > 0 && p.report != nil {
		p.report(p.done)
	}
	return n, err
}
