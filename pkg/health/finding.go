package health

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// ID says what kind of finding it is. IDs stay the same in later versions, and docs/troubleshooting.md lists them.
type ID string

// Findings about hosts.
const (
	NoControlPlane    ID = "no-control-plane"
	SSHFailed         ID = "ssh-failed"
	HostDown          ID = "host-down"
	DiskFull          ID = "disk-full"
	ClockSkew         ID = "clock-skew"
	OtherCluster      ID = "other-cluster"
	AddressWrong      ID = "address-wrong"
	AddressChanged    ID = "address-changed"
	ConfigInvalid     ID = "config-invalid"
	ServiceMissing    ID = "service-missing"
	K0sStopped        ID = "k0s-stopped"
	K0sStarting       ID = "k0s-starting"
	K0sDisabled       ID = "k0s-disabled"
	ServiceDisabled   ID = "service-disabled"
	FileMissing       ID = "file-missing"
	DataInMemory      ID = "data-in-memory"
	HostnameChanged   ID = "hostname-changed"
	CommandRunning    ID = "command-running"
	Interrupted       ID = "command-interrupted"
	RestoreUnfinished ID = "restore-unfinished"
	Maintenance       ID = "maintenance"
	RebootNeeded      ID = "reboot-needed"
	ZoneHasQuorum     ID = "zone-has-quorum"
)

// Findings about certificates.
const (
	CertificateExpired  ID = "certificate-expired"
	CertificateExpiring ID = "certificate-expiring"
	CAExpired           ID = "ca-expired"
	CAExpiring          ID = "ca-expiring"
	CAKeyMissing        ID = "ca-key-missing"
	KubeletExpired      ID = "kubelet-certificate-expired"
	KubeletOutdated     ID = "kubelet-keys-outdated"
	Rotation            ID = "rotation-unfinished"
	KubeconfigExpired   ID = "kubeconfig-expired"
	KubeconfigExpiring  ID = "kubeconfig-expiring"
)

// Findings about etcd and its members.
const (
	NotJoined       ID = "not-joined"
	JoinUnfinished  ID = "join-unfinished"
	DataLost        ID = "data-lost"
	MemberRemoved   ID = "member-removed"
	MemberUnlisted  ID = "member-unlisted"
	MemberUnstarted ID = "member-unstarted"
	EtcdDown        ID = "etcd-down"
	EtcdDamaged     ID = "etcd-damaged"
	EtcdIsolated    ID = "etcd-isolated"
	EtcdDisagrees   ID = "etcd-disagrees"
	EtcdSplit       ID = "etcd-split"
	EtcdCorrupt     ID = "etcd-corrupt"
	EtcdFull        ID = "etcd-full"
	EtcdAlmostFull  ID = "etcd-almost-full"
	EtcdSlow        ID = "etcd-slow"
	StaleObject     ID = "stale-object"
)

// Findings about API servers and the other components.
const (
	APIServerDown  ID = "api-server-down"
	ComponentDown  ID = "component-down"
	NoAgents       ID = "no-konnectivity-agents"
	VersionsDiffer ID = "versions-differ"
	Upgrading      ID = "upgrading"
)

// Findings about load balancers.
const (
	BalancerDown      ID = "load-balancer-down"
	HAProxyStopped    ID = "haproxy-stopped"
	HAProxyInvalid    ID = "haproxy-config-invalid"
	HAProxyOutdated   ID = "haproxy-outdated"
	CheckCertificate  ID = "health-check-certificate"
	BackendDrained    ID = "backend-drained"
	BackendDown       ID = "backend-down"
	AddressUnassigned ID = "virtual-address-unassigned"
	AddressDuplicate  ID = "virtual-address-duplicate"
	NotForwarded      ID = "not-forwarded"
	APIUnreachable    ID = "api-unreachable"
	OnlyThroughSSH    ID = "api-only-through-ssh"
)

// Findings about Nodes.
const (
	NodeNotReady       ID = "node-not-ready"
	NodeMissing        ID = "node-missing"
	NodePressure       ID = "node-pressure"
	NodeCordoned       ID = "node-cordoned"
	KubeletUnreachable ID = "kubelet-unreachable"
	VersionSkew        ID = "version-skew"
	NoNetworkPlugin    ID = "no-network-plugin"
	SystemPodDown      ID = "system-pod-down"
)

// Other findings.
const (
	SyncerDown      ID = "syncer-down"
	SyncerFailing   ID = "syncer-failing"
	BackupMissing   ID = "backup-missing"
	NotRemoved      ID = "not-removed"
	SettingsDiffer  ID = "settings-differ"
	ManifestsDiffer ID = "manifests-differ"
	ChartsDiffer    ID = "charts-differ"
	NotChecked      ID = "not-checked"
)

// Severity says how bad a finding is.
type Severity string

// Severities, the worst first.
const (
	Problem Severity = "problem" // something doesn't work
	Unknown Severity = "unknown" // something couldn't be checked
	Warning Severity = "warning" // everything works, but may stop doing so
)

// Finding is a cause why the control plane isn't healthy, with its fix.
type Finding struct {
	ID       ID       `json:"id"`
	Severity Severity `json:"severity"`
	Hosts    []string `json:"hosts,omitempty"`
	Message  string   `json:"message"`          // one sentence
	Detail   string   `json:"detail,omitempty"` // evidence, such as an error from k0s's log
	Fix      []Action `json:"fix,omitempty"`    // to do in this order
	// Otherwise is what to do if Fix isn't possible, or doesn't help. It may remove a controller.
	Otherwise []Action `json:"otherwise,omitempty"`

	pattern string `json:"-"` // Message with a placeholder for Hosts
}

// Action is one step of a fix.
type Action struct {
	// Description is an instruction for a person if there's no Command. Otherwise, it's what the command is for.
	Description string   `json:"description,omitempty"`
	Command     []string `json:"command,omitempty"`
	Hosts       []string `json:"hosts,omitempty"` // on which root runs the command; empty for this machine
}

// theHosts stands for a finding's hosts in its message. The rest of the sentence has to fit any number of them.
const theHosts = "{hosts}"

func finding(id ID, severity Severity, host, format string, args ...any) Finding {
	f := Finding{ID: id, Severity: severity, pattern: fmt.Sprintf(format, args...)}
	if host != "" {
		f.Hosts = []string{host}
	}
	f.Message = strings.Replace(f.pattern, theHosts, host, 1)
	return f
}

func (f Finding) detail(text string) Finding {
	f.Detail = text
	return f
}

func (f Finding) fix(actions ...Action) Finding {
	f.Fix = actions
	return f
}

func (f Finding) otherwise(actions ...Action) Finding {
	f.Otherwise = actions
	return f
}

func byHand(format string, args ...any) Action {
	return Action{Description: fmt.Sprintf(format, args...)}
}

func run(purpose string, command ...string) Action {
	return Action{Description: purpose, Command: command}
}

func runOn(host, purpose string, command ...string) Action {
	return Action{Description: purpose, Command: command, Hosts: []string{host}}
}

// Error returns the message, followed by the evidence and the fix on separate lines.
func (f Finding) Error() string {
	lines := []string{f.Message}
	if f.Detail != "" {
		lines = append(lines, f.Detail)
	}
	for _, a := range slices.Concat(f.Fix, f.Otherwise) {
		lines = append(lines, a.String())
	}
	return strings.Join(lines, "\n")
}

// TemporaryError is a Finding, or the error of a Cause.
type TemporaryError interface {
	error
	MayPass() bool
}

// MayPass reports whether the cause may disappear by itself.
func (f Finding) MayPass() bool {
	return slices.Contains([]ID{HostDown, BalancerDown, K0sStarting, CommandRunning, Upgrading}, f.ID)
}

// String returns the instruction, with the command on its own line.
func (a Action) String() string {
	if len(a.Command) == 0 {
		return a.Description
	}
	intro := "Then run"
	if a.Description != "" {
		intro = a.Description + ", run"
	}
	if len(a.Hosts) > 0 {
		intro += " this on " + List(a.Hosts)
	}
	return intro + ":\n  " + shell.Join(a.Command)
}

// Findings is a list in which the same finding on several hosts is one finding.
type Findings []Finding

func (list *Findings) add(findings ...Finding) {
	for _, f := range findings {
		i := slices.IndexFunc(*list, func(other Finding) bool { return other.ID == f.ID && other.pattern == f.pattern })
		if i < 0 {
			*list = append(*list, f)
			continue
		}
		first := &(*list)[i]
		first.Hosts = union(first.Hosts, f.Hosts)
		first.Message = strings.Replace(f.pattern, theHosts, List(first.Hosts), 1)
		first.Detail = cmp.Or(first.Detail, f.Detail)
		first.Fix, first.Otherwise = mergeActions(first.Fix, f.Fix), mergeActions(first.Otherwise, f.Otherwise)
	}
}

// mergeActions combines two fixes. An action that both have comes after everything that precedes it in either one.
func mergeActions(actions, more []Action) []Action {
	actions = slices.Clone(actions)
	for _, a := range more {
		i := slices.IndexFunc(actions, func(other Action) bool {
			return other.Description == a.Description && slices.Equal(other.Command, a.Command)
		})
		if i >= 0 {
			a.Hosts = union(actions[i].Hosts, a.Hosts)
			actions = slices.Delete(actions, i, i+1)
		}
		actions = append(actions, a)
	}
	return actions
}

func union(names, more []string) []string {
	names = slices.Clone(names)
	for _, name := range more {
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// With returns the findings that have one of these IDs.
func (list Findings) With(ids ...ID) Findings {
	return slices.DeleteFunc(slices.Clone(list), func(f Finding) bool { return !slices.Contains(ids, f.ID) })
}

// Without returns the findings that have none of these IDs.
func (list Findings) Without(ids ...ID) Findings {
	return slices.DeleteFunc(slices.Clone(list), func(f Finding) bool { return slices.Contains(ids, f.ID) })
}

// About returns the findings that name one of these hosts.
func (list Findings) About(names ...string) Findings {
	isNamed := func(host string) bool { return slices.Contains(names, host) }
	return slices.DeleteFunc(slices.Clone(list), func(f Finding) bool { return !slices.ContainsFunc(f.Hosts, isNamed) })
}

// Of returns the findings that have one of these severities.
func (list Findings) Of(severities ...Severity) Findings {
	return slices.DeleteFunc(slices.Clone(list), func(f Finding) bool { return !slices.Contains(severities, f.Severity) })
}

// Errors returns the findings that aren't warnings.
func (list Findings) Errors() []error {
	var errs []error
	for _, f := range list.Of(Problem, Unknown) {
		errs = append(errs, f)
	}
	return errs
}

// Selection is how the user has selected the cluster. The commands of a fix select it in the same way.
type Selection struct {
	File      string   `json:",omitempty"` // the cluster file; empty if the hosts come from the kubeconfig's cluster
	Paths     []string `json:",omitempty"` // values of -f, unless that's only File
	Flags     []string `json:",omitempty"` // for the kubeconfig and for SSH, with their values
	Balancers []string `json:",omitempty"` // values of --lb
}

// Command returns the command line for one of our commands, such as "eject".
func (s Selection) Command(name string, args ...string) []string {
	command := append([]string{"kubectl", "ha", name}, args...)
	for _, path := range s.Paths {
		command = append(command, "-f", path)
	}
	if len(s.Paths) == 0 && (s.File != "" || needsFile(name, args)) {
		command = append(command, "-f", cmp.Or(s.File, "FILE"))
	}
	for flag := range slices.Chunk(s.Flags, 2) {
		if hasFlag(name, flag[0]) {
			command = append(command, flag...)
		}
	}
	for _, lb := range s.Balancers {
		command = append(command, "--lb", lb)
	}
	return command
}

// needsFile reports whether one of our commands needs a cluster file. Only those that just read can do without.
func needsFile(name string, args []string) bool {
	if name != "etcd-members" {
		return name != "status"
	}
	return slices.ContainsFunc(args, func(arg string) bool {
		return slices.Contains([]string{"remove", "promote", "move-leader", "defrag", "disarm"}, arg)
	})
}

// hasFlag reports whether one of our commands has a flag from Selection.Flags.
func hasFlag(name, flag string) bool {
	switch flag {
	case "--context", "--cluster", "--user":
		return slices.Contains([]string{"status", "join", "eject", "backup", "etcd-members"}, name)
	case "--data-dir":
		return slices.Contains([]string{"status", "eject", "etcd-members"}, name)
	}
	return true
}

// Suggest appends the flags to the beginning of a command line, such as "kubectl ha backup verify 'my backup'".
func (s Selection) Suggest(command string) string {
	words := strings.Fields(command)
	flags := s.Command(words[2], words[3:]...)[len(words):]
	return strings.TrimSuffix(command+" "+shell.Join(flags), " ")
}

// unselected matches a suggested command from code that doesn't know the Selection.
var unselected = regexp.MustCompile("`(kubectl ha [a-z][^`\n]*) -f FILE`")

// Complete replaces "-f FILE" with the user's flags in all quoted commands of a text that end with it.
func (s Selection) Complete(text string) string {
	return unselected.ReplaceAllStringFunc(text, func(quoted string) string {
		return "`" + s.Suggest(unselected.FindStringSubmatch(quoted)[1]) + "`"
	})
}

// kubectl returns the command line for one of kubectl's own commands.
func (s Selection) kubectl(args ...string) []string {
	command := append([]string{"kubectl"}, args...)
	for flag := range slices.Chunk(s.Flags, 2) {
		if slices.Contains([]string{"--kubeconfig", "--context", "--cluster", "--user"}, flag[0]) {
			command = append(command, flag...)
		}
	}
	return command
}

func (s Selection) file() string { return cmp.Or(s.File, "the ConfigMap kubectl-ha") }
