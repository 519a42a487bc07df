package simulator

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/loop"
	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
)

// area is a group of commands, with their actions and checks. Each one has a file area_*.go.
type area struct {
	// commands return the goal for a command line, by the command's name. Without a goal, the command ends with
	// run.stopped.
	commands map[string]func(r *run, args []string) plan.Goal
	// execute and check return errOtherArea for what they don't know.
	execute func(*run, plan.Action) error
	check   func(*run, plan.Check) error
	// random returns a command line that a user might try in any situation. It can be nil.
	random func(*scenario, *cluster) []string
}

func areas() []area {
	return []area{
		setUpArea(), recoverArea(), restoreArea(), ejectArea(), resetArea(), maintenanceArea(), applyArea(), addressArea(), etcdArea(),
		rotateArea(),
	}
}

var (
	errOtherArea   = errors.New("no area has this")
	errKilled      = errors.New("killed")
	errInterrupted = errors.New("interrupted with Ctrl-C")
	errNoAPI       = errors.New("the API doesn't respond")
	errTimeout     = errors.New("timed out")
)

// run is one run of a command. It implements loop.Cluster.
type run struct {
	*scenario
	line       []string // such as "ha join 10.0.0.3"
	cluster    *cluster
	file       file // as it was when the command began
	fileText   string
	added      []*host // that the command line adds to the file
	named      *host   // that the command may change, even if it's out of service
	backup     *backup
	confirm    func(plan.Plan) error  // returns why the user declines
	complete   func(*health.Snapshot) // adds the facts that only this command observes; optional
	startsOver bool                   // a second run is meant to restart or reboot again
	// connections has the number of boots at which the run has connected to a host. A connection doesn't survive a boot.
	connections map[*host]int

	calm         bool // nothing else happens meanwhile
	disturbances int  // how often something has
	stopped      error
	ended        bool
	beganWithAPI bool
	confirmed    plan.Plan
	state        *health.Snapshot // the latest one
	predicted    *health.Snapshot
	seen         knowledge
	stage        plan.Stage  // that was checked last
	action       plan.Action // that's running
	restarted    []*host     // by an update
	rollbacks    []func()
	changedData  bool    // so there's no rollback
	leftEtcd     *host   // the latest one that the run has removed
	incomplete   []error // with which the command fails at its end

	// The other fields are the stage's scope.
	seed                 *host
	controllers, workers []*host
	tolerated            []*host
	members              []etcd.Member // nil if they aren't known yet
}

func (s *scenario) newRun(c *cluster, line ...string) *run {
	return &run{scenario: s, line: line, cluster: c, file: c.file, fileText: c.String(), connections: map[*host]int{}}
}

// commandFor returns the function that reads the command line of one of our commands.
func (s *scenario) commandFor(line []string) func(*run, []string) plan.Goal {
	name := line[0]
	if slices.Contains(line, "--from-backup") {
		name += " --from-backup"
	}
	for _, a := range s.areas {
		if parse := a.commands[name]; parse != nil {
			return parse
		}
	}
	panic("the simulator has no model of the command " + name)
}

// command runs a command line such as "ha join 10.0.0.3". Unless calm is set, anything can happen meanwhile.
func (s *scenario) command(c *cluster, line []string, calm bool) error {
	s.tell("kubectl ha %s -f %s.yaml", strings.Join(line, " "), c.name)
	defer s.indent()()
	s.now = s.now.Add(time.Minute)
	r, err := s.runOnce(c, line, calm)
	if err != nil {
		if s.tell("=> %s", firstLine(err.Error())); r.confirmed != nil {
			c.interrupted = r.line
		}
		return err
	}
	if s.tell("=> success"); r.disturbances == 0 {
		if line[0] == "apply" {
			r.checkMatches()
		}
		r.checkRerun(line)
	}
	return nil
}

// runOnce is like Executor.Run.
func (s *scenario) runOnce(c *cluster, line []string, calm bool) (*run, error) {
	r := s.newRun(c, line...)
	r.calm, r.confirm = calm, func(plan.Plan) error { return nil }
	defer func() { r.ended = true }()
	goal := s.commandFor(line)(r, line[1:])
	if goal == nil {
		if r.stopped == nil {
			r.releaseLeftoverLease()
		}
		return r, r.stopped
	}
	r.connect(r.file.hosts()...)
	p, err := loop.Plan(context.Background(), r, goal)
	switch {
	case err != nil:
		return r, err
	case len(p.Actions()) == 0:
		r.releaseLeftoverLease()
		return r, nil
	}
	if err := r.confirm(p); err != nil {
		return r, err
	}
	r.confirmed = p
	r.pause(questionOdds)
	if err := loop.Apply(context.Background(), r, goal, p); err != nil {
		return r, err
	}
	if r.state.Objects.Interrupted != "" {
		r.releaseLeftoverLease()
	}
	if r.predicted != nil {
		_, _ = r.Observe(context.Background()) // only to compare the prediction
	}
	return r, errors.Join(r.incomplete...)
}

func (r *run) connect(hosts ...*host) {
	for _, h := range hosts {
		if _, tried := r.connections[h]; !tried && h.acceptsSSH() {
			r.connections[h] = h.boots
		}
	}
}

// reaches reports whether the run has a working connection to a host.
func (r *run) reaches(h *host) bool {
	boots, connected := r.connections[h]
	return connected && boots == h.boots && h.acceptsSSH() || h.role == appliance
}

func (r *run) reachable(hosts []*host) []*host { return filter(hosts, r.reaches) }

// hostsOf returns the hosts that a plan names.
func (r *run) hostsOf(named []plan.Host) []*host {
	hosts := make([]*host, len(named))
	for i, h := range named {
		hosts[i] = r.find(h.ID)
	}
	return hosts
}

// inspected returns a host as it was at the latest observation. The executor often goes by that.
func (r *run) inspected(h *host) host { return r.seen.hosts[slices.Index(r.hosts, h)] }

// Observe implements loop.Cluster. Like Observer.settle, it waits until nothing changes by itself.
func (r *run) Observe(context.Context) (*health.Snapshot, error) {
	if r.stopped != nil {
		return nil, r.stopped
	}
	r.settle()
	r.connect(r.file.controllers...) // they may have booted since
	r.members = nil
	isFirst := r.state == nil
	if r.state, r.seen = r.observeForPlan(), r.knowledge(); isFirst {
		r.beganWithAPI = r.state.Objects.Unknown == nil
	}
	if r.action == nil {
		r.forgetHiddenMaintenance()
	}
	if r.predicted != nil {
		r.checkPrediction()
	}
	r.predicted = nil
	return r.state, nil
}

// Check implements loop.Cluster.
func (r *run) Check(_ context.Context, stage plan.Stage) error {
	r.use(stage.Scope)
	r.stage = stage
	problems := slices.Clone(stage.Problems)
	for _, c := range stage.Checks {
		if r.seed != nil { // otherwise, the stage says why
			problems = append(problems, r.dispatch(c, func(a area) error { return a.check(r, c) }))
		}
	}
	return errors.Join(problems...)
}

// dispatch calls the area that has an action or a check.
func (r *run) dispatch(what any, call func(area) error) error {
	for _, a := range r.areas {
		if err := call(a); !errors.Is(err, errOtherArea) {
			return err
		}
	}
	panic(fmt.Sprintf("the simulator has no model of %T %[1]v: add it to one of the files area_*.go", what))
}

// isInState is false for a host that health.Snapshot.DropRemoved has left out.
func (r *run) isInState(h *host) bool {
	return !r.file.leaves(h) || slices.ContainsFunc(r.state.Hosts(), func(seen health.Host) bool { return seen.ID == h.name })
}

func (r *run) use(scope plan.Scope) {
	included := func(h *host) bool {
		return !plan.Host{ID: h.name}.In(slices.Concat(scope.Ignored, scope.Leaving)) && r.seen.reached(h) && r.isInState(h)
	}
	r.controllers, r.workers = filter(r.file.controllers, included), filter(r.file.workers, included)
	r.seed, r.tolerated, r.members = r.find(scope.Seed.ID), r.hostsOf(scope.Tolerated), scope.Members
}

// Lock implements loop.Cluster.
func (r *run) Lock(ctx context.Context, stage plan.Stage) (context.Context, error) {
	if r.stopped != nil {
		return nil, r.stopped
	}
	if !slices.ContainsFunc(r.hosts, func(h *host) bool { return h.lockedBy == r }) {
		for _, h := range filter(r.seen.connected, func(h *host) bool { return h.role != worker }) {
			if !r.reaches(h) || h.lockedBy != nil {
				return nil, fmt.Errorf("%s can't be locked", h)
			}
			h.lockedBy = r
		}
		if r.cluster.String() != r.fileText {
			return nil, errors.New("the cluster file has changed")
		}
	}
	if r.seed = r.find(stage.Scope.Seed.ID); stage.Scope.WithoutAPI || !r.inspected(r.seed).ready {
		return ctx, nil
	}
	if !r.hasAPI() {
		return nil, errNoAPI
	}
	if holder := r.seed.data.lease; holder != nil && holder != r && !holder.ended {
		return nil, errors.New("another command has the Lease")
	}
	r.commit(r.seed, func(s *state) { s.lease = r })
	return ctx, nil
}

// Unlock implements loop.Cluster. The locks on the hosts end with the process, but the Lease doesn't.
func (r *run) Unlock() {
	for _, h := range filter(r.hosts, func(h *host) bool { return h.lockedBy == r }) {
		h.lockedBy = nil
	}
	if !errors.Is(r.stopped, errKilled) && r.hasAPI() && r.seed.data.lease == r {
		r.commit(r.seed, func(s *state) { s.lease = nil })
	}
}

func (r *run) releaseLeftoverLease() {
	api := first(r.reachable(r.file.controllers), (*host).serves)
	if api != nil && api.data.lease != nil && api.data.lease.ended {
		r.commit(api, func(s *state) { s.lease = nil })
	}
}

// Execute implements loop.Cluster.
func (r *run) Execute(_ context.Context, p plan.Plan) error {
	stage := p[0]
	if r.use(stage.Scope); r.named != nil && r.named.owner == r.cluster {
		r.named.outOfService = false
	}
	if stage.Removal != nil && r.file.leaves(r.find(stage.Removal.HostID)) { // the user has named it, too
		r.find(stage.Removal.HostID).outOfService = false
	}
	r.rollbacks = nil
	predictable := r.isPredictable()
	if r.letsJoinsContinue() {
		r.disturbances++
	}
	for _, action := range stage.Actions {
		r.action = action
		r.checkSeen(action)
		summarize, disturbances := r.section(), r.disturbances
		if err := r.dispatch(action, func(a area) error { return a.execute(r, action) }); err != nil {
			r.rollBack()
			return fmt.Errorf("%s: %w", action.Describe().Title, err)
		}
		if d := action.Describe(); r.disturbances == disturbances {
			summarize("%s %s", d.Title, health.List(plan.Names(d.Hosts)))
		}
	}
	if r.incomplete = append(r.incomplete, stage.Incomplete...); stage.Last {
		r.releaseLeftoverLease()
	}
	if predictable && r.disturbances == 0 && len(r.incomplete) == 0 {
		r.predicted = plan.After(r.state, stage.Actions...)
	}
	return nil
}

// rollBack also runs after Ctrl-C, like step.Run.
func (r *run) rollBack() {
	if errors.Is(r.stopped, errInterrupted) {
		r.stopped = nil
	}
	for _, undo := range slices.Backward(r.rollbacks) {
		undo()
	}
}

// ask is a round trip to a host. Anything can happen before it.
func (r *run) ask(h *host) error {
	r.pause(stepOdds)
	switch {
	case r.stopped != nil:
		return r.stopped
	case !r.reaches(h):
		return fmt.Errorf("%s: the connection is lost", h)
	}
	return nil
}

// change runs one shell command on a host. That's atomic, because the command continues if its connection is lost.
func (r *run) change(h *host, what string, do func()) error {
	if err := r.ask(h); err != nil {
		return err
	}
	r.changeNow(h, what, do)
	return nil
}

// changeNow is for a change that follows right after a question. No command can avoid a fault in between.
func (r *run) changeNow(h *host, what string, do func()) {
	r.tell("%s: %s", h, what)
	r.checkChange(h, do)
}

func (r *run) hasAPI() bool { return r.seed != nil && r.reaches(r.seed) && r.seed.serves() }

// read returns the state in the seed's etcd.
func (r *run) read() (*state, error) {
	if err := r.ask(r.seed); err != nil {
		return nil, err
	}
	if !r.hasAPI() {
		return nil, errNoAPI
	}
	return &r.seed.data.state, nil
}

// write changes objects or members through the seed.
func (r *run) write(what string, change func(*state)) error {
	if _, err := r.read(); err != nil {
		return err
	}
	if !slices.ContainsFunc(r.file.controllers, func(h *host) bool {
		seen := r.inspected(h)
		return r.seen.reached(h) && seen.serves() && !seen.outOfService
	}) {
		r.seed.outOfService = false // the only API that's left has to be used
	}
	r.changeNow(r.seed, what, func() { r.commit(r.seed, change) })
	return nil
}

// await lets k0s work until a condition is true for a host. It fails once nothing changes by itself.
func (r *run) await(h *host, what string, condition func() bool) error {
	for {
		if err := r.ask(h); err != nil || condition() {
			return err
		}
		if !r.step() {
			return fmt.Errorf("waiting until %s %s: %w", h, what, errTimeout)
		}
	}
}

// each calls a function for hosts in parallel, and so in any order. An error doesn't stop the others.
func (r *run) each(hosts []*host, do func(*host) error) error {
	var errs []error
	for _, i := range r.rand.Perm(len(hosts)) {
		errs = append(errs, do(hosts[i]))
	}
	return errors.Join(errs...)
}

// eachWorker continues without the workers on which the function fails.
func (r *run) eachWorker(hosts []*host, do func(*host) error) error {
	return r.each(hosts, func(h *host) error {
		if !slices.Contains(r.workers, h) {
			return nil
		}
		if err := do(h); err != nil && r.stopped == nil {
			r.workers, r.incomplete = without(r.workers, h), append(r.incomplete, err)
		}
		return r.stopped
	})
}

// inOrder runs steps until one fails.
func inOrder(steps ...func() error) error {
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

// problemIf returns an error if a check has found a problem.
func problemIf(found bool, format string, args ...any) error {
	if !found {
		return nil
	}
	return fmt.Errorf(format, args...)
}
