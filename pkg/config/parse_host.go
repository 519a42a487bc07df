package config

import (
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/kubectl-ha/kubectl-ha/pkg/ipaddr"
)

// checkFields applies the host's install flags, and checks its fields against each other.
func (h *HostEntry) checkFields(f fields, c *Cluster) {
	h.Line = f.line
	h.written = writtenBelow(f.value, func(_ string, n *yaml.Node) string { return n.Value })
	applyInstallFlags(f, h, c)
	if h.NoTaints && h.Role != RoleControllerWorker && h.Role != "" {
		failNoTaints(f.at("noTaints"), h.Role)
	}
	if h.UseExistingK0s {
		for _, name := range []string{"uploadBinary", "k0sBinaryPath", "k0sDownloadURL"} {
			if other := f.at(name); other.present() && (name != "uploadBinary" || h.UploadBinary) {
				other.fail("conflicts with useExistingK0s: remove one of the two")
			}
		}
	}
}

func (h *HostEntry) readWinRM(v value) {
	v.expect(form{kind: formIgnored})
	if v.present() {
		h.leaveWindows(v)
	}
}

func (h *HostEntry) readOS(v value) {
	switch s := v.str(); {
	case strings.EqualFold(s, "windows"):
		h.leaveWindows(v)
	case s != "":
		v.warn("ignored: %s", onlyOtherTools)
	}
}

func (h *HostEntry) leaveWindows(v value) {
	h.leave = true
	if h.Role == RoleWorker {
		v.warn("Windows isn't supported, so all commands leave this worker alone")
	} else {
		v.fail("Windows hosts can only be workers")
	}
}

// read reads the hooks in the order in which k0sctl runs them.
func (h *Hooks) read(v value) {
	v.expect(form{kind: formMap})
	commands := map[string][]string{}
	for _, action := range v.entries() {
		for _, stage := range action.entries() {
			name := action.name + "." + stage.name
			commands[name] = stage.texts()
			if difference := hookDifference(name); difference != "" && len(commands[name]) > 0 {
				stage.warnOnce(difference)
			}
		}
	}
	before, after := slices.Concat(commands["connect.after"], commands["apply.before"]), commands["apply.after"]
	h.Before, h.After = slices.Concat(before, commands["install.before"]), slices.Concat(commands["install.after"], after)
	h.BeforeUpgrade = slices.Concat(before, commands["upgrade.before"])
	h.AfterUpgrade = slices.Concat(commands["upgrade.after"], after)
	h.BeforeReset, h.AfterReset = commands["reset.before"], commands["reset.after"]
}

// hookDifference says how we treat a hook differently from k0sctl. It returns "" if we don't.
func hookDifference(name string) string {
	switch action, _, _ := strings.Cut(name, "."); name {
	case "install.before", "install.after":
		return ""
	case "connect.after", "apply.before", "apply.after":
		return action + " hooks only run on hosts that are set up or changed, but k0sctl runs them every time"
	case "upgrade.before", "upgrade.after":
		return "upgrade hooks also run if only a host's settings change, but k0sctl only runs them for an upgrade"
	case "reset.before", "reset.after":
		return "unlike with k0sctl, reset hooks run after k0s has stopped, and not if you delete the whole cluster"
	case "backup.before", "backup.after":
		return "ignored: unlike with k0sctl, backups run no hooks"
	}
	return "ignored: there's no hook " + name + ": use before or after of apply, install, upgrade or reset"
}

func (h *Hooks) write() any {
	return func(m mapping) {
		action := func(name string, before, after []string) {
			nestedField(m, name, func(m mapping) {
				m.field("before", nil, func() any { return before })
				m.field("after", nil, func() any { return after })
			})
		}
		action("install", h.Before, h.After)
		action("upgrade", h.BeforeUpgrade, h.AfterUpgrade)
		action("reset", h.BeforeReset, h.AfterReset)
	}
}

func (v value) role() Role {
	v.expect(form{kind: formWord, words: []string{string(RoleController), string(RoleControllerWorker),
		string(RoleWorker)}})
	s, ok := v.required("use controller, controller+worker or worker")
	if !ok {
		return ""
	}
	switch role := Role(s); role {
	case RoleController, RoleControllerWorker, RoleWorker:
		return role
	case RoleSingle:
		failSingle(v)
	default:
		v.fail("%q isn't a role: use controller, controller+worker or worker", s)
	}
	return ""
}

func failNoTaints(v value, role Role) {
	v.fail("this has no effect with the role %s: use the role controller+worker, or remove it", role)
}

func failSingle(v value) {
	v.fail("other controllers can't join a single node, because its data is in SQLite, which k0s can't convert to " +
		"etcd: set up new hosts with the role controller+worker and noTaints: true")
}

func (v value) networkInterface() string {
	s := v.str()
	if s != "" && !regexp.MustCompile(`^[^\s/]{1,15}$`).MatchString(s) {
		v.fail("%q isn't a network interface: use a name such as eth0", s)
	}
	return s
}

func (v value) peerAddress() string {
	s := ipaddr.WithoutBrackets(v.str())
	if s == "" {
		return ""
	}
	if err := checkPeer(s); err != nil {
		v.fail("%v", err)
		return ""
	}
	return ipaddr.Canonical(s)
}

// stateDir parses a directory for k0s's data.
func (v value) stateDir() string { return v.checkStateDir(v.str()) }

// checkStateDir checks a directory for k0s's data. It rejects "/", because `k0s reset` deletes everything in this
// directory.
func (v value) checkStateDir(s string) string {
	v.checkRemote(s)
	if strings.Trim(s, "/.") == "" && s != "" {
		v.fail("%q isn't allowed, because `k0s reset` deletes this directory: use a separate one", s)
	}
	return s
}

func (v value) hostname() string {
	s := v.str()
	if s != "" && (!IsHostName(s) || strings.HasSuffix(s, ".") || strings.Contains(s, "_")) {
		v.fail("%q isn't a valid hostname: use letters, digits, dots and dashes", s)
	}
	return s
}

func (v value) downloadURL() string {
	s := v.str()
	if s == "" {
		return ""
	}
	// Remove percent signs, because url.Parse doesn't accept k0sctl's placeholders, such as %v.
	if _, err := url.Parse(strings.ReplaceAll(s, "%", "")); err != nil || !isURL(s) {
		v.fail("not a URL: use one that starts with https://")
	}
	return s
}

func (v value) environment() map[string]string {
	v.expect(form{kind: formMap})
	entries := v.entries()
	if len(entries) == 0 {
		return nil
	}
	environment := make(map[string]string, len(entries))
	for _, e := range entries {
		if variableName(e.name) != e.name {
			e.fail("%q isn't a valid name for an environment variable: use letters, digits and underscores", e.name)
		}
		environment[e.name] = e.str()
		if strings.ContainsAny(environment[e.name], "\n\r") {
			e.fail("the value has several lines: use a single line")
		}
	}
	return environment
}

// source parses the source of a file to upload: a path on the user's machine, or a URL.
func (v value) source() string {
	if s := v.str(); isURL(s) {
		return s
	}
	return v.local()
}

func isURL(s string) bool { return strings.Contains(s, "://") }

func (u *UploadFile) checkFields(f fields) {
	u.Line = f.line
	if strings.TrimSpace(u.Data) == "" || u.IsURL() {
		u.Data = ""
	} else {
		u.Source = "" // as in k0sctl, data takes precedence over a local file
	}
	switch {
	case f.lost:
		return
	case u.Source == "" && u.Data == "":
		f.fail("the file has no content: add src or data")
	}
	switch {
	case u.Dst == "" && u.DstDir == "":
		f.fail("the file has no destination: add dst or dstDir")
	case u.Dst == "" && u.Data != "" && u.Name == "":
		f.at("data").fail("the file has no name: add name, or use dst instead of dstDir")
	}
}

// permissions parses a file mode. Like k0sctl, it rejects 644 without a leading zero, because YAML treats that as a
// decimal number, which would be the mode 1204.
func (v value) permissions() string {
	v.expect(form{kind: formText})
	text, tag, ok := v.scalar()
	if !ok || tag == "!!null" || text == "" {
		return ""
	}
	mode, err := strconv.ParseUint(strings.TrimPrefix(text, "0o"), 8, 32)
	if tag == "!!int" {
		mode, err = strconv.ParseUint(text, 0, 32)
	}
	if err != nil || mode > 0o7777 || mode&0o400 == 0 {
		v.fail("%q isn't a file mode: use an octal number such as 0644", text)
		return ""
	}
	return fmt.Sprintf("%04o", mode)
}

func (v value) owner() string {
	s := v.str()
	if s != "" && !regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9_.-]*\$?$`).MatchString(s) {
		v.fail("%q isn't a valid user or group name", s)
	}
	return s
}
