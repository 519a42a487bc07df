package options

import (
	"cmp"
	"regexp"
	"slices"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/report"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
)

// Reporter returns a reporter for progress. From now on, all output hides the values of the cluster file's variables,
// and suggested commands select the same cluster. It shows the file's warnings that the user hasn't seen yet.
func (o *Options) Reporter(mode report.Mode) *report.Reporter {
	report.CompleteCommands(o.Out, o.Selection().Complete)
	report.CompleteCommands(o.ErrOut, o.Selection().Complete)
	reporter := report.New(o.ErrOut, report.Options{Mode: mode})
	if o.Cluster == nil {
		return reporter
	}
	report.HideSecrets(o.Out, o.Cluster.HideSecrets)
	report.HideSecrets(o.ErrOut, o.Cluster.HideSecrets)
	for _, warning := range o.Cluster.Warnings {
		if !slices.Contains(o.warned, warning) {
			reporter.Warn(warning)
		}
	}
	o.warned = o.Cluster.Warnings
	return reporter
}

// Connector returns a connector with the SSH settings from the flags. It prompts the user if necessary.
func (o *Options) Connector(reporter *report.Reporter) *host.Connector {
	connector := &host.Connector{Timeout: cmp.Or(o.ConnectTimeout, 2*o.RequestTimeout), SSHConfig: o.SSHConfig}
	if o.Verbose {
		connector.Trace = func(host, command string) { reporter.Info(host + ": " + traced(command)) }
	}
	o.Confirmer().Attend(connector, reporter.Prompt)
	return connector
}

// installFlags matches the flags of `k0s install`. They can come from variables or from another host.
var installFlags = regexp.MustCompile(`( install (?:controller|worker)) .*`)

// traced returns a command for --verbose.
func traced(command string) string {
	return config.WithoutSecretWords(installFlags.ReplaceAllString(command, "$1 ..."))
}

// Confirmer returns a confirmer for questions to the user.
func (o *Options) Confirmer() *cli.Confirmer {
	return &cli.Confirmer{In: o.In, Out: o.ErrOut, Terminal: report.IsTerminal(o.In), Yes: o.Yes}
}

// CheckConfirmed returns a cli.RefusedError if a flag confirms another cluster than the one in the file.
func (o *Options) CheckConfirmed(flag, confirmed string) error {
	if name := o.Cluster.Cluster.Name; confirmed != "" && confirmed != name {
		return cli.Refuse("%s=%s: %s is for the cluster %s: correct one of them", flag, confirmed, o.fileName(), name)
	}
	return nil
}

// Finish ends the progress output, and adds the time since the command began to a result.
func (o *Options) Finish(reporter *report.Reporter, result step.Result) (step.Result, error) {
	result.Elapsed = time.Since(o.began)
	return result, reporter.Close()
}
