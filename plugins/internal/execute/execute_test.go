package execute

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"

	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/loop"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
)

// writeOwnSections gives the load balancer a configuration that the user has written.
func (s fakeSite) writeOwnSections() {
	lb := s.Hosts[balancerIP]
	lb.State.Services["haproxy"] = "active"
	lb.Files[haproxy.DefaultConfigPath] = "listen api\nbind :6443\nserver a " + cp1IP + ":6443\n"
}

func TestAdoptingHAProxyNeedsConsent(t *testing.T) {
	errConfirmed := errors.New("the command has reached its own question")
	for name, c := range map[string]struct {
		restores, yes, flag, adopts bool
	}{
		"init":                 {},
		"init with its flag":   {flag: true, adopts: true},
		"a restore":            {restores: true},
		"a restore with --yes": {restores: true, yes: true, adopts: true},
	} {
		site := newFakeSite(t, 0)
		site.writeOwnSections()
		e := site.executor()
		e.op.Options.Yes, e.AdoptHAProxy = c.yes, c.flag
		command := Command{Goal: plan.Init{}, Confirm: func(context.Context, *cli.Confirmer, plan.Plan) error { return errConfirmed }}
		if c.restores {
			command.Goal = restoreOf(e)
		}
		err := e.Run(t.Context(), command)
		if errors.Is(err, errConfirmed) != c.adopts || !c.adopts && cli.ExitCode(err) != cli.ExitRefused {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestAStageDoesNotAdoptSectionsThatTheUserHasNotSeen(t *testing.T) {
	site := newFakeSite(t, 0)
	site.writeOwnSections()
	e := site.executor()
	if err := e.Execute(t.Context(), mustPlan(t, e, plan.Init{})); cli.ExitCode(err) != cli.ExitRefused {
		t.Errorf("got %v", err)
	}
	site.expectOnlyReads()
}

func TestAWaitThatHasExpiredOnlyRepeatsAfterAStage(t *testing.T) {
	site := newFakeSite(t, 1)
	site.api = nil // k0s seems to be starting
	e := site.executor()
	e.op.Options.NotAwaited = func(health.Controller) bool { return false }
	waits := func() int {
		site.Output.Reset()
		if _, err := e.Observe(t.Context()); err != nil {
			t.Fatal(err)
		}
		return strings.Count(site.Output.String(), "waiting until")
	}
	waits() // the operation has just connected
	first, second := waits(), waits()
	if err := e.Execute(t.Context(), plan.Plan{{}}); err != nil {
		t.Fatal(err)
	}
	if third := waits(); first != 1 || second != 0 || third != 1 {
		t.Errorf("got %d, %d and %d waits", first, second, third)
	}
}

func TestEachObservationInspectsTheLoadBalancers(t *testing.T) {
	site := newFakeSite(t, 1)
	e := site.executor()
	p := mustPlan(t, e, plan.Join{})
	site.writeOwnSections()
	if _, err := e.Observe(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := e.Check(t.Context(), p[0]); cli.ExitCode(err) != cli.ExitRefused || !strings.Contains(err.Error(), balancerIP) {
		t.Errorf("got %v", err)
	}
}

func TestChecksRunAgainAfterAnotherCommand(t *testing.T) {
	const upgraded = "v1.37.0+k0s.0"
	site := newFakeSite(t, 1)
	e := site.executor()
	p := mustPlan(t, e, plan.Join{})
	site.Hosts[cp1IP].State.K0sVersion = upgraded
	answerOn(site.Hosts[cp1IP], " status -o json",
		`{"Version":"`+upgraded+`","Role":"controller","ClusterConfig":{"spec":{"api":{"externalAddress":"`+balancerIP+`"}}}}`)
	if err := loop.Apply(t.Context(), e, plan.Join{}, p); cli.ExitCode(err) != cli.ExitRefused || !strings.Contains(err.Error(), upgraded) {
		t.Errorf("got %v", err)
	}
	site.expectOnlyReads()
}

func TestAnInterruptedCheckIsNotARefusal(t *testing.T) {
	e := newFakeSite(t, 1).executor()
	p := mustPlan(t, e, plan.Join{})
	e.done.result.Steps = 1
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := e.Check(ctx, p[0]); cli.ExitCode(err) != cli.ExitInterrupted {
		t.Errorf("got %v", err)
	}
}

// A locked host means that another command is running. That's true for every host, because commands may use different ones.
func TestLockTakesAllHosts(t *testing.T) {
	for address, c := range map[string]struct {
		lock error
		code int
	}{
		"":         {nil, cli.ExitDone},
		cp1IP:      {machinetest.ErrBroken, cli.ExitError},
		cp2IP:      {machinetest.HeldLock(), cli.ExitRetry},
		balancerIP: {machinetest.HeldLock(), cli.ExitRetry},
	} {
		site := newFakeSite(t, 3)
		if address != "" {
			site.Hosts[address].LockErr = c.lock
		}
		e := site.executor()
		_, err := e.Lock(t.Context(), plan.Stage{Scope: plan.Scope{WithoutAPI: true}})
		if e.Unlock(); cli.ExitCode(err) != c.code {
			t.Errorf("%s: got %v", address, err)
		}
	}
}
