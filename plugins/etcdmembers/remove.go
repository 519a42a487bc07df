package etcdmembers

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
)

func newRemove(o *Options) *cobra.Command {
	return o.addChangeFlags(&cobra.Command{
		Use:   "remove NAME|ID",
		Short: "Remove a leftover member from etcd",
		Long: "Remove a member that has no controller, for example after a failed join. To remove a controller, " +
			"alive or dead, use kubectl ha eject.",
		Example: `  # Remove cp4, whose join failed
  kubectl ha etcd-members remove cp4 -f cluster.yaml

  # Remove a member that never started, and therefore has no name
  kubectl ha etcd-members remove 8e9e05c52164694d -f cluster.yaml`,
		Args: arguments(1, 1, "specify the member's name or ID"),
		RunE: o.change(func(command *cobra.Command, args []string) error {
			return o.remove(command.Context(), args[0])
		}),
	})
}

func (o *Options) remove(ctx context.Context, argument string) error {
	conn, c, err := o.connectToMembers(ctx)
	if err != nil {
		return err
	}
	defer conn.close()
	m, err := find(c.Etcd.Members, argument)
	needless := fmt.Sprintf("etcd has no member %s. Nothing changed.\n", argument)
	if errors.Is(err, errNoMember) && wasMember(c.Objects.EtcdMembers, argument) {
		fmt.Fprint(o.Out, needless)
		return nil
	}
	if err != nil {
		return err
	}
	done := fmt.Sprintf("Removed %s from etcd.\n", m)
	if name := objectOf(c.Objects.EtcdMembers, m); name != "" {
		done += fmt.Sprintf("If its host no longer exists, also run: kubectl delete etcdmember %s\n", name)
	}
	return o.perform(ctx, conn, c, change{
		goal:     plan.NoMember{Member: m.ID},
		name:     "remove " + m.String(),
		question: removeQuestion(c.Etcd, m),
		done:     done,
		needless: needless,
	})
}

// memberID matches an ID as etcd prints it. It's a random number of 64 bits, so it's hardly ever shorter.
var memberID = regexp.MustCompile(`^(0x)?[0-9a-f]{12,16}$`)

// wasMember distinguishes a member that an earlier run may have removed from a misspelled name.
func wasMember(objects []kube.EtcdMember, argument string) bool {
	argument = strings.TrimPrefix(argument, namePrefix)
	return memberID.MatchString(argument) ||
		slices.ContainsFunc(objects, func(o kube.EtcdMember) bool { return strings.EqualFold(o.Name, argument) })
}

func removeQuestion(s etcd.State, m etcd.Member) string {
	left := etcd.Voters(s.Members)
	if !m.Learner {
		left--
	}
	return fmt.Sprintf("With %s left, etcd %s. Remove %s?", cli.Count(left, "voter"),
		health.Tolerates(etcd.Tolerates(left), false), m)
}

// removalTimeout is how long the remaining members may take to agree on the removal.
const removalTimeout = 10 * time.Second

// removeMember removes a member through another one, and waits until etcd no longer lists it.
func removeMember(ctx context.Context, c controlplane.Etcd, m etcd.Member) error {
	if err := c.Remove(ctx, m); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, removalTimeout, fmt.Errorf("timed out after %s", removalTimeout))
	defer cancel()
	err := kube.Wait(ctx, 100*time.Millisecond, func(ctx context.Context) error {
		members, err := c.Members(ctx)
		if err == nil && m.In(members) {
			err = fmt.Errorf("etcd still lists %s", m)
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("waiting for the removal of %s: %w", m, err)
	}
	return nil
}

// objectOf returns the name of the member's EtcdMember object, or an empty string if there's none.
func objectOf(objects []kube.EtcdMember, m etcd.Member) string {
	for _, object := range objects {
		if object.MemberID == fmt.Sprintf("%x", m.ID) {
			return object.Name
		}
	}
	return ""
}
