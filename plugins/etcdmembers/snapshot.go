package etcdmembers

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/spf13/cobra"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
)

func newSnapshot(o *Options) *cobra.Command {
	return o.addChangeFlags(&cobra.Command{
		Use:   "snapshot FILE",
		Short: "Save a snapshot of etcd's database",
		Long:  "Save a snapshot of etcd's database, including all Secrets, to a file on this machine.",
		Example: `  # Save a snapshot, which you can restore with "etcdutl snapshot restore"
  kubectl ha etcd-members snapshot etcd.db -f cluster.yaml`,
		Args: arguments(1, 1, "specify one file to write"),
		RunE: o.read(func(command *cobra.Command, args []string) error {
			return o.snapshot(command.Context(), args[0])
		}),
	})
}

func (o *Options) snapshot(ctx context.Context, path string) error {
	overwrites := ""
	if _, err := os.Stat(path); err == nil && o.DryRun == "client" {
		overwrites = ", which overwrites the file"
	} else if err == nil {
		if err := o.Confirmer().Confirm(ctx, "Overwrite "+path+"?", "rerun with --yes, or choose another file"); err != nil {
			return err
		}
	} else if !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("writing the snapshot: %w", err)
	}
	conn, c, err := o.connectToMembers(ctx)
	if err != nil {
		return err
	}
	defer conn.close()
	source, err := etcd.SnapshotSource(c.Etcd)
	if err != nil {
		return fmt.Errorf("taking a snapshot of etcd: %w", err)
	}
	if o.DryRun == "client" {
		o.printPlan(fmt.Sprintf("save a snapshot of %s (%s) to %s%s", source, sizeText(c.Etcd.Views[source.ID].Status.DBSize),
			path, overwrites))
		return nil
	}
	saved, err := etcd.SaveSnapshot(ctx, c.through(source), path)
	if err != nil {
		return fmt.Errorf("%s: %w", source, err)
	}
	fmt.Fprintf(o.Out, "Saved a snapshot of %s to %s: %s, etcd %s, SHA-256 %x (verified)\n", source, path,
		sizeText(saved.Size), c.Etcd.Views[source.ID].Status.Version, saved.SHA256)
	return nil
}
