package simulator

import (
	"cmp"
	"errors"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
)

// maxFixes limits how many fixes a cluster may need.
const maxFixes = 25

// status is ha status.
func (s *scenario) status(c *cluster) health.Findings {
	s.settle()
	r := s.newRun(c, "status")
	r.connect(r.file.hosts()...)
	return health.Diagnose(r.observeForStatus()).Findings
}

// checkAdvice checks rule 5.
//
// The user follows the first fix that changes anything, and only tries the alternatives if no fix does.
func (s *scenario) checkAdvice(c *cluster) {
	var visited []string
	for {
		findings, before := s.status(c), s.describe()
		if len(findings) == 0 {
			s.checkHealthy(c)
			return
		}
		if slices.Contains(visited, before) || len(visited) == maxFixes {
			s.fail(adviceWorks, "the advice for %v changes nothing, or goes in a circle", idsOf(findings))
		}
		visited = append(visited, before)
		for _, fix := range fixesOf(findings) {
			s.follow(c, fix, true)
			if s.settle(); s.describe() != before {
				break
			}
		}
	}
}

func idsOf(findings health.Findings) (ids []health.ID) {
	for _, f := range findings {
		ids = append(ids, f.ID)
	}
	return ids
}

// fix is one of the two ways in which a finding can be solved.
type fix struct {
	health.Finding
	actions     []health.Action
	alternative bool
}

func fixesOf(findings health.Findings) []fix {
	var fixes, alternatives []fix
	for _, f := range findings {
		if fixes = append(fixes, fix{f, f.Fix, false}); len(f.Otherwise) > 0 {
			alternatives = append(alternatives, fix{f, f.Otherwise, true})
		}
	}
	return append(fixes, alternatives...)
}

// follow carries out the actions of a fix until one fails.
func (s *scenario) follow(c *cluster, f fix, calm bool) {
	s.tell("ha status -f %s.yaml: %s (%s)", c.name, f.Message, f.ID)
	defer s.indent()()
	for _, a := range f.actions {
		switch {
		case len(a.Command) == 0:
			s.tell("by hand: %s", a.Description)
			s.repair(c, f, a.Description)
		case len(a.Hosts) > 0:
			s.runOn(a.Hosts, a.Command)
		case a.Command[1] == "delete" || a.Command[1] == "annotate" || a.Command[1] == "-n":
			s.kubectl(c, a.Command[1:])
		default:
			if err := s.tryCommand(c, withBackup(c, f.ID, a.Command), calm); err != nil {
				s.followError(c, a.Command, err, calm)
				return
			}
		}
	}
}

var errCannotRun = errors.New("the user can't run the command")

// tryCommand runs a command line such as "kubectl ha join -f prod.yaml".
func (s *scenario) tryCommand(c *cluster, command []string, calm bool) error {
	if command == nil {
		return errCannotRun
	}
	line := command[2:]
	if i := slices.Index(line, "-f"); i >= 0 {
		line = line[:i]
	}
	return s.commandWithFlags(c, line, calm)
}

// What the user looks for in an error.
var (
	quotedCommand = regexp.MustCompile("`(k0s start|k0s stop|kubectl [^`]*)`")
	powerOff      = regexp.MustCompile(`(?i)power (it )?off`)
)

// followError does what the error of an advised command says.
func (s *scenario) followError(c *cluster, failed []string, err error, calm bool) {
	defer s.elect()
	if line := firstLine(err.Error()); strings.Contains(line, "use a cluster file with only this host") {
		all := c.file.controllers
		c.file.controllers = []*host{s.find(s.namesIn(line)[0])}
		s.tell("For one command, the user has this %s.", c)
		_ = s.tryCommand(c, withBackup(c, "", failed), true) // the next diagnosis shows whether it has helped
		c.file.controllers = all
	}
	for _, h := range filter(s.hosts, func(h *host) bool { return h.owner == c && !h.lost }) {
		if h.off && strings.Contains(err.Error(), noResponse(h)) {
			s.tell("The user powers on %s.", h)
			h.powerOn()
		}
		if strings.Contains(err.Error(), mayBeRemoved(h.address)) {
			s.resetRemoved(c, h)
		}
		if strings.Contains(err.Error(), stillRuns(h)) && !slices.Contains(c.file.staying(c.file.controllers), h) {
			s.lose(h)
		}
		if h.data != nil && !slices.Contains(c.file.controllers, h) && slices.Contains(s.namesIn(err.Error()), h.name) {
			s.addToFile(c, h)
		}
	}
	if line := firstLine(err.Error()); powerOff.MatchString(line) {
		s.resetOutdated(c, filter(s.hosts, func(h *host) bool { return slices.Contains(s.namesIn(line), h.name) })...)
	}
	if line := firstLine(err.Error()); strings.Contains(line, "don't belong to the backup's cluster") {
		for _, h := range filter(c.file.workers, func(h *host) bool { return slices.Contains(s.namesIn(line), h.name) }) {
			s.reset(h)
		}
	}
	if strings.Contains(firstLine(err.Error()), "restore a backup with --from-backup") && len(c.backups) > 0 {
		if err := s.command(c, restoreCommand(c.backups[len(c.backups)-1]), calm); err != nil {
			s.deleteLost(c, err)
		}
	}
	for line := range strings.Lines(err.Error()) {
		quoted := quotedCommand.FindStringSubmatch(line)
		if quoted == nil {
			continue
		}
		names := s.namesIn(line)
		switch command := strings.Fields(quoted[1]); {
		case command[0] == "k0s":
			s.runOn(names, []string{"systemctl", command[1], k0s.ControllerService})
		case command[2] == "reset":
			if h := s.find(names[0]); h.owner == c && !c.hasBackupFor(h) {
				s.reset(h)
			}
		case command[2] != "status":
			_ = s.tryCommand(c, command, calm) // the next diagnosis shows whether it has helped
		}
		break
	}
}

// deleteLost deletes the entries of the lost controllers, if an error says so.
func (s *scenario) deleteLost(c *cluster, err error) {
	for line := range strings.Lines(err.Error()) {
		for _, h := range c.file.controllers {
			if h.lost && strings.Contains(line, noResponse(h)) && strings.Contains(line, "delete its entry") {
				s.removeFromFile(c, h)
			}
		}
	}
}

// hasBackupFor reports whether the latest backup is of the cluster that a host belongs to. The user then prefers a
// restore to a reset.
func (c *cluster) hasBackupFor(h *host) bool {
	return len(c.backups) > 0 && c.backups[len(c.backups)-1].ca == h.ca
}

// namesIn returns the names of the hosts that a text mentions.
func (s *scenario) namesIn(text string) []string {
	words := strings.FieldsFunc(text, func(r rune) bool { return unicode.IsPunct(r) || unicode.IsSpace(r) })
	return filter(words, func(word string) bool { return s.find(word) != nil })
}

// resetRemoved resets those of the controllers that are neither in the cluster file nor members.
func (s *scenario) resetRemoved(c *cluster, controllers ...*host) {
	api := first(c.file.controllers, (*host).serves)
	for _, h := range filter(controllers, func(h *host) bool { return h.owner == c && h.data != nil && api != nil }) {
		if !slices.Contains(c.file.controllers, h) && api.data.member(h.data.id).id == 0 {
			s.reset(h)
		}
	}
}

// resetOutdated resets those of the controllers that aren't members in the best data.
func (s *scenario) resetOutdated(c *cluster, controllers ...*host) {
	controllers = filter(controllers, func(h *host) bool { return h.owner == c && h.data != nil })
	if len(controllers) == 0 {
		return
	}
	best := slices.MaxFunc(controllers, func(a, b *host) int {
		return cmp.Or(cmp.Compare(a.data.writes&c.owed, b.data.writes&c.owed), cmp.Compare(a.data.history, b.data.history),
			cmp.Compare(a.data.index, b.data.index))
	}).data
	for _, h := range filter(controllers, func(h *host) bool {
		return h.data.history != best.history || best.member(h.data.id).id == 0
	}) {
		s.reset(h)
	}
}

// withBackup replaces the placeholder for a backup. It returns nil if the user has none.
func withBackup(c *cluster, finding health.ID, command []string) []string {
	switch {
	case !slices.Contains(command, "BACKUP"):
		return command
	case finding == health.RestoreUnfinished:
		return replaced(command, "BACKUP", c.restoring.name())
	case len(c.backups) > 0:
		return replaced(command, "BACKUP", c.backups[len(c.backups)-1].name())
	}
	return nil
}

// runOn runs a command such as "systemctl start k0scontroller" on hosts.
func (s *scenario) runOn(names, command []string) {
	for _, name := range names {
		h := s.find(name)
		s.tell("%s: %s %s %s", h, command[0], command[1], command[2])
		switch verb, service := command[1], command[2]; {
		case service == "haproxy":
			h.proxy.running = h.proxy.configured
		case service == "keepalived": // it's only stopped if it has no configuration, and then doesn't start
		case verb == "start":
			h.outOfService = false // the user knows about the maintenance, and ends it
			h.start()
		case verb == "stop":
			h.stop()
		case verb == "restart":
			h.restart()
		case verb == "enable":
			h.enabled = true
		default:
			panic("the simulator can't run " + verb)
		}
		s.elect()
	}
}

// kubectl runs one of kubectl's own commands. Most of those that ha status suggests only show something.
func (s *scenario) kubectl(c *cluster, args []string) {
	s.tell("kubectl %v", args)
	api := s.apiFor(c)
	deletesLease := slices.Contains(args, "lease")
	if args[0] == "-n" && !deletesLease || api == nil || !api.serves() {
		return
	}
	s.commit(api, func(state *state) {
		if deletesLease {
			state.lease = nil
			return
		}
		objects := &state.nodes
		if args[1] == "etcdmember" {
			objects = &state.etcdMembers
		}
		if h := s.find(args[2]); args[0] == "annotate" {
			changeObject(objects, h, func(o *object) { o.mark = "" })
		} else {
			*objects = without(*objects, objectOf(*objects, h))
		}
	})
}

// repair does what a finding asks a person to do. It goes by the finding's ID, so that the wording can change.
func (s *scenario) repair(c *cluster, f fix, instruction string) {
	var hosts []*host
	for _, name := range f.Hosts {
		if h := s.find(name); h != nil && h.owner == c {
			hosts = append(hosts, h)
		}
	}
	switch f.ID {
	case health.HostDown, health.BalancerDown, health.SSHFailed, health.NotJoined:
		for _, h := range hosts {
			if !f.alternative {
				h.repairNetwork()
				h.powerOn()
			} else if h.lost {
				s.removeFromFile(c, h)
			}
		}
	case health.EtcdIsolated, health.EtcdDisagrees, health.BackendDown, health.APIUnreachable, health.AddressDuplicate,
		health.AddressUnassigned:
		for _, h := range s.hosts {
			h.repairNetwork()
		}
		if f.alternative {
			s.resetRemoved(c, s.holders(usersNetwork, c.file.address)...)
		}
	case health.MemberUnlisted, health.Maintenance:
		for _, h := range filter(hosts, func(h *host) bool { return !h.lost && !slices.Contains(c.file.hosts(), h) }) {
			s.addToFile(c, h)
		}
	case health.NodeNotReady:
		for _, h := range filter(hosts, func(h *host) bool { return h.role == worker && !h.outOfService }) {
			h.repairNetwork()
			h.powerOn()
			h.start()
		}
	case health.NotForwarded:
		for _, h := range filter(s.hosts, func(h *host) bool { return h.owner == c && h.serves() }) {
			s.at(c.file.address).proxy.set(server{h.address, true})
		}
	case health.Interrupted:
		if api := first(c.file.controllers, (*host).serves); len(f.Hosts) == 0 && s.unfinishedCommand(api) != nil {
			_ = s.commandWithFlags(c, s.unfinishedCommand(api), true) // the next diagnosis shows whether it has helped
		}
	case health.NoControlPlane:
		for _, name := range s.namesIn(instruction) {
			s.reset(s.find(name))
		}
	case health.OtherCluster: // the user has started k0s on a host that was never part of the cluster
		for _, h := range filter(c.file.controllers, hasCA) {
			if c.owed != 0 && h.ca != c.ca || c.owed == 0 && slices.Contains(hosts, h) {
				s.reset(h)
			}
		}
		for _, h := range filter(c.file.workers, func(h *host) bool { return slices.Contains(hosts, h) }) {
			s.reset(h)
		}
	case health.EtcdSplit:
		s.resetOutdated(c, filter(s.hosts, (*host).serves)...)
	}
	s.elect()
}

// checkHealthy checks that a cluster without findings really works.
func (s *scenario) checkHealthy(c *cluster) {
	api := s.apiFor(c)
	if api == nil || !api.serves() {
		s.fail(adviceWorks, "ha status finds nothing, but clients have no API")
	}
	for _, h := range c.file.staying(slices.Concat(c.file.controllers, c.file.workers)) {
		if h.role == controller && (!h.serves() || h.leader != api.leader) || h.kubelet && !s.isReady(h, api) {
			s.fail(adviceWorks, "ha status finds nothing, but %s isn't a working part of the cluster", h)
		}
	}
	if missing := c.owed &^ api.data.writes; missing != 0 {
		s.fail(keepsData, "the cluster is healthy, but lacks the writes %v", missing.numbers())
	}
}
