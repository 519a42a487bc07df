package haeject

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/operation"
)

// awaitQuiet waits until clients have finished connecting to the controller, if k0s will be stopped there.
func awaitQuiet(title string, lb *loadbalancer.LoadBalancer, l *removal) step.Step {
	return loadbalancer.AwaitQuiet(title, lb, l.target()).SkipIf(func() string {
		if l.host == nil || !l.host.Active() {
			return "k0s isn't running there, or can't be stopped"
		}
		return ""
	})
}

// disconnect closes the remaining connections to the controller.
func disconnect(title string, lb *loadbalancer.LoadBalancer, l *removal) step.Step {
	wait := lb.Config.DrainTimeout
	if l.host == nil {
		wait = 0 // an unreachable host doesn't close its connections
	}
	return loadbalancer.Disconnect(title, lb, l.target(), wait)
}

// keepData keeps the data of a controller that the cluster no longer knows. If that's because of a recovery or restore,
// it can have changes that the cluster lacks.
func keepData(title string, s *machine.Settings, l *removal) step.Step {
	to := k0s.KeptDataPath(time.Now())
	return step.Step{
		ID:     "keep-data",
		Title:  title,
		Detail: func(context.Context) ([]string, error) { return []string{l.name() + ": move it to " + to}, nil },
		Run: func(ctx context.Context) error {
			if err := l.host.K0s.MoveEtcdData(ctx, to); err != nil {
				return l.host.At(err)
			}
			s.Report.Host(l.name()).Done("moved it to " + to)
			return nil
		},
	}.SkipIf(func() string {
		if l.host == nil || !l.host.EtcdData || l.KeepData || l.member.ID != 0 || l.etcdMember != "" {
			return "not needed"
		}
		return ""
	})
}

// reset deletes k0s's data and configuration from the host.
func reset(title string, s *machine.Settings, l removalOptions, hosts []*machine.Machine) step.Step {
	return machine.Reset(title, s, hosts).SkipIf(func() string {
		switch {
		case len(hosts) == 0:
			return "the host is unreachable"
		case l.KeepData:
			return "disabled by --keep-data"
		}
		return ""
	})
}

// removeBackups removes the host's backup schedule, and its backups, because they contain the cluster's keys.
func removeBackups(title string, l *removal) step.Step {
	return step.Step{
		ID:    "remove-backups",
		Title: title,
		Skip: func(ctx context.Context) (string, error) {
			if l.host == nil {
				return "the host is unreachable", nil
			}
			s, err := l.host.K0s.BackupSchedule(ctx)
			if err != nil || s != nil || len(l.backups) > 0 && !l.KeepData {
				return "", l.host.At(err)
			}
			return "it has none", nil
		},
		Detail: func(context.Context) ([]string, error) {
			lines := []string{l.host.Conn.Name() + ": remove the backup timer"}
			if !l.KeepData {
				lines = append(lines, fmt.Sprintf("%s: delete %s in %s", l.host.Conn.Name(),
					cli.Count(len(l.backups), "backup"), k0s.BackupDir))
			}
			return lines, nil
		},
		Run: func(ctx context.Context) error {
			err := l.host.K0s.UnscheduleBackups(ctx)
			if err == nil && !l.KeepData {
				err = l.host.K0s.DeleteBackups(ctx)
			}
			return l.host.At(err)
		},
	}
}

// removeFromLoadBalancer removes the controller's servers from the load balancer.
func removeFromLoadBalancer(title string, lb *loadbalancer.LoadBalancer, cp *controlplane.ControlPlane,
	l *removal) step.Step {
	s := lb.Remove(title, l.target(), cp.ReservedServers)
	if len(lb.Hosts) == 0 {
		return s
	}
	skip, detail := s.Skip, s.Detail
	s.Skip = func(ctx context.Context) (string, error) {
		if l.joinsBeforeRemoval() > 0 {
			return "", nil // a dry run: its servers stay until the replacement has joined
		}
		return skip(ctx)
	}
	s.Detail = func(ctx context.Context) ([]string, error) {
		if l.joinsBeforeRemoval() == 0 {
			return detail(ctx)
		}
		var lines []string
		for _, h := range lb.Hosts {
			lines = append(lines, h.Conn.Name()+": remove "+l.name())
		}
		return lines, nil
	}
	return s
}

// removeEntry removes the host's entry from the cluster file.
func removeEntry(title string, o *operation.Options, l removalOptions, entry *config.HostEntry) step.Step {
	return step.Step{
		ID:    "remove-from-file",
		Title: title,
		Skip: func(context.Context) (string, error) {
			switch {
			case entry == nil:
				return "the host isn't in the cluster file", nil
			case !l.EditFile:
				return "disabled by --edit-file=false: remove the entry for " + entry.Conn.String() + " yourself", nil
			}
			_, after, err := l.editedFile(o.Cluster.Name, entry)
			if err != nil || after != nil {
				return "", err
			}
			return "already removed", nil
		},
		Detail: func(context.Context) ([]string, error) {
			before, after, err := l.editedFile(o.Cluster.Name, entry)
			if err != nil {
				return nil, err
			}
			return append([]string{fmt.Sprintf("%s: remove the entry for %s", o.Cluster.Name, entry.Conn)},
				cli.Diff(o.Cluster.Name, before, after)...), nil
		},
		Run: func(context.Context) error {
			_, err := config.RemoveHost(o.Cluster.Name, entry.Conn)
			return err
		},
	}
}

// editedFile returns the cluster file before and after the removal of the host's entry. after is nil if the file has no
// such entry. A replacement's entry is added first, because the file needs at least one controller.
func (l removalOptions) editedFile(name string, entry *config.HostEntry) (before, after []byte, err error) {
	if l.ReplacedBy != nil {
		before, err = l.ReplacedBy.Entries.Text()
	} else if before, err = os.ReadFile(name); err != nil {
		err = fmt.Errorf("reading cluster file: %w", err)
	}
	if err != nil {
		return nil, nil, err
	}
	after, err = config.TextWithoutHost(name, before, entry.Conn)
	return before, after, err
}
