package haproxy

import (
	"fmt"
	"slices"
	"strings"
)

// ActionKind says what an Action does.
type ActionKind string

const (
	// ActBackup copies the file before the user's sections are replaced.
	ActBackup ActionKind = "backup"
	// ActWrite validates the new file, then replaces the old one.
	ActWrite ActionKind = "write"
	// ActReload reloads HAProxy. ActStart starts it and enables it at boot.
	ActReload ActionKind = "reload"
	ActStart  ActionKind = "start"
	// ActAddress sets the address of an unused server line to a controller. ActFree resets it.
	ActAddress ActionKind = "address"
	ActFree    ActionKind = "free"
	// ActCheck starts a server's health checks without sending it traffic. ActWait waits until they pass.
	ActCheck ActionKind = "check"
	ActWait  ActionKind = "wait"
	// ActReady, ActDrain and ActMaint set a server's state. ActDrain and ActMaint fail for the last server of a backend.
	ActReady ActionKind = "ready"
	ActDrain ActionKind = "drain"
	ActMaint ActionKind = "maint"
)

// Line is one server line of the running HAProxy.
type Line struct {
	Backend, Slot string
	// Port of that backend's servers.
	Port int
}

func (l Line) String() string { return l.Backend + "/" + l.Slot }

// Action is one step of a Plan. It's safe to repeat.
type Action struct {
	Kind ActionKind
	// Server is the controller that a runtime step changes.
	Server BackendServer
	// Lines are the server lines that a runtime step changes.
	Lines []Line
	// Slots are the server lines to write, for ActWrite.
	Slots []Slot
	// BeforeReload says that the ActWrite takes effect with the next reload.
	BeforeReload bool
	// Text has details for people, such as the server lines, the new content or the reason for a reload.
	Text string
}

// String describes the action in one line.
func (a Action) String() string {
	label := serverLabel(a.Server)
	switch a.Kind {
	case ActBackup:
		return "back up " + a.Text
	case ActWrite:
		return "write " + a.Text
	case ActReload:
		return "reload HAProxy, because " + a.Text
	case ActStart:
		return "start HAProxy and enable it at boot"
	case ActAddress:
		return fmt.Sprintf("%s: set the address of %s", label, a.Text)
	case ActFree:
		return fmt.Sprintf("%s: free %s", label, a.Text)
	case ActCheck:
		return fmt.Sprintf("%s: start health checks on %s, without traffic", label, a.Text)
	case ActWait:
		return fmt.Sprintf("%s: wait for the health checks on %s", label, a.Text)
	case ActReady:
		return fmt.Sprintf("%s: send traffic to %s", label, a.Text)
	case ActDrain:
		return fmt.Sprintf("%s: drain %s", label, a.Text)
	case ActMaint:
		return fmt.Sprintf("%s: put %s into maintenance mode", label, a.Text)
	}
	return string(a.Kind)
}

// describeLines names the server lines, in short if it's the same one in every backend.
func describeLines(lines []Line, backends []Backend) string {
	other := func(l Line) bool { return l.Slot != lines[0].Slot }
	if len(lines) == len(backends) && !slices.ContainsFunc(lines, other) {
		return "server " + lines[0].Slot + " in every backend"
	}
	texts := make([]string, len(lines))
	for i, l := range lines {
		texts[i] = l.String()
	}
	return strings.Join(texts, ", ")
}

func serverLabel(s BackendServer) string {
	switch {
	case s.Address.IsValid() && s.Name != "" && s.Name != s.Address.String():
		return fmt.Sprintf("%s (%s)", s.Name, s.Address)
	case s.Address.IsValid():
		return s.Address.String()
	}
	return s.Name
}
