package simulator

import (
	"bytes"
	"cmp"
	"fmt"
	"strings"
)

// narrator writes a scenario's story. Without a builder, it does nothing.
type narrator struct {
	story *bytes.Buffer
	depth int
}

func (n *narrator) tell(format string, args ...any) {
	if n.story == nil {
		return
	}
	for line := range strings.Lines(fmt.Sprintf(format, args...) + "\n") {
		n.story.WriteString(strings.Repeat("    ", n.depth) + line)
	}
}

// section returns a function that replaces what's told from now on with a summary, unless that's nothing.
func (n *narrator) section() (summarize func(format string, args ...any)) {
	if n.story == nil {
		return n.tell
	}
	begin := n.story.Len()
	return func(format string, args ...any) {
		if n.story.Len() > begin {
			n.story.Truncate(begin)
			n.tell(format, args...)
		}
	}
}

func (n *narrator) indent() (unindent func()) {
	n.depth++
	return func() { n.depth-- }
}

func (n *narrator) mute() (unmute func()) {
	story := n.story
	n.story = nil
	return func() { n.story = story }
}

func firstLine(text string) string {
	line, _, _ := strings.Cut(text, "\n")
	return line
}

func indented(text string) string {
	return "    " + strings.ReplaceAll(strings.TrimSpace(text), "\n", "\n    ")
}

func (c *cluster) String() string {
	text := fmt.Sprintf("%s.yaml: %v with %s", c.name, c.file.hosts(), c.file.kind)
	if c.file.address.IsValid() {
		text += " at " + c.file.address.String()
	}
	if c.file.syncer {
		text += ", and the syncer"
	}
	if len(c.file.leaving) > 0 {
		text += fmt.Sprint("; reset: ", c.file.leaving)
	}
	return text
}

// describe has a line for each file and each host. Rules 5 and 6 compare these texts, so they have everything that a
// command or a fix can change, but nothing that changes all the time, such as etcd's index.
func (w *world) describe() string {
	var text strings.Builder
	for _, c := range w.clusters {
		text.WriteString(c.String() + "\n")
	}
	for _, h := range w.hosts {
		text.WriteString(h.name + " " + h.address.String() + ":")
		h.describe(&text)
		text.WriteString("\n")
		if h.leader == h {
			h.data.describe(&text)
		}
	}
	return text.String()
}

// noter returns a function that adds a note to a text if a condition is true.
func noter(text *strings.Builder) func(bool, string, ...any) {
	return func(applies bool, format string, args ...any) {
		if applies {
			text.WriteByte(' ')
			fmt.Fprintf(text, format, args...)
		}
	}
}

func (h *host) describe(text *strings.Builder) {
	note := noter(text)
	note(h.lost, "lost")
	note(h.off, "off")
	note(h.network != usersNetwork, "cut-off")
	note(h.noSSH, "no-SSH")
	note(h.firewalled, "firewalled")
	note(h.outOfService, "out-of-service")
	note(h.installed && !h.running, "stopped")
	note(h.installed && !h.enabled, "disabled")
	note(h.running || h.proxy.running, "running")
	note(h.serves(), "serving")
	note(h.ca != "", "%s", h.ca)
	note(h.signs() != h.ca && h.role == controller, "signs=%s", h.keys.signs)
	note(h.keys.trusts != "", "trusts=%s", h.keys.trusts)
	note(h.keys.partial, "partial-keys")
	note(h.keys.record.Rotation != nil, "rotation=%v", h.keys.record.Rotation)
	note(h.keys.record.CleansUp != "", "cleans-up")
	note(h.kubelet && cmp.Or(h.keys.issuer, h.ca) != h.ca, "kubelet=%s", h.keys.issuer)
	note(h.kubelet && h.hasOtherIssuer(), "kubelet-trusts=%s", h.keys.kubeletCA)
	note(h.outdated, "outdated")
	note(h.previous != nil, "updating")
	note(h.token != nil, "token")
	note(h.server.IsValid(), "server=%s", h.server)
	note(h.config.external.IsValid(), "external=%s", h.config.external)
	note(h.config.unicast, "peers=%v", h.config.peers)
	note(h.config.unicast && !h.config.balances, "not-balancing")
	if d := h.data; d != nil {
		var members []string
		for _, m := range d.members {
			if members = append(members, m.name); m.learner {
				members[len(members)-1] += "(learner)"
			}
		}
		note(true, "etcd=%d/%d members=%v writes=%v", d.cluster, d.history, members, d.writes.numbers())
		if c := d.checkpoint; c != nil {
			note(true, "checkpoint")
			note(c.Isolated, "isolated")
			note(c.Restoring, "restoring")
			note(c.Backup != nil, "of=%s", c.Backup)
			note(c.Joining != nil, "joining=%v", c.Joining)
		}
	}
	note(h.hasKept, "kept=%v", h.kept.numbers())
	note(h.proxy.installed && !h.proxy.configured, "unconfigured")
	note(len(h.proxy.addresses()) > 0, "virtual=%s", h.proxy.addresses())
	for _, s := range h.proxy.servers {
		note(s.enabled, "%s", s.address)
		note(!s.enabled, "(%s)", s.address)
	}
}

func (o objects) describe(text *strings.Builder) {
	note := noter(text)
	text.WriteString("    API:")
	for _, n := range o.nodes {
		note(true, "node/%s", n.host)
		note(n.mark != "", "(marked)")
		note(n.cordoned, "(cordoned)")
		note(n.awaitsRestart, "(awaits restart)")
		note(n.runsSyncer, "(syncer)")
	}
	for _, m := range o.etcdMembers {
		note(true, "etcdmember/%s", m.host)
		note(m.mark != "", "(marked)")
	}
	note(o.tokens != nil, "tokens")
	note(len(o.maintenance.Balancers) > 0, "marked=%v", o.maintenance.Balancers)
	note(o.maintenance.Reboot.Request != "", "rebooted=%v", o.maintenance.Reboot.Done)
	note(o.lease != nil, "lease")
	note(o.saved.address.IsValid(), "configmap=%v", o.saved.balancers)
	note(o.syncer != nil, "syncer=%v", o.syncer)
	text.WriteString("\n")
}
