package cli

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kubectl-ha/kubectl-ha/test/lab/k0s/internal/backup"
	"github.com/kubectl-ha/kubectl-ha/test/lab/k0s/internal/status"
	"github.com/kubectl-ha/kubectl-ha/test/lab/k0s/internal/vars"
)

// backupPrefix and backupSuffix surround the time in the name of a backup.
const backupPrefix, backupSuffix = "k0s_backup_", ".tar.gz"

func newBackup(log *slog.Logger) *cobra.Command {
	var savePath string
	cmd := &cobra.Command{
		Use:   "backup",
		Short: "Back-Up k0s configuration. Must be run as root (or with sudo)",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if !isRoot() {
				return errNotRoot
			}
			v, err := runningVars(cmd)
			if err != nil {
				return err
			}
			if info, err := os.Stat(savePath); savePath != "-" && (err != nil || !info.IsDir()) {
				return fmt.Errorf("the save-path directory (%s) does not exist", savePath)
			}
			info, err := status.Read(v.StatusSocketPath)
			if err != nil {
				return fmt.Errorf("unable to detect cluster status %w", err)
			}
			if !strings.Contains(info.Role, "controller") {
				return fmt.Errorf("backup command must be run on the controller node, have `%s`", info.Role)
			}
			if savePath == "-" {
				return backup.Create(cmd.Context(), v, cmd.OutOrStdout(), log)
			}
			path := filepath.Join(savePath, backupPrefix+time.Now().Format("2006-01-02T15_04_05_000Z")+backupSuffix)
			file, err := os.Create(path)
			if err != nil {
				return err
			}
			if err := errors.Join(backup.Create(cmd.Context(), v, file, log), file.Close()); err != nil {
				return err
			}
			log.Info("archive created successfully", "path", path)
			return nil
		},
	}
	debugFlags(cmd.Flags())
	pathFlags(cmd.Flags())
	cmd.Flags().StringVar(&savePath, "save-path", "", "destination directory path for backup assets, use '-' for stdout")
	return cmd
}

func newRestore(log *slog.Logger) *cobra.Command {
	var configOut string
	cmd := &cobra.Command{
		Use:   "restore filename",
		Short: "restore k0s state from given backup archive. Use '-' as filename to read from stdin. Must be run as root (or with sudo)",
		Args:  cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if !isRoot() {
				return errNotRoot
			}
			v, err := varsOf(cmd)
			if err != nil {
				return err
			}
			if held, err := vars.Held(v); err != nil || held {
				return errors.Join(err, errors.New("k0s seems to be running! k0s must be down during the restore operation"))
			}
			from := cmd.InOrStdin()
			if args[0] != "-" {
				file, err := os.Open(args[0])
				if err != nil {
					return fmt.Errorf("given file %s does not exist", args[0])
				}
				defer file.Close()
				from = file
			}
			if configOut == "" {
				configOut = restoredConfig(args[0])
			}
			log.Info("Starting restore")
			return backup.Restore(v, from, func(config []byte) error { return writeConfig(cmd.OutOrStdout(), configOut, config) })
		},
	}
	debugFlags(cmd.Flags())
	pathFlags(cmd.Flags())
	cmd.Flags().StringVar(&configOut, "config-out", "",
		"Specify desired name and full path for the restored k0s.yaml file (default: k0s_<archive timestamp>.yaml")
	return cmd
}

// restoredConfig returns where k0s writes the restored k0s.yaml: to standard output, or to a file in the current directory.
func restoredConfig(archive string) string {
	if archive == "-" {
		return "-"
	}
	name, _, _ := strings.Cut(filepath.Base(archive), ".")
	return "k0s_" + strings.TrimPrefix(name, backupPrefix) + ".yaml"
}

func writeConfig(out io.Writer, path string, config []byte) error {
	if path == "-" {
		_, err := out.Write(config)
		return err
	}
	return os.WriteFile(path, config, 0o600)
}
