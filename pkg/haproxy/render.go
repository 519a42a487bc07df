package haproxy

import (
	"bytes"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
)

// Timings of the health checks, measured with HAProxy 2.6 and a real control plane: HAProxy stops using a killed server
// after 1.2 s and a frozen one after 4 s. No connection fails in the meantime, thanks to redispatch. During a leader
// election, /readyz fails once or twice on healthy servers, so it takes three failures to mark a server DOWN.
const checkTimings = "inter 1s fastinter 500ms downinter 1s fall 3 rise 2"

// neutralServer overrides what a `default-server` line in the user's defaults section could do to our servers: encrypt
// connections again, send a PROXY header, limit connections, or delay a server that has just become ready.
const neutralServer = "no-ssl no-send-proxy no-send-proxy-v2 no-check-send-proxy no-backup maxconn 0 slowstart 0"

// longTimeout keeps idle watches and tunnels open for a day, as in k0s's HAProxy guide.
const longTimeout = "86400s"

// finTimeout closes idle connections that one side has closed, but the other never will, for example after a power
// loss. Otherwise, longTimeout would apply, and each drain of that server would wait for them. In HAProxy 2.6,
// `shutdown sessions` skips connections that the client has closed. The value is from the example for `timeout tunnel`
// in HAProxy's manual.
const finTimeout = "30s"

// Render returns the managed block with its markers and LF line endings. The same input always results in the same
// block. It's valid for HAProxy 2.2 to 3.x.
//
// The block never contains a defaults section, because that would also apply to sections after the block. Instead, each
// section sets everything that the user's defaults could change: mode, timeouts, retries, balance, check, log format
// and state file. Some options such as `option forwardfor` can't be overridden. HAProxy ignores them in TCP mode and
// prints a warning.
func Render(spec Spec, slots []Slot) []byte {
	w := &blockWriter{}
	w.line("%s %s", beginMarker, spec.Name)
	w.line("# Written by kubectl-ha, which overwrites all changes between BEGIN and END. Edit the LoadBalancer " +
		"document in your")
	w.line("# cluster file instead, and run kubectl ha apply again.")
	w.section("global", "")
	w.set("stats socket %s mode 600 level admin expose-fd listeners", spec.SocketPath)

	w.frontend(spec, KubeAPIFrontend, spec.Ports.KubeAPI)
	if spec.Check == CheckReadyz {
		// If no API server is ready, for example because etcd has lost its quorum, use any that responds.
		w.set("use_backend %s if { nbsrv(%s) eq 0 }", KubeAPIOpenBackend, KubeAPIBackend)
	}
	w.set("default_backend %s", KubeAPIBackend)
	if spec.Ports.Konnectivity != 0 {
		w.frontend(spec, KonnectivityFrontend, spec.Ports.Konnectivity)
		w.set("default_backend %s", KonnectivityBackend)
	}
	w.frontend(spec, ControllerJoinFrontend, spec.Ports.ControllerJoin)
	w.set("default_backend %s", ControllerJoinBackend)

	for _, backend := range spec.Backends() {
		w.backend(spec, backend)
		for _, slot := range slots {
			w.set("%s", serverLine(spec, backend, slot))
		}
	}
	if spec.StatsListen != "" {
		w.section("frontend", StatsSection)
		w.set("bind %s", spec.StatsListen)
		w.set("mode http")
		w.set("timeout client 30s")
		w.set("stats enable")
		w.set("stats uri /")
	}
	w.line("%s %s", endMarker, spec.Name)
	return w.Bytes()
}

// blockWriter writes the lines of a block.
type blockWriter struct{ bytes.Buffer }

func (w *blockWriter) line(format string, args ...any) { fmt.Fprintf(w, format+"\n", args...) }

func (w *blockWriter) set(format string, args ...any) { w.line("    "+format, args...) }

func (w *blockWriter) section(keyword, name string) {
	w.line("")
	w.line("%s", strings.TrimSpace(keyword+" "+name))
}

func (w *blockWriter) frontend(spec Spec, name string, port int) {
	w.section("frontend", name)
	bind := bindText(spec.Bind, port)
	if name == KonnectivityFrontend {
		// If a virtual address moves away from a running HAProxy, the agents can't close their connections. API servers would
		// keep using those, so kubectl logs would fail until Linux gives up after 15 minutes.
		bind += " tcp-ut 20s"
	}
	w.set("bind %s", bind)
	w.set("mode tcp")
	if !spec.NoLog {
		w.set("option tcplog")
	}
	w.set("timeout client %s", longTimeout)
	w.set("timeout client-fin %s", finTimeout)
}

func (w *blockWriter) backend(spec Spec, backend Backend) {
	w.section("backend", backend.Name)
	w.set("mode tcp")
	w.set("balance %s", spec.Balance)
	w.set("option redispatch 1")
	w.set("retries 3")
	w.set("timeout connect 1s")
	w.set("timeout check 1s")
	w.set("timeout queue 5s")
	w.set("timeout server %s", longTimeout)
	w.set("timeout server-fin %s", finTimeout)
	w.set("timeout tunnel %s", longTimeout)
	// A state file would override the addresses and states in the block.
	w.set("load-server-state-from-file none")
	check := "check check-ssl verify none"
	switch {
	case spec.asksReadyz(backend):
		w.httpCheck("/readyz", 200)
		if spec.CAFile != "" {
			// Every API server's certificate contains the name "kubernetes".
			check = "check check-ssl verify required ca-file " + spec.CAFile +
				" verifyhost kubernetes check-sni kubernetes"
		}
	case spec.Check == CheckReadyz && backend.Name == ControllerJoinBackend:
		// Without a token, a healthy join API returns 401.
		w.httpCheck("/v1beta1/ca", 401)
	default:
		// This rule overrides any in the user's defaults. With check-ssl, it's a TLS handshake.
		w.set("option tcp-check")
		w.set("tcp-check connect default")
	}
	w.set("default-server %s", neutralServer)
	w.set("default-server %s", check)
	w.set("default-server %s", checkTimings)
}

func (w *blockWriter) httpCheck(path string, status int) {
	w.set("option httpchk")
	w.set("http-check send meth GET uri %s ver HTTP/1.1 hdr Host kubernetes", path)
	w.set("http-check expect status %d", status)
}

// asksReadyz says whether HAProxy checks /readyz on the backend's servers.
func (s Spec) asksReadyz(backend Backend) bool {
	return s.Check == CheckReadyz && backend.Name == KubeAPIBackend
}

// serverLine returns the server line of a slot in a backend.
func serverLine(spec Spec, backend Backend, slot Slot) string {
	address := fmt.Sprintf("%s:%d", SpareHost, SparePort)
	if slot.Used() {
		address = netip.AddrPortFrom(slot.Address.Unmap(), uint16(backend.Port)).String()
	}
	text := fmt.Sprintf("server %s %s", slot.Name, address)
	if spec.asksReadyz(backend) {
		// Early releases of HAProxy 2.4 ignore a certificate in default-server.
		text += " crt " + spec.ClientFile
	}
	if !slot.Used() || !slot.Enabled {
		text += " disabled"
	}
	return text
}

// bindText returns the address for a bind line (see Spec.Bind).
func bindText(address netip.Addr, port int) string {
	if !address.IsValid() {
		return ":" + strconv.Itoa(port)
	}
	text := net.JoinHostPort(address.String(), strconv.Itoa(port))
	if address == netip.IPv6Unspecified() {
		text += " v4v6"
	}
	return text
}
