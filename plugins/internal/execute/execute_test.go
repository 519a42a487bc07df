package execute

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube/kubetest"
	"github.com/kubectl-ha/kubectl-ha/pkg/loop"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/cli"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/preflight"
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
		e.options.Yes, e.AdoptHAProxy = c.yes, c.flag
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
	e.options.NotAwaited = func(health.Controller) bool { return false }
	waits := func() int {
		site.Output.Reset()
		if _, err := e.Observe(t.Context()); err != nil {
			t.Fatal(err)
		}
		return strings.Count(site.Output.String(), "waiting until")
	}
	if err := e.lockControllers(t.Context()); err != nil {
		t.Fatal(err)
	}
	first, second := waits(), waits()
	if err := e.Execute(t.Context(), plan.Plan{{Actions: []plan.Action{plan.FileEntries}}}); err != nil {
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
	if err := e.lockControllers(t.Context()); err != nil {
		t.Fatal(err)
	}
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

// Once a run continues without a load balancer, that host must not stop it later.
func TestFailedLoadBalancerStaysTolerated(t *testing.T) {
	const failed = "10.10.4.11"
	w := machinetest.New(t, machinetest.ClusterFile+"    - ssh: {address: "+failed+", user: root}\n  address: 10.10.4.100\n")
	e := executorOf(t, w, nil, nil)
	h := w.Hosts[failed]
	h.Fail["run true"], h.LockErr = host.ErrDisconnected, host.ErrDisconnected
	h.Dial = func(string, string) (net.Conn, error) { return nil, host.ErrDisconnected }
	if err := e.lb.Ping(t.Context()); err != nil {
		t.Fatal(err)
	}
	machinetest.ExpectProblems(t, preflight.Routes(t.Context(), e.cp, e.lb))
	if _, err := e.lockBalancers(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestPreflightGivesNoAdviceAboutAnotherCommandsWork(t *testing.T) {
	problem := errors.New("reset this host")
	for name, c := range map[string]struct {
		lock  error
		ended bool // the other command has finished its work
		code  int
	}{
		"no other command":  {code: cli.ExitRefused},
		"locking fails":     {lock: machinetest.ErrBroken, code: cli.ExitRefused},
		"it's running":      {lock: machinetest.HeldLock(), code: cli.ExitRetry},
		"it has just ended": {ended: true, code: cli.ExitDone},
	} {
		site := newFakeSite(t, 2)
		site.Hosts[cp2IP].LockErr, site.Hosts[cp2IP].Files[k0s.TokenPath] = c.lock, "token"
		e := site.executor()
		if c.ended {
			delete(site.Hosts[cp2IP].Files, k0s.TokenPath)
		}
		err := e.Preflight(t.Context(), func(s *health.Snapshot) []error {
			if s.Controllers[1].Token {
				return []error{problem}
			}
			return nil
		})
		if cli.ExitCode(err) != c.code || errors.Is(err, problem) != (c.code == cli.ExitRefused) || e.locks.controllers {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

// The run before was killed after its last change.
func TestACommandWithNothingToDoReleasesALeftoverLease(t *testing.T) {
	for renewed, released := range map[time.Duration]bool{time.Hour: true, time.Second: false} {
		site := newFakeSite(t, 1)
		site.api.Client, _ = kubetest.New(&coordinationv1.Lease{
			ObjectMeta: metav1.ObjectMeta{Namespace: metav1.NamespaceSystem, Name: kube.OperationLease},
			Spec: coordinationv1.LeaseSpec{
				HolderIdentity: new("anna: kubectl ha join"), RenewTime: new(metav1.NewMicroTime(time.Now().Add(-renewed))),
			},
		})
		site.executor().ReleaseLeftoverLease(t.Context())
		lease, err := site.api.Operation(t.Context(), cli.Abandoned)
		if err != nil || (lease == kube.Operation{}) != released {
			t.Errorf("renewed %s ago: got %+v, %v", renewed, lease, err)
		}
	}
}
