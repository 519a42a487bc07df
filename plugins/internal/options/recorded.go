package options

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/report"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
)

// FileRecord returns what a command records in the kubeconfig. The record is empty if a later one couldn't read the
// cluster file again, for example from a pipe.
func (o *Options) FileRecord() kube.ClusterFile {
	path, err := filepath.Abs(o.File)
	if err != nil || ifExists(path) == "" || slices.Contains([]string{"/dev", "/dev/fd"}, filepath.Dir(path)) {
		return kube.ClusterFile{}
	}
	return kube.ClusterFile{Path: path, LoadBalancers: o.targets(o.LoadBalancers)}
}

// SelectFile sets o.File to the cluster file that the kubeconfig's context records, unless the user has passed -f. With
// -f, SelectFile sets UserAPI if a flag selects the kubeconfig. Call SelectFile before Complete.
func (o *Options) SelectFile() (err error) {
	switch {
	case o.KubeFlags == nil:
	case o.File == "":
		if err := o.useRecordedFile(); err != nil {
			return &cli.UsageError{Err: fmt.Errorf("no cluster file specified, and %w: use -f FILE", err)}
		}
	case o.KubeFlags.NamesKubeconfig():
		o.userAPI, err = o.KubeFlags.API()
	}
	return err
}

func (o *Options) useRecordedFile() error {
	name, context, err := o.KubeFlags.SelectedContext()
	if err != nil {
		return fmt.Errorf("the kubeconfig is unreadable (%w)", err)
	}
	record := kube.RecordedFile(context)
	if record.Path == "" {
		return errors.New("the kubeconfig's context doesn't name one")
	}
	file, err := os.Open(record.Path)
	if err != nil {
		return fmt.Errorf("the one in the kubeconfig's context %s is unreadable (%w)", name, err)
	}
	_ = file.Close() // nothing was written
	if o.recordedFor, err = o.KubeFlags.cluster(); err != nil {
		return fmt.Errorf("the kubeconfig doesn't show whether %s is for its cluster (%w)", record.Path, err)
	}
	o.File = record.Path
	if len(o.LoadBalancers) == 0 {
		o.LoadBalancers = record.LoadBalancers
	}
	reporter := report.New(o.ErrOut, report.Options{Mode: o.Progress})
	reporter.Info(fmt.Sprintf("using the cluster file %s from the kubeconfig's context %s", o.File, name))
	return reporter.Close()
}

// CheckRecordedFile returns a cli.RefusedError if the cluster file comes from the kubeconfig, but the inspected
// controllers aren't those of the kubeconfig's cluster. The check doesn't need the API.
func (o *Options) CheckRecordedFile(id health.Identity) error {
	wanted := o.recordedFor
	if wanted == nil || !id.Exists() {
		return nil
	}
	const remedy = "choose another context, or use -f FILE"
	switch id.Kubeconfig(wanted.ca, wanted.host) {
	case health.Ours:
		return nil
	case health.Foreign:
		return cli.Refuse("the controllers in %s and the kubeconfig belong to different clusters: %s", o.File, remedy)
	default:
		return cli.Refuse("the kubeconfig's server %s isn't an address of the cluster in %s, so one of them may be a "+
			"restored copy: %s", wanted.host, o.File, remedy)
	}
}
