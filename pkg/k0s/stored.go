package k0s

import (
	"bytes"
	"context"
	"encoding/base64"
	"path"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// EtcdFiles returns read access to the files of the host's etcd member.
func (n *Instance) EtcdFiles() etcd.Files { return etcdFiles{n} }

type etcdFiles struct{ *Instance }

const findLastLog = `for file in "$1"/wal/*.wal; do :; done; `

func (f etcdFiles) LogStart(ctx context.Context) ([]byte, error) {
	return f.decode(ctx, shell.Script(findLastLog+`head -c 1024 "$file" | base64`, f.memberDir()))
}

func (f etcdFiles) WriteLogStart(ctx context.Context, data []byte) error {
	_, err := f.Conn.Output(ctx, shell.Script(findLastLog+`dd of="$file" conv=notrunc`, f.memberDir()), bytes.NewReader(data))
	return err
}

func (f etcdFiles) Database(ctx context.Context, offset, size int) ([]byte, error) {
	const block = 512 // pages are a multiple of this
	file := path.Join(f.memberDir(), "snap", "db")
	const script = `dd if=%s bs=%s skip=%s count=%s 2>/dev/null | base64`
	return f.decode(ctx, shell.Format(script, file, block, offset/block, size/block))
}

func (f etcdFiles) WriteDatabase(ctx context.Context, offset int, data []byte) error {
	command := shell.Format("dd of=%s bs=1 seek=%s conv=notrunc", path.Join(f.memberDir(), "snap", "db"), offset)
	_, err := f.Conn.Output(ctx, command, bytes.NewReader(data))
	return err
}

func (f etcdFiles) decode(ctx context.Context, command shell.Command) ([]byte, error) {
	text, err := f.Conn.Output(ctx, command, nil)
	if err != nil {
		return nil, err
	}
	return base64.StdEncoding.DecodeString(text)
}
