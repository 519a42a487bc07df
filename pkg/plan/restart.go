package plan

import (
	"slices"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
)

// Restart is the goal of ha restart: k0s has restarted on all controllers since the command began, which renews their
// certificates. The user's kubeconfigs are renewed, too. The hosts keep their settings.
type Restart struct {
	Began time.Time
}

func (g Restart) next(s *health.Snapshot) Stage {
	if stage, needed := firstRepair(s, renewCertificates, g.restartDown); needed {
		return stage
	}
	stage, voters := interruptingStage(s, obstacles(s, "restart"))
	due := inUpdateOrder(s, filter(voters, func(c controller) bool { return !hasRestarted(c, g.Began) }))
	if len(stage.Problems) == 0 && len(due) > 0 { // the user confirms what happens to Helm releases
		stage.refuse(health.LeaderChange(s).Without(health.ChartsDiffer).Errors()...)
	}
	stage.add(RestartControllers{Restarting: restartOf(s, due), Losses: lossesAtRestart(s, due)})
	stage.addIf(len(s.Admins) > 0, RenewKubeconfigs{s.Admins})
	stage.add(VerifyCluster{})
	return stage
}

// restartDown restarts the controllers whose etcd or API server has failed. A rollout couldn't, because it only restarts
// a controller while all others work.
func (g Restart) restartDown(s *health.Snapshot, stage *Stage) {
	if slices.ContainsFunc(s.Controllers, isUnfinished) {
		return
	}
	down := withFinding(s, health.APIServerDown, health.EtcdDown)
	due := byUrgency(s, filter(reachable(s), func(c controller) bool { return down(c) && !hasRestarted(c, g.Began) }))
	stage.Scope.Members = s.Etcd.Members
	stage.add(RestartDown{restartOf(s, due), lossesAtRestart(s, due)}, AwaitRepaired{On: on(due)})
}

// lossesAtRestart returns the Helm releases that k0s uninstalls or downgrades because of the controllers' k0s.yaml.
func lossesAtRestart(s *health.Snapshot, controllers []controller) Losses {
	var losses Losses
	for _, c := range filter(controllers, func(c controller) bool { return c.Workloads.Static }) {
		losses = losses.with(k0s.Losses(installedReleases(s), c.Workloads.Charts))
	}
	return losses
}
