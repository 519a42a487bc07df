package machine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
)

// ResetCommand returns a command that stops k0s on a host, and deletes its data. Users run it on their own machine.
// Suggest it instead of `k0s reset`, which can delete the files of volumes. The entry is nil for a host that isn't in
// the cluster file.
func ResetCommand(entry *config.HostEntry) string { return foldersOf(entry).ResetCommand() }

// CleanCommand is like ResetCommand, but does the same as Reset. It also removes the host's backups, which contain the
// CA's keys.
func CleanCommand(entry *config.HostEntry) string { return foldersOf(entry).ResetCommand("--all") }

func foldersOf(entry *config.HostEntry) k0s.Folders {
	if entry == nil {
		return k0s.Folders{}
	}
	folders := k0s.Folders{Kubelet: entry.KubeletRootDir}
	if entry.DataDirOrDefault() != k0s.DefaultDataDir {
		folders.Data = entry.DataDir
	}
	return folders
}

// kubeletPort is a port that every Node listens on, in any distribution of Kubernetes.
const kubeletPort = 10250

// CheckInstallation returns an error if the host has another Kubernetes than its entry describes. Then its cluster is
// unknown, so it must not be reset.
func (m *Machine) CheckInstallation() error {
	service := k0s.Status{Args: m.Facts.K0sArgs}
	dataDir := path.Clean(cmp.Or(service.DataDir(), k0s.DefaultDataDir))
	_, runsKubelet := m.Facts.ListeningTCP[kubeletPort]
	otherRole := func(name string) bool {
		state := m.Facts.Services[name]
		return name != m.ServiceName() && state != "" && state != "absent"
	}
	switch {
	case otherRole(k0s.ControllerService), otherRole(k0s.WorkerService), m.Facts.EtcdData && !m.Entry.IsController():
		return fmt.Errorf("k0s has another role there than %s, so it may belong to another cluster: correct the cluster "+
			"file", m.Entry.Role)
	case len(service.Args) > 0 && dataDir != m.Entry.DataDirOrDefault():
		return fmt.Errorf("k0s has its data in %s, so it may belong to another cluster: correct dataDir in the cluster "+
			"file", dataDir)
	case runsKubelet && !m.Installed():
		return errors.New("it runs a kubelet without k0s, so it belongs to another cluster: correct the cluster file")
	case !m.New && m.Facts.K0sPath == "":
		return errors.New("it has k0s's data, but no k0s binary to reset it with: install k0s, or set k0sInstallPath")
	}
	return nil
}

// Reset deletes k0s's data and configuration from the hosts, so that they can join a cluster again. It leaves the paths
// in keep.
func Reset(s *Settings, hosts []*Machine, keep ...string) step.Step {
	return step.Step{
		Skip: func(ctx context.Context) (string, error) {
			for _, m := range hosts {
				if m.Facts.K0sPath == "" {
					continue // without k0s, /etc/cni and /opt/cni may belong to other software
				}
				if data, leftovers, err := m.remains(ctx, keep); err != nil || data || len(leftovers) > 0 {
					return "", err
				}
			}
			return "k0s isn't on the host", nil
		},
		Detail: func(ctx context.Context) ([]string, error) {
			var lines []string
			for _, m := range hosts {
				data, leftovers, err := m.remains(ctx, keep)
				if err != nil {
					return nil, err
				}
				if data {
					folder, err := m.K0s.ResolvedDataDir(ctx)
					if err != nil {
						return nil, m.At(err)
					}
					lines = append(lines, fmt.Sprintf("%s: run k0s reset, which deletes %s", m.Conn.Name(), folder))
				}
				if len(leftovers) > 0 {
					lines = append(lines, fmt.Sprintf("%s: remove %s", m.Conn.Name(), strings.Join(leftovers, ", ")))
				}
			}
			return lines, nil
		},
		Run: func(ctx context.Context) error {
			return Each(ctx, hosts, s.Parallel, func(ctx context.Context, m *Machine) error { return m.reset(ctx, s, keep) })
		},
	}
}

// CNIDirs returns the folders of the pod network that a reset deletes. On a host without a kubelet, they belong to other
// software, such as Podman.
func (m *Machine) CNIDirs() []string {
	if !m.Entry.RunsKubelet() {
		return nil
	}
	return k0s.CNIDirs()
}

// remains reports whether the host has a k0s service or k0s data, and lists the files that `k0s reset` leaves behind.
func (m *Machine) remains(ctx context.Context, keep []string) (data bool, leftovers []string, err error) {
	if data, err = m.K0s.HasData(ctx); err != nil {
		return false, nil, m.At(err)
	}
	leftovers, err = m.K0s.Leftovers(ctx)
	if len(m.CNIDirs()) == 0 {
		keep = slices.Concat(keep, k0s.CNIDirs())
	}
	leftovers = slices.DeleteFunc(leftovers, func(file string) bool { return slices.Contains(keep, file) })
	return data || m.Installed(), leftovers, m.At(err)
}

// reset deletes the configuration last, because `k0s reset` reads it.
func (m *Machine) reset(ctx context.Context, s *Settings, keep []string) error {
	data, leftovers, err := m.remains(ctx, keep)
	if err != nil {
		return err
	}
	line := s.Report.Host(m.Name())
	if data {
		line.Update("resetting k0s")
		if err := m.K0s.Reset(ctx); err != nil {
			return fmt.Errorf("%w: correct that, and rerun the command", m.At(err))
		}
		// `k0s reset` starts containerd, which creates /etc/cni.
		if _, leftovers, err = m.remains(ctx, keep); err != nil {
			return err
		}
	}
	if err := m.K0s.KillContainers(ctx); err != nil {
		return err
	}
	line.Update("removing leftover files")
	if err := m.K0s.Wipe(ctx, leftovers...); err != nil {
		return err
	}
	done := "removed k0s's data and configuration"
	kept, _ := m.K0s.KeptData(ctx) // the reset is complete, even if the list isn't
	if _, err := m.Conn.ReadFile(ctx, k0s.ConfigBackupPath); err == nil {
		kept = append(kept, k0s.ConfigBackupPath)
	}
	if len(kept) > 0 {
		done += ", except " + strings.Join(kept, ", ")
	}
	line.Done(done)
	return nil
}
