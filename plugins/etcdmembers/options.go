package etcdmembers

import (
	"context"
	"errors"
	"fmt"
	"time"

	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/options"
)

// Options are the flags of the command.
type Options struct {
	options.Options
	SSH      bool
	Output   string
	Watch    bool
	Interval time.Duration

	connect func(context.Context) (*connection, error) // set by Complete
}

func newOptions(streams genericiooptions.IOStreams) *Options {
	o := &Options{Options: options.NewOptions(streams), SSH: true, Output: "table", Interval: 2 * time.Second}
	o.ControllersOnly = true
	return o
}

func outputs() []string { return []string{"table", "wide", "json", "yaml", "name"} }

// Validate checks the values of the flags.
func (o *Options) Validate() error {
	errs := []error{o.Options.Validate(), cli.CheckOutput(o.Output, outputs())}
	if o.Interval <= 0 {
		errs = append(errs, fmt.Errorf("--interval=%s: want a positive duration", o.Interval))
	}
	if !o.SSH && len(o.Files) > 0 {
		errs = append(errs, errors.New("-f and --ssh=false can't be combined, because the cluster file is only used "+
			"for SSH: omit one"))
	}
	return errors.Join(errs...)
}

// Complete reads the cluster file, if there is one.
func (o *Options) Complete() error {
	o.ConnectTimeout = o.RequestTimeout
	if len(o.Files) > 0 {
		if err := o.Options.Complete(); err != nil {
			return err
		}
	}
	o.connect = o.connector()
	return nil
}
