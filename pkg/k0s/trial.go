package k0s

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"path"
	"strconv"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// Trial is a temporary etcd and API server with the data of a backup. Both only listen on the loopback interface. They
// have none of the cluster's certificates, so the cluster and the trial can't authenticate to each other.
type Trial struct {
	// Certificate is self-signed, in PEM. It's the CA, and identifies both servers and clients.
	Certificate, Key []byte

	Encryption []byte   // the EncryptionConfiguration; nil if there's none
	APIFlags   []string // that the API server needs to understand the data, such as --etcd-prefix
	// Port is that of the API server. etcd uses the next two.
	Port  int
	Limit time.Duration // after which the host ends the trial, even if the connection hangs
}

// trialDir begins the name of a trial's folder.
const trialDir = keptDir + "/trial"

// beginTrial makes the script clean up, however it ends. After a power failure, the next trial does that.
const beginTrial = writtenFunctions + `mkdir -p -m 0700 /run/kubectl-ha ` + keptDir +
	` && exec 9>/run/kubectl-ha/trial.lock || exit 1
timeout 60 flock 9 || { echo 'another command is verifying a backup here: try again later' >&2; exit 1; }
pids= reader=
trap 'kill -KILL $pids 2>/dev/null; kill $reader 2>/dev/null; wait; discard ` + trialDir + `-; rmdir ` + keptDir +
	` 2>/dev/null || :' EXIT
trap 'exit 1' HUP INT TERM PIPE
scratch ` + trialDir + `- && staged=$part || exit 1
`

//go:embed trial.sh
var trialScript string

// trialConfig makes the restored etcd member the only one, at an address that no other host can reach.
const trialConfig = `apiVersion: k0s.k0sproject.io/v1beta1
kind: ClusterConfig
spec: {storage: {type: etcd, etcd: {peerAddress: 127.0.0.1}}}
`

// trialEgress sends the API server's connections to webhooks, aggregated APIs and kubelets to a missing socket.
const trialEgress = `apiVersion: apiserver.k8s.io/v1beta1
kind: EgressSelectorConfiguration
egressSelections:
- {name: cluster, connection: &nowhere {proxyProtocol: GRPC, transport: {uds: {udsName: ` + trialDir + `/none}}}}
- {name: controlplane, connection: *nowhere}
`

// trialMemory returns how many bytes the API server needs. It keeps Secrets, pods and other objects in memory.
func trialMemory(b Backup) int64 { return 400<<20 + 2*b.Snapshot.Size }

// CheckTrial returns ErrNoRoom if a trial would use up the host's memory or disk space.
func (n *Instance) CheckTrial(ctx context.Context, b Backup) error {
	const what = "starting the backup"
	return errors.Join(n.checkMemory(ctx, what, trialMemory(b)+b.Snapshot.Size),
		n.checkSpace(ctx, what, trialDir, 2*b.Snapshot.Size))
}

// Try starts a trial with the backup b from an archive, and calls use. The API server isn't ready yet then. The context
// of use ends if the trial does. Afterwards, nothing of the trial is left on the host.
func (n *Instance) Try(ctx context.Context, b Backup, archive io.Reader, t Trial, use func(context.Context) error) error {
	input := repack(archive, func(name string) bool { return name == backupSnapshot }, t.addFiles)
	defer input.Close()
	untilDone, done := io.Pipe()
	using, stop := context.WithCancel(ctx)
	defer stop()
	ended := make(chan error, 1)
	go func() {
		defer stop()
		_, err := n.Conn.Output(ctx, n.trialCommand(b, t), io.MultiReader(input, emptyGzip(), untilDone))
		ended <- err
	}()
	err := use(using)
	_ = done.Close() // ends the trial
	if failed := <-ended; failed != nil {
		return fmt.Errorf("starting the backup: %w", failed)
	}
	return err
}

// emptyGzip follows an archive whose stream stays open. A reader of gzip would otherwise wait for more.
func emptyGzip() io.Reader {
	var data bytes.Buffer
	_ = gzip.NewWriter(&data).Close() // writing to memory can't fail
	return &data
}

// addFiles adds the trial's files to the folder pki, which `k0s restore` copies.
func (t Trial) addFiles(to *tar.Writer) error {
	add := func(name string, content []byte) error {
		return addFile(to, &tar.Header{Name: name, Mode: 0o600}, content)
	}
	return errors.Join(
		to.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: "pki", Mode: 0o700}),
		add("pki/trial.crt", t.Certificate), add("pki/trial.key", t.Key), add("pki/encryption.yaml", t.Encryption),
		add("pki/egress.yaml", []byte(trialEgress)), add(backupConfig, []byte(trialConfig)))
}

func (n *Instance) trialCommand(b Backup, t Trial) shell.Command {
	flags := append([]string{"--secure-port=" + strconv.Itoa(t.Port)}, t.APIFlags...)
	url := func(port int) string { return "https://127.0.0.1:" + strconv.Itoa(port) }
	script := shell.Trusted(beginTrial+unpackBackup+trialScript, flags...) //nolint:forbidigo // an embedded script
	return script.With("k0s", n.binary()).With("bin", path.Join(n.dataDir(), "bin")).
		With("clients", url(t.Port+1)).With("peers", url(t.Port+2)).
		With("memory", trialMemory(b)).With("seconds", int(t.Limit.Seconds()))
}
