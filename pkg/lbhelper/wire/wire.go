// Package wire defines the protocol between the syncer and the helper on the HAProxy host. The syncer starts the helper
// over SSH for each request. The helper reads the request from its standard input and writes a response to its standard
// output, both in JSON. The syncer can't send configuration syntax, ports, paths or settings. Those are in the host's
// policy.
package wire

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
)

// Limits for a message and its lists. The state of 64 servers in four backends takes about 60 kB.
const (
	maxRequest  = 64 << 10
	MaxResponse = 1 << 20
	MaxServers  = 256
	maxName     = 253
)

// Request is a request to the helper. Without Apply, the helper only reports the state of HAProxy.
type Request struct {
	Apply *Apply `json:"apply,omitempty"`
}

// Apply requests the servers that every backend should have.
type Apply struct {
	Servers []BackendServer `json:"servers"`
}

// BackendServer is one controller. It has a server line in each backend. The policy has the ports.
type BackendServer struct {
	Name    string     `json:"name"`
	Address netip.Addr `json:"address"`
	// Active servers receive traffic. The others only have a disabled server line.
	Active bool `json:"active"`
}

// Response is the helper's response. It has either a Report or an Error.
type Response struct {
	// Report is the state of HAProxy, after the changes.
	Report *Report `json:"report,omitempty"`
	// Actions describes the changes for people. It's empty if HAProxy was already up to date.
	Actions []string `json:"actions,omitempty"`
	Error   *Error   `json:"error,omitempty"`
}

// Removable returns how many of the healthy servers can be removed at once, given a percentage. One is always allowed.
func Removable(percent, up int) int { return max(1, percent*up/100) }

// Report is the state of one HAProxy.
type Report struct {
	// Managed says that the file contains the managed block. Slots are the server lines in it.
	Managed bool   `json:"managed"`
	Slots   []Slot `json:"slots,omitempty"`
	// Running says that HAProxy is running, with or without the managed block.
	Running bool `json:"running"`
	// Process is the running process, or nil if none has loaded the managed block.
	Process *Process `json:"process,omitempty"`
	// VirtualAddress moves between the load balancers. It's invalid if there's none. HasAddress says that this host has
	// it.
	VirtualAddress netip.Addr `json:"virtualAddress,omitzero"`
	HasAddress     bool       `json:"hasAddress,omitempty"`
	// CertificateExpiry is when the client certificate of the health checks expires. It's zero if there's none.
	CertificateExpiry time.Time `json:"certificateExpiry,omitzero"`
	// Servers are the servers in the managed backends of the running process, including unused ones.
	Servers []ServerState `json:"servers,omitempty"`
	// Networks can contain the addresses of new servers, according to the policy.
	Networks []netip.Prefix `json:"networks"`
	// MaxRemovalPercent is the percentage of healthy servers that one request can remove (see Removable).
	MaxRemovalPercent int `json:"maxRemovalPercent"`
}

// Slot is one server line in the file. An unused one has the zero address.
type Slot struct {
	Name    string     `json:"name"`
	Address netip.Addr `json:"address"`
	Enabled bool       `json:"enabled"`
}

// Process is a running HAProxy. If the PID changes or the uptime decreases, it was restarted or reloaded.
type Process struct {
	PID           int    `json:"pid"`
	Version       string `json:"version"`
	UptimeSeconds int64  `json:"uptimeSeconds"`
}

// ServerState is one server of the running process.
type ServerState struct {
	Backend string     `json:"backend"`
	Slot    string     `json:"slot"`
	Address netip.Addr `json:"address"`
	Port    int        `json:"port"`
	// Admin is ready, drain or maint.
	Admin string `json:"admin"`
	// Status is the same as on the statistics page. Check is the result of the last health check.
	Status string `json:"status"`
	Check  string `json:"check,omitempty"`
	// Up says that the server receives new connections.
	Up       bool `json:"up"`
	Unused   bool `json:"unused,omitempty"`
	Sessions int  `json:"sessions"`
}

// Kind classifies errors.
type Kind string

const (
	// Refused means that the policy forbids the change, or that it isn't safe. Trying again doesn't help.
	Refused Kind = "refused"
	// Busy means that something else is changing HAProxy.
	Busy Kind = "busy"
	// Stopped means that HAProxy isn't running. The helper doesn't start it, in case someone stopped it on purpose.
	Stopped Kind = "stopped"
	// Unchecked means that a server failed its health check. All other changes were made.
	Unchecked Kind = "unchecked"
	// Failed means any other error.
	Failed Kind = "failed"
)

// Error says why a request failed, or wasn't completed.
type Error struct {
	Kind    Kind   `json:"kind"`
	Message string `json:"message"`
}

func (e *Error) Error() string { return e.Message }

// KindOf returns the kind of an error from the helper, or an empty string for other errors.
func KindOf(err error) Kind {
	var answered *Error
	if errors.As(err, &answered) {
		return answered.Kind
	}
	return ""
}

// ReadRequest reads a request, and checks everything that doesn't depend on the policy. It must be a single JSON object
// without unknown fields.
func ReadRequest(r io.Reader) (*Request, error) {
	text, err := io.ReadAll(io.LimitReader(r, maxRequest+1))
	if err != nil {
		return nil, err
	}
	if len(text) > maxRequest {
		return nil, fmt.Errorf("the request is too long: the limit is %d bytes", maxRequest)
	}
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()
	request := &Request{}
	if err := decoder.Decode(request); err != nil {
		return nil, fmt.Errorf("%w: if the syncer and its helper have different versions, "+
			"run kubectl ha apply to update both", err)
	}
	if _, err := decoder.Token(); !errors.Is(err, io.EOF) {
		return nil, errors.New("unexpected data after the JSON object")
	}
	if request.Apply != nil {
		err = request.Apply.validate()
	}
	return request, err
}

func (a *Apply) validate() error {
	if len(a.Servers) > MaxServers {
		return fmt.Errorf("%d servers: the limit is %d", len(a.Servers), MaxServers)
	}
	var errs []error
	for _, s := range a.Servers {
		if len(s.Name) > maxName || !haproxy.ValidName(s.Name) {
			errs = append(errs, fmt.Errorf("server %q: the name can only have letters, digits and .:-_, "+
				"and up to %d characters", s.Name, maxName))
		}
		if !s.Address.IsValid() || s.Address.Zone() != "" || s.Address.Is4In6() {
			errs = append(errs, fmt.Errorf("server %q: %q isn't a valid address", s.Name, s.Address))
		}
	}
	return errors.Join(errs...)
}
