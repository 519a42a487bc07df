package options

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/report"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
)

// AddFileFlags adds the flags that say what the cluster file consists of.
func (o *Options) AddFileFlags(flags *pflag.FlagSet) {
	flags.StringArrayVarP(&o.Files, "filename", "f", nil, "cluster file, folder, or - for standard input; can be repeated")
	flags.StringArrayVar(&o.LoadBalancers, "lb", nil,
		"HAProxy host that isn't in the cluster file, as [USER@]HOST[:PORT]; can be repeated")
}

// ReadTexts reads the files that the cluster file consists of. It only reads standard input once.
func (o *Options) ReadTexts() (_ []config.Text, err error) {
	if len(o.Files) == 0 {
		return nil, &cli.UsageError{Err: errors.New("no cluster file specified, and this folder has no cluster.yaml or " +
			"k0sctl.yaml: use -f FILE")}
	}
	if slices.Contains(o.Files, config.Stdin) && o.stdin == nil {
		if report.IsTerminal(o.In) { // so prompts never compete with the file
			return nil, &cli.UsageError{Err: errors.New("-f - reads standard input, but that's a terminal: pipe the " +
				"cluster file into the command, or use -f FILE")}
		}
		if o.stdin, err = io.ReadAll(o.In); err != nil {
			return nil, fmt.Errorf("reading the cluster file from standard input: %w", err)
		}
	}
	return config.Read(o.Files, o.stdin)
}

// Complete reads the cluster file.
func (o *Options) Complete() (err error) {
	o.versions = fileVersions(o.Files)
	if o.texts, err = o.ReadTexts(); err != nil {
		return err
	}
	if o.ControllersOnly {
		return o.useControllers(config.LoadHosts(o.texts))
	}
	return o.use(config.Load(o.texts, o.targets(o.LoadBalancers)...))
}

// CheckFileUnchanged returns an error if the cluster file was written after Complete. The goal comes from
// the file, so a plan for the previous content could add a host again that another command has just removed.
func (o *Options) CheckFileUnchanged() error {
	if o.texts == nil || slices.Equal(fileVersions(o.Files), o.versions) {
		return nil
	}
	err := fmt.Errorf("%s has changed since this command read it: run the same command again", strings.Join(o.Files, " or "))
	return &cli.UncheckedError{Err: err}
}

// fileVersions returns a text for each file that changes when the file is written. It leaves out pipes, which can't be
// read again.
func fileVersions(paths []string) []string {
	var versions []string
	files, _ := config.Expand(paths) // reading them reports the error
	for _, file := range files {
		if info, err := os.Stat(file); file != config.Stdin && err == nil && info.Mode().IsRegular() {
			versions = append(versions, fmt.Sprintln(file, info.Size(), info.ModTime().UnixNano()))
		}
	}
	return versions
}

// fileName returns the name of the file with the Cluster document. It's empty if the kubeconfig selects the cluster.
func (o *Options) fileName() string {
	switch {
	case len(o.Files) == 0:
		return ""
	case o.texts == nil || o.Cluster == nil:
		return o.Files[0]
	}
	return o.Cluster.Name
}
