package hastatus

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/spf13/pflag"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/report"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/options"
)

// Options are the command's flags.
type Options struct {
	options.Options

	Output   string        // one of outputs
	Watch    bool          // refresh until interrupted
	Interval time.Duration // between refreshes
	Wait     time.Duration // how long to wait until everything is healthy; 0 checks once
}

func newOptions(streams genericiooptions.IOStreams) *Options {
	o := &Options{Options: options.NewOptions(streams), Output: "table", Interval: 5 * time.Second}
	o.Parallel = 30
	return o
}

func outputs() []string { return []string{"table", "json", "yaml", "snapshot"} }

func (o *Options) addFlags(flags *pflag.FlagSet) {
	o.AddClusterFlags(flags)
	o.AddKubeFlags(flags)
	o.AddDataDir(flags)
	cli.AddWatch(flags, &o.Watch, &o.Interval)
	flags.DurationVar(&o.Wait, "wait", 0, "wait until everything is healthy, but no longer than this, such as 10m")
}

// Validate checks the flags.
func (o *Options) Validate() error {
	errs := []error{o.Options.Validate(), cli.CheckOutput(o.Output, outputs())}
	if o.Interval <= 0 {
		errs = append(errs, fmt.Errorf("--interval=%s: want a positive duration", o.Interval))
	}
	if o.Wait < 0 {
		errs = append(errs, fmt.Errorf("--wait=%s: want a positive duration", o.Wait))
	}
	if o.Watch && o.Wait > 0 {
		errs = append(errs, errors.New("--watch and --wait can't be combined"))
	}
	return errors.Join(errs...)
}

// Run shows the health of the control plane, once or repeatedly.
func (o *Options) Run(ctx context.Context) error {
	screen, paint := report.NewScreen(o.Out), report.NewPainter(o.Out)
	ticker := time.NewTicker(o.Interval)
	defer ticker.Stop()
	began := time.Now()
	for {
		snapshot, err := o.observe(ctx)
		var unhealthy error
		if err == nil {
			unhealthy = verdict(health.Diagnose(snapshot).Findings)
		}
		switch {
		case ctx.Err() != nil && o.Watch:
			return nil // an interrupt is the normal way to end it
		case ctx.Err() != nil:
			return ctx.Err()
		case !o.Watch && (err != nil || unhealthy == nil || time.Since(began) >= o.Wait):
			if err == nil {
				screen.Clear()
				err = errors.Join(o.print(o.Out, snapshot, paint), unhealthy)
			}
			return err
		}
		var text strings.Builder
		if err != nil {
			fmt.Fprintf(&text, "%s %v\n", paint.Bad("error:"), err)
		} else if err := o.print(&text, snapshot, paint); err != nil {
			return err
		}
		if o.Watch || screen.Replaces() {
			screen.Show(text.String())
		}
		select {
		case <-ctx.Done():
		case <-ticker.C:
		}
	}
}
