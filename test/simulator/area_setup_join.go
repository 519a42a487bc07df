package simulator

import (
	"errors"
	"slices"
)

// This file is like join/controllers.go.

func (r *run) join(hosts, mayReset []*host) error {
	hosts = filter(hosts, func(h *host) bool { return h != r.seed && !(r.isVoter(h) && r.reaches(h) && h.serves()) })
	newcomers, err := r.prepareJoin(hosts)
	if err != nil {
		return errors.Join(err, r.withdrawTokens(newcomers))
	}
	for _, h := range hosts {
		if err := r.enter(h, slices.Contains(newcomers, h)); err != nil {
			return errors.Join(err, r.withdrawTokens(hosts), r.undoJoin(h, slices.Contains(mayReset, h)))
		}
	}
	return errors.Join(r.each(hosts, r.awaitReady), r.withdrawTokens(hosts))
}

// prepareJoin installs k0s with a token on the hosts that join as new members, and returns these hosts.
func (r *run) prepareJoin(hosts []*host) (newcomers []*host, err error) {
	for _, h := range hosts {
		joined, err := r.stopUnlessJoined(h)
		if err != nil {
			return nil, err
		}
		if !joined {
			newcomers = append(newcomers, h)
		}
	}
	if len(newcomers) == 0 {
		return nil, nil
	}
	t, err := r.createToken(controller)
	if err != nil {
		return nil, err
	}
	return newcomers, r.each(newcomers, func(h *host) error {
		if seen := r.inspected(h); seen.data != nil && seen.token != nil {
			if err := r.change(h, "stop k0s, and move the data of an unfinished join aside", func() {
				h.stop()
				h.moveDataAside()
			}); err != nil {
				return err
			}
		}
		return inOrder(
			func() error { return r.change(h, "write manifests and a token", func() { h.token, h.used = t, true }) },
			func() error { return r.install(h, true) })
	})
}

func (r *run) stopUnlessJoined(h *host) (joined bool, err error) {
	if err := r.ask(h); err != nil {
		return false, err
	}
	hasData := h.data != nil
	s, err := r.read()
	if err != nil {
		return false, err
	}
	if m := s.memberAt(h.address); hasData || isVoter(m) {
		return m.id != 0, nil
	}
	if r.inspected(h).installed {
		if err := r.change(h, "stop k0s", h.stop); err != nil || h.data != nil {
			return true, err
		}
	}
	return false, r.removeIdle(h)
}

func (r *run) removeIdle(h *host) error {
	s, err := r.read()
	if err != nil {
		return err
	}
	m := s.memberAt(h.address)
	if m.learner {
		r.changeNow(r.seed, "remove the learner of "+h.name, func() { r.commit(r.seed, func(s *state) { s.removeMember(m) }) })
	}
	return problemIf(isVoter(m), "%s has become a voter", h)
}

func (r *run) enter(h *host, isNewcomer bool) error {
	if isNewcomer {
		if err := r.removeIdle(h); err != nil {
			return err
		}
	}
	votes := func() bool {
		return r.reaches(r.seed) && r.seed.etcdResponds && isVoter(r.seed.data.memberAt(h.address))
	}
	if err := inOrder(func() error { return r.start(h) }, func() error { return r.await(h, "is a voter", votes) }); err != nil {
		return err
	}
	r.members = membersOf(r.seed.data)
	return nil
}

func (r *run) undoJoin(h *host, mayReset bool) error {
	if err := inOrder(func() error { return r.removeIdle(h) }, func() error { return r.change(h, "stop k0s", h.stop) }); err != nil {
		return err
	}
	if mayReset {
		return r.change(h, "reset k0s", h.reset)
	}
	return inOrder(
		func() error { return r.change(h, "disable k0s", func() { h.enabled = false }) },
		func() error {
			return r.change(h, "move aside what the join has left", func() {
				if h.moveDataAside(); r.inspected(h).ca == "" {
					h.ca, h.keys = "", keys{}
				}
			})
		})
}

func (r *run) createToken(joining role) (*token, error) {
	t := &token{server: r.clientAddress(), ca: r.seed.signs(), expires: r.now.Add(tokenLifetime)}
	if r.file.kind.isInternal() || r.file.kind == kubeVIP && joining == controller {
		t.server = r.seed.address
	}
	if r.file.kind.isK0s() && joining == worker {
		t.server = r.file.address
	}
	return t, r.write("create a token", func(s *state) { s.tokens = with(s.tokens, t) })
}

// withdrawTokens invalidates all tokens, and overwrites their copies on the hosts.
func (r *run) withdrawTokens(hosts []*host) error {
	var invalidated error
	if r.seed.data != nil && len(r.seed.data.tokens) > 0 {
		invalidated = r.write("invalidate the tokens", func(s *state) { s.tokens = nil })
	}
	hosts = filter(hosts, func(h *host) bool { return h.token != nil })
	overwrite := func(h *host) error { return r.change(h, "overwrite the token", func() { h.token = nil }) }
	return errors.Join(invalidated, r.each(filter(hosts, isController), overwrite), r.eachWorker(hosts, overwrite))
}
