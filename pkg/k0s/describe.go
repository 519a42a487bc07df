package k0s

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	_ "embed"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// Description is what our backups contain besides k0s's own files. In other backups, it's empty.
type Description struct {
	Cluster     string // its name in the cluster file
	K0s         string // version on the controller that the backup comes from
	Etcd        string
	ConfigFiles map[string]ConfigFile // that k0s.yaml names, and that those refer to, by their paths
	// DynamicConfig says that the cluster had dynamic configuration. The k0s.yaml in the backup may then be outdated.
	DynamicConfig bool
}

// ConfigFile is a file that the control plane needs, such as an encryption key.
type ConfigFile struct {
	Mode        fs.FileMode
	User, Group string // empty if the name is unknown
	Content     []byte
}

// backupDescription is the first file of a backup. `k0s restore` ignores it (k0s v1.36.3, pkg/backup).
const backupDescription = "kubectl-ha.txt"

//go:embed describe.sh
var describeFunctions string

// describe returns the beginning of a backup: a compressed archive with the description, but without an end. Readers
// of gzip continue with whatever follows.
func (n *Instance) describe(ctx context.Context, cluster string) ([]byte, error) {
	script := shell.Trusted(shell.FileFunctions + describeFunctions + "describe") //nolint:forbidigo // an embedded script
	var text, start bytes.Buffer
	script = script.With("K0S", n.binary()).With("DATA_DIR", n.dataDir()).With("CLUSTER", cluster)
	if err := n.Conn.Stream(ctx, script, nil, limitedWriter{&text}); err != nil {
		return nil, fmt.Errorf("reading the files that k0s.yaml names: %w", err)
	}
	zipped := gzip.NewWriter(&start)
	archive := tar.NewWriter(zipped)
	header := &tar.Header{Name: backupDescription, Mode: 0o600, ModTime: time.Now()}
	err := errors.Join(addFile(archive, header, text.Bytes()), archive.Flush(), zipped.Close())
	return start.Bytes(), err
}

// limitedWriter fails after maxDescription bytes.
type limitedWriter struct{ to *bytes.Buffer }

func (w limitedWriter) Write(p []byte) (int, error) {
	if w.to.Len()+len(p) > maxDescription {
		return 0, errors.New("they're too large")
	}
	return w.to.Write(p)
}

// The lines of a description.
var (
	clusterLine = regexp.MustCompile(`(?m)^cluster ([[:print:]]{1,253})$`)
	k0sLine     = regexp.MustCompile(`(?m)^k0s (\S+)$`)
	etcdLine    = regexp.MustCompile(`(?m)^etcd (\d+\.\d+\.[\w.-]{1,30})$`)
	dynamicLine = regexp.MustCompile(`(?m)^dynamic-config$`)
	fileLine    = regexp.MustCompile(`(?m)^file ([0-7]{1,4}) (\w[\w.-]*) (\w[\w.-]*) (\S*) (/[[:print:]]+)$`)
)

// parseDescription ignores the lines that it doesn't understand, because a later version may add some.
func parseDescription(text string) Description {
	find := func(line *regexp.Regexp) string {
		if match := line.FindStringSubmatch(text); match != nil {
			return match[1]
		}
		return ""
	}
	known := func(name string) string { return strings.TrimPrefix(name, "UNKNOWN") } // as stat calls it
	version, _ := ParseVersion(find(k0sLine))
	d := Description{
		Cluster: find(clusterLine), K0s: version.String(), Etcd: find(etcdLine), ConfigFiles: map[string]ConfigFile{},
		DynamicConfig: dynamicLine.MatchString(text),
	}
	for _, match := range fileLine.FindAllStringSubmatch(text, -1) {
		mode, _ := strconv.ParseUint(match[1], 8, 32) // the pattern only matches valid ones
		if content, err := base64.StdEncoding.DecodeString(match[4]); err == nil {
			d.ConfigFiles[path.Clean(match[5])] = ConfigFile{
				Mode: fs.FileMode(mode).Perm(), User: known(match[2]), Group: known(match[3]), Content: content,
			}
		}
	}
	return d
}
