package simulator

import (
	"cmp"
	"errors"
	"slices"
	"strconv"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
)

// rotateArea has ha rotate. It's like package rotate.
func rotateArea() area {
	return area{
		commands: map[string]func(*run, []string) plan.Goal{"rotate": (*run).rotateGoal},
		execute:  (*run).executeRotation,
		check: func(_ *run, c plan.Check) error {
			if c != plan.KeysCanBeReplaced {
				return errOtherArea
			}
			return nil // the world only has k0s's own keys
		},
		random: func(s *scenario, c *cluster) []string {
			if !slices.ContainsFunc(c.file.controllers, func(h *host) bool { return h.keys.record.Rotation != nil }) {
				return []string{"rotate", "start"}
			}
			return pick(s, [][]string{
				{"rotate", "start"}, {"rotate", "abort"}, {"rotate", "finish"}, {"rotate", "finish", "--allow-outdated"},
			})
		},
	}
}

// keys are a host's files that a rotation changes. An empty CA stands for installation.ca, the cluster's first one.
type keys struct {
	record  k0s.Keys
	signs   string
	trusts  string // the other CA in k0s.yaml, if there is one
	partial bool   // only some files have been replaced, so etcd doesn't start
	// The CA in the kubelet's kubeconfig, and that of its certificate.
	kubeletCA, issuer string
}

func (h *host) signs() string { return cmp.Or(h.keys.signs, h.ca) }

// accepts reports whether the running k0s accepts a CA of its cluster.
func (h *host) accepts(ca string) bool {
	ca = cmp.Or(ca, h.ca)
	return ca == cmp.Or(h.loadedKeys.signs, h.ca) || ca == h.loadedKeys.trusts
}

// acceptsKubelet reports whether a host's kubelet and this API server trust each other.
func (h *host) acceptsKubelet(other *host) bool {
	return h.accepts(other.loadedKeys.kubeletCA) && h.accepts(other.loadedKeys.issuer)
}

// receiveKeys is the part of a join in which a host gets the CA of a cluster. A kubelet that has credentials keeps them.
func (h *host) receiveKeys(first, ca string) {
	if h.ca == "" {
		h.keys.kubeletCA, h.keys.issuer = ca, ca
	}
	h.ca, h.keys.signs = first, ca
	h.loadedKeys = h.keys
}

// useKeys is like Controller.UseKeys.
func (h *host) useKeys() {
	r := h.keys.record.Rotation
	h.keys.signs, h.keys.kubeletCA, h.keys.trusts, h.keys.partial = r.Signs, r.Signs, "", false
	if r.Trust == k0s.TrustsBoth {
		h.keys.trusts = r.Other(r.Signs).CA
	}
}

// inheritKeys is like Controller.InheritKeys.
func (r *run) inheritKeys(h *host) error {
	if !r.state.HasRotated() {
		return nil
	}
	if err := r.ask(r.seed); err != nil || len(r.seed.keys.record.CAs) == 0 {
		return err
	}
	record, ca := r.seed.keys.record, r.seed.signs()
	return r.change(h, "copy the seed's keys", func() {
		h.keys.record, h.keys.trusts, h.keys.partial = record, "", false
		if h.receiveKeys(r.seed.ca, ca); record.Rotation != nil {
			h.keys.record = record.Using(k0s.KeyUse{Signs: ca, Trust: record.Rotation.Trust}, false)
			h.useKeys()
		}
	})
}

// observeKeys adds a reachable controller's keys to its state.
func observeKeys(h *host, c *health.Controller) {
	if c.CA, c.Keys = h.signs(), h.keys.record.For(h.signs()); h.kubelet && h.ca != "" {
		c.KubeletCA, c.OtherIssuer = cmp.Or(h.keys.kubeletCA, h.ca), h.hasOtherIssuer()
	}
}

func (h *host) hasOtherIssuer() bool {
	return cmp.Or(h.keys.issuer, h.ca) != cmp.Or(h.keys.kubeletCA, h.ca)
}

func (r *run) rotateGoal(args []string) plan.Goal {
	switch args[0] {
	case "start":
		return plan.StartRotation{}
	case "abort":
		return plan.AbortRotation{}
	}
	return plan.FinishRotation{AllowOutdated: slices.Contains(args, "--allow-outdated")}
}

func (r *run) executeRotation(action plan.Action) error {
	hosts := r.hostsOf(action.Describe().Hosts)
	write := func(record func(*host) k0s.Keys) error {
		return r.each(hosts, func(h *host) error {
			return r.change(h, "write the record of the keys", func() { h.keys.record = record(h) })
		})
	}
	begin := func(rotation *k0s.Rotation) error {
		record := k0s.Keys{Rotation: rotation}.With(r.state.Identity().CAs...).With(rotation.New.CA)
		return write(func(h *host) k0s.Keys { return record.Using(k0s.KeyUse{Signs: h.signs()}, false) })
	}
	switch a := action.(type) {
	case plan.CreateKeys:
		next := "CA" + strconv.FormatUint(r.newID(), 10)
		return begin(&k0s.Rotation{Old: k0s.KeySet{CA: hosts[0].signs()}, New: k0s.KeySet{CA: next}})
	case plan.CopyKeys:
		return begin(r.state.Rotation())
	case plan.ReviveKeys:
		return inTurn(hosts, func(h *host) error { return r.replaceKeys(h, a.Uses[h.name], r.checkOthersIfVoting) })
	case interface{ Change() plan.KeyChange }:
		return inTurn(hosts, func(h *host) error { return r.changeKeys(h, a.Change().Uses[h.name]) })
	case plan.MarkKubelets:
		return inTurn(a.Nodes, func(name string) error { return r.markKubelet(r.find(name), true) })
	case plan.StopKubelets:
		return r.eachWorker(hosts, func(h *host) error { return r.change(h, "stop k0s", h.stop) })
	case plan.RenewKubelets:
		return errors.Join(r.each(filter(hosts, isController), r.certifyKubelet), r.eachWorker(hosts, r.certifyKubelet))
	case plan.SwitchKubelets:
		return inTurn(hosts, r.switchKubelet)
	case plan.VerifyRevoked:
		return r.verifyRevoked(r.state.Rotation().Other(a.Kept).CA)
	case plan.DeleteJoinTokens:
		return r.write("delete the join tokens", func(s *state) { s.tokens = nil })
	case plan.DeleteKeys:
		return write(func(*host) k0s.Keys { return k0s.Keys{CleansUp: a.Command}.With(r.state.Identity().CAs...) })
	case plan.BackUpAfterRotation:
		return write(func(*host) k0s.Keys { return k0s.Keys{}.With(r.state.Identity().CAs...) })
	case plan.BackUpBeforeRotation, plan.VerifyKubelets, plan.PublishCAs, plan.RestartEarlyPods, plan.Reconnect,
		plan.AwaitTokens, plan.PruneExtensionCAs, plan.VerifyBalancerKeys: // the world has no pods or health checks
		_, err := r.read()
		return err
	}
	return errOtherArea
}

// replaceKeys replaces the files while k0s is stopped, and starts it. The check runs right before k0s stops.
func (r *run) replaceKeys(h *host, use k0s.KeyUse, check func(*host) error) error {
	return inOrder(
		func() error { return check(h) },
		func() error {
			if h.keys.record.Rotation == nil {
				return errors.New("it has no record of the rotation")
			}
			r.changeNow(h, "record the next keys", func() { h.keys.record = h.keys.record.Using(use, true) })
			r.tell("%s: stop k0s", h)
			r.checkStop(h)
			return nil
		},
		func() error { return r.change(h, "replace some keys", func() { h.keys.partial = true }) },
		func() error { return r.change(h, "replace the other keys", h.useKeys) },
		func() error { return r.change(h, "restart k0s", h.restart) })
}

// checkStop stops k0s on a controller. With one or two voters, the user has seen that this interrupts the API.
func (r *run) checkStop(h *host) {
	if h.data == nil || len(filter(h.data.members, isVoter)) > 2 {
		r.checkChange(h, h.stop)
		return
	}
	r.checkTouch(h)
	r.checkAnnounced(h, plan.Restarts, "stops k0s")
	h.stop()
	r.elect()
}

func (r *run) recordKeys(h *host, pending bool) error {
	return r.change(h, "record the progress of the keys", func() {
		if rotation := h.keys.record.Rotation; rotation != nil {
			h.keys.record = h.keys.record.Using(rotation.KeyUse, pending)
		}
	})
}

// changeKeys has no rollback. Only a fault can make it fail, and then the next run continues.
func (r *run) changeKeys(h *host, use k0s.KeyUse) error {
	if err := inOrder(func() error { return r.checkOthers(h) }, func() error { return r.recordKeys(h, true) }); err != nil {
		return err
	}
	resume, err := r.drain(h)
	if r.handOver(h); err == nil {
		err = inOrder(func() error { return r.replaceKeys(h, use, r.checkOthers) }, func() error { return r.awaitReady(h) })
	}
	if err != nil && r.calm && h.keys.record.Rotation.KeyUse == use {
		r.fail(keepsQuorum, "%s doesn't work with its next keys", h)
	}
	if err := errors.Join(err, resume()); err != nil {
		return err
	}
	r.checkKubeletsWork(h)
	return r.recordKeys(h, false)
}

// checkKubeletsWork checks that a controller doesn't lock out a kubelet that the run could have changed.
func (r *run) checkKubeletsWork(api *host) {
	if r.disturbances > 0 || len(r.incomplete) > 0 || slices.Contains(r.line, "--allow-outdated") || r.line[1] == "abort" {
		return
	}
	if _, drops := r.action.(plan.DropKeys); drops && r.state.RotationFinishes() { // an earlier run has accepted that
		return
	}
	before := r.inspected(api)
	for _, h := range filter(r.file.workers, func(h *host) bool { return h.running && h.ca == api.ca }) {
		if _, resumes := r.action.(plan.ResumeKeys); !resumes && before.acceptsKubelet(h) && !api.acceptsKubelet(h) {
			r.fail(showsRisks, "%s no longer accepts the kubelet of %s", api, h)
		}
	}
}

func (r *run) markKubelet(h *host, awaits bool) error {
	return r.write("mark the Node of "+h.name, func(s *state) {
		changeObject(&s.nodes, h, func(o *object) { o.awaitsRestart = awaits })
	})
}

func (r *run) certifyKubelet(h *host) error {
	if err := r.ask(r.seed); err != nil {
		return err
	}
	ca := r.seed.signs()
	return inOrder(
		func() error { return r.change(h, "write the kubelet's certificate", func() { h.keys.issuer = ca }) },
		func() error { return r.change(h, "write the kubelet's CA", func() { h.keys.kubeletCA = ca }) })
}

func (r *run) switchKubelet(h *host) error {
	restart := h.restart
	if h.role == controller {
		restart = func() { h.loadedKeys.issuer = h.keys.issuer }
	}
	err := inOrder(
		func() error { return r.markKubelet(h, true) },
		func() error { return r.certifyKubelet(h) },
		func() error { return r.change(h, "restart the kubelet", restart) },
		func() error { return r.markKubelet(h, false) })
	if err != nil && h.role == worker {
		return r.skipWorker(h, err)
	}
	return err
}

// verifyRevoked breaks a rule instead of returning an error, because the plan should have led there.
func (r *run) verifyRevoked(retired string) error {
	return r.each(r.controllers, func(h *host) error {
		if err := r.ask(h); err != nil {
			return err
		}
		if h.running && h.accepts(retired) {
			r.fail(converges, "%s still accepts the retired keys", h)
		}
		return nil
	})
}
