package options

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/report"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
)

// FileRecord returns what a command records in the kubeconfig. The record is empty if a later one couldn't read the
// cluster file again, for example from a pipe.
func (o *Options) FileRecord() kube.ClusterFile {
	record := kube.ClusterFile{LoadBalancers: o.targets(o.LoadBalancers)}
	for _, file := range o.Files {
		path, err := filepath.Abs(file)
		info, missing := os.Stat(path)
		if file == config.Stdin || err != nil || missing != nil || !info.IsDir() && !info.Mode().IsRegular() ||
			slices.Contains([]string{"/dev", "/dev/fd"}, filepath.Dir(path)) {
			return kube.ClusterFile{}
		}
		record.Paths = append(record.Paths, path)
	}
	return record
}

// SelectFile sets o.Files, unless the user has passed -f. With -f, SelectFile sets UserAPI if a flag selects the
// kubeconfig. Call SelectFile before Complete.
func (o *Options) SelectFile() (err error) {
	switch {
	case len(o.Files) == 0 && o.KubeFlags == nil && o.Kubeconfig != "":
		return &cli.UsageError{Err: errors.New("--kubeconfig doesn't select the cluster for this command: use -f FILE")}
	case len(o.Files) == 0 && o.KubeFlags == nil:
		return o.useDefaultFile()
	case len(o.Files) == 0:
		if err := o.useFileOfContext(); err != nil {
			return &cli.UsageError{Err: fmt.Errorf("no cluster file specified, and %w: use -f FILE", err)}
		}
		if len(o.Files) == 0 {
			return o.useDefaultFile()
		}
	case o.KubeFlags != nil && o.KubeFlags.NamesKubeconfig():
		o.userAPI, err = o.KubeFlags.API()
	}
	return err
}

// SelectOptionalFile is for commands that only need a kubeconfig. They only use the cluster file in the current
// directory if the kubeconfig selects no cluster.
func (o *Options) SelectOptionalFile() error {
	local := config.DefaultFile()
	if len(o.Files) > 0 || local == "" || o.KubeFlags.NamesKubeconfig() {
		return nil
	}
	if name, _, unreadable := o.KubeFlags.SelectedContext(); unreadable != nil || name != "" {
		o.inform(fmt.Sprintf("using the kubeconfig's context %s: to use %s instead, add -f %[2]s", name, local))
		return nil //nolint:nilerr // Discover reports it
	}
	return o.useDefaultFile()
}

// useDefaultFile selects the cluster file in the current directory, if there is one. A cluster file can run programs,
// and the user hasn't named this one, so it has to be theirs.
func (o *Options) useDefaultFile() error {
	switch name := config.DefaultFile(); {
	case name == "":
	case !config.IsOwn(name):
		return cli.Refuse("another user owns or can change ./%s, and a cluster file can run programs: if you trust it, "+
			"use -f %[1]s", name)
	default:
		o.UseFile(name)
	}
	return nil
}

// UseFile selects a file in the current directory, and tells the user.
func (o *Options) UseFile(name string) {
	o.Files = []string{name}
	o.inform("using the cluster file ./" + name)
}

func (o *Options) inform(text string) {
	reporter := report.New(o.ErrOut, report.Options{Mode: o.Progress})
	reporter.Info(text)
	_ = reporter.Close() // the command's next output reports the error
}

// useFileOfContext selects the cluster file that the kubeconfig's context records. If there's none, the one in the
// current directory may be used. Either has to be for the context's cluster: see CheckRecordedFile.
func (o *Options) useFileOfContext() error {
	name, context, err := o.KubeFlags.SelectedContext()
	if err != nil {
		return fmt.Errorf("the kubeconfig is unreadable (%w)", err)
	}
	record, local, named := kube.RecordedFile(context), config.DefaultFile(), o.KubeFlags.NamesKubeconfig()
	switch {
	case len(record.Paths) == 0 && local == "":
		return errors.New("the kubeconfig's context doesn't name one")
	case name == "" && !named:
		return nil
	}
	if o.recordedFor, err = o.KubeFlags.cluster(); err != nil {
		return fmt.Errorf("the kubeconfig doesn't show whether %s is for its cluster (%w)",
			cmp.Or(health.List(record.Paths), local), err)
	}
	if len(record.Paths) == 0 {
		return nil
	}
	texts, err := config.Read(record.Paths, nil)
	if err != nil {
		return fmt.Errorf("the one in the kubeconfig's context %s is unreadable (%w)", name, err)
	}
	// In this folder, ha apply would use the other file, which may be for another cluster.
	if local != "" && !named && !slices.ContainsFunc(texts, func(t config.Text) bool { return sameFile(t.Name, local) }) {
		return fmt.Errorf("it could be ./%s, or %s from the kubeconfig's context %s", local, health.List(record.Paths), name)
	}
	o.Files = record.Paths
	if len(o.LoadBalancers) == 0 {
		o.LoadBalancers = record.LoadBalancers
	}
	o.inform(fmt.Sprintf("using the cluster file %s from the kubeconfig's context %s", health.List(o.Files), name))
	return nil
}

func sameFile(a, b string) bool {
	first, errA := os.Stat(a)
	second, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(first, second)
}

// CheckRecordedFile returns a cli.RefusedError if the user hasn't named the cluster file, and the inspected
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
		return cli.Refuse("the controllers in %s and the kubeconfig belong to different clusters: %s", o.fileName(), remedy)
	default:
		return cli.Refuse("the kubeconfig's server %s isn't an address of the cluster in %s, so one of them may be a "+
			"restored copy: %s", wanted.host, o.fileName(), remedy)
	}
}
