package hareset

import (
	"errors"
	"fmt"
	"path"

	"github.com/spf13/cobra"
	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
)

const scriptLong = `Print a shell script that stops k0s on one host, and deletes its data there.

Run the script as root on a host that's no longer in a cluster. To remove a host from its cluster,
use kubectl ha eject instead. The script doesn't ask for confirmation.

Plain k0s reset can delete the files of mounted volumes. The script unmounts them first, and deletes
nothing if that fails.`

const scriptExample = `  # Reset a host
  kubectl ha reset script | ssh root@10.10.3.2 sh

  # Clean a host that was unreachable when you removed it
  kubectl ha reset script --all | ssh ops@10.10.3.2 sudo sh`

func newScript(streams genericiooptions.IOStreams) *cobra.Command {
	var host k0s.Instance
	var all bool
	command := &cobra.Command{
		Use:     "script",
		Short:   "Print a script that resets one host",
		Long:    scriptLong,
		Example: scriptExample,
		Args:    cli.NoArguments,
		RunE: func(*cobra.Command, []string) error {
			if !path.IsAbs(host.DataDir) || host.KubeletRootDir != "" && !path.IsAbs(host.KubeletRootDir) {
				return &cli.UsageError{Err: errors.New("--data-dir and --kubelet-root-dir must be absolute paths")}
			}
			_, err := fmt.Fprintln(streams.Out, host.ResetScript(all))
			return err
		},
	}
	flags := command.Flags()
	flags.BoolVar(&all, "all", false, "also delete k0s's configuration, /etc/cni, /opt/cni and the host's backups")
	flags.StringVar(&host.DataDir, "data-dir", k0s.DefaultDataDir, "k0s's data directory")
	flags.StringVar(&host.KubeletRootDir, "kubelet-root-dir", "", "the kubelet's directory, if it isn't in --data-dir")
	return command
}
