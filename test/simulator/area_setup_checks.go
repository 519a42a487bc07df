package simulator

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
)

func (r *run) checkSetUp(c plan.Check) error {
	switch c {
	case plan.HostsCanFormCluster, plan.ReleaseIsAvailable, plan.SyncerIsAvailable, plan.KubeconfigIsOurs,
		plan.SettingsMatch:
		return nil // the world has nothing that could fail these
	case plan.InstallationsWork:
		return checkEach(r.controllers, r.checkInstallation)
	case plan.WorkersUseOurServers:
		return checkEach(r.state.Workers, r.checkServer)
	case plan.NodeNamesAreFree:
		return checkEach(r.controllers, r.checkNodeName)
	case plan.RoutesAreOpen:
		return checkEach(r.controllers, r.checkRoutes)
	case plan.BalancersCanBeSetUp:
		return errors.Join(checkEach(r.reachable(r.file.balancers), r.checkNotTaken), r.checkAddressIsFree(),
			r.checkUnlistedBalancers())
	case plan.BalancersWork:
		return errors.Join(checkEach(r.file.balancers, r.checkWorks),
			problemIf(r.file.kind.isExternal() && slices.ContainsFunc(r.controllers, isNew) && !r.clientsHaveAPI(),
				"the load balancer forwards to no controller"))
	case plan.NoDataWasMovedAside:
		return problemIf(r.seed.hasKept, "an interrupted restore has moved the data of %s aside", r.seed)
	}
	return errOtherArea
}

func checkEach[H any](hosts []H, check func(H) error) error {
	var problems []error
	for _, h := range hosts {
		problems = append(problems, check(h))
	}
	return errors.Join(problems...)
}

func isNew(h *host) bool { return h.ca == "" }

// checkInstallation is like preflight.Installations.
func (r *run) checkInstallation(h *host) error {
	return errors.Join(
		problemIf(h.ca == "" && h.data != nil, "%s has the data of a previous member", h),
		problemIf(r.file.kind.isK0s() && h.ca != "" && h.config.exists() && h.config.virtual != r.file.address,
			"%s doesn't have the virtual address", h))
}

// checkServer is like preflight.checkServers.
func (r *run) checkServer(w health.Worker) error {
	h, id := r.find(w.ID), r.state.Identity()
	if !slices.Contains(r.workers, h) || !r.existed() || !id.UsesOtherAddress(w) {
		return nil
	}
	api := r.route(h.network, h.server)
	return problemIf(api != nil && id.Server(api.ca, []netip.Addr{api.address}) == health.Elsewhere,
		"%s is a worker of another control plane with the same CA, %s", h, mayBeRemoved(h.server))
}

func mayBeRemoved(server netip.Addr) string {
	return "at " + server.String() + ": if that's a removed controller, reset it"
}

func (r *run) checkNodeName(h *host) error {
	node, found := r.state.NodeOf(health.Host{Node: h.name})
	return problemIf(found && !r.isVoter(h) && node.Addresses[0] != h.address, "the Node %s has another address", h)
}

func (r *run) checkRoutes(h *host) error {
	return problemIf(slices.ContainsFunc(r.controllers, func(other *host) bool {
		return !h.peers(other) && !(r.isVoter(h) && r.isVoter(other))
	}), "%s can't connect to the other controllers", h)
}

// checkNotTaken is like LoadBalancer.CheckNotTaken.
func (r *run) checkNotTaken(lb *host) error {
	if slices.ContainsFunc(lb.proxy.servers, func(s server) bool { return r.state.Identity().HasController(s.address) }) {
		return nil
	}
	return r.checkRunsNoOther(lb)
}

// checkRunsNoOther is like LoadBalancer.RunningOther.
func (r *run) checkRunsNoOther(lb *host) error {
	return checkEach(lb.proxy.servers, func(s server) error {
		if h := r.at(s.address); h != nil && !r.state.Identity().HasController(s.address) && h.ready && lb.reaches(h) {
			return fmt.Errorf("%s %s forwards to it", stillRuns(h), lb)
		}
		return nil
	})
}

func (r *run) checkAddressIsFree() error {
	return problemIf(r.file.kind.isK0s() && !r.existed() && len(r.holders(usersNetwork, r.file.address)) > 0,
		"another host has the virtual address")
}

// checkUnlistedBalancers is like preflight.UnlistedBalancers.
func (r *run) checkUnlistedBalancers() error {
	if !r.hasAPI() || r.seed.data.saved.address != r.file.address {
		return nil
	}
	return checkEach(r.seed.data.saved.balancers, func(lb *host) error {
		return problemIf(!slices.Contains(r.file.balancers, lb) && lb.acceptsSSH() && lb.proxy.virtual == r.file.address,
			"%s isn't in the file, but can still take the address", lb)
	})
}

func (r *run) checkWorks(lb *host) error {
	if !r.reaches(lb) {
		return problemIf(!r.mayContinueWithout(lb), "%s", noResponse(lb))
	}
	return checkConfigured(lb)
}

func checkConfigured(lb *host) error {
	return problemIf(!lb.proxy.configured, "%s isn't configured", lb)
}
