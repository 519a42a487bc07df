package machine

import (
	"context"
	"errors"
	"path"
	"slices"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// Observed returns what the inspection has found out about the host.
func (m *Machine) Observed() health.Host {
	h := Observed(m.Entry.Conn, m.Facts, m.Problem)
	h.Folders, h.Leaving = foldersOf(m.Entry), m.Entry.Reset
	if m.Inspected {
		h.Service, h.Version = m.Facts.Services[m.ServiceName()], m.Facts.K0sVersion
		h.Disabled, h.HasBinary = slices.Contains(m.Facts.Disabled, m.ServiceName()), m.Facts.K0sPath != ""
		h.Unfinished.Hooks, h.Kubelet, h.LostCertificate = m.hooksPending, m.kubelet.certificate, m.kubelet.lostCertificate
		h.OtherIssuer, h.PreviousKey = m.kubelet.otherIssuer, m.kubelet.previousKey
		if h.Kubelet.Node != "" && h.Kubelet.Node != m.KubeletName() {
			h.Renamed = m.KubeletName()
		}
	}
	if m.Inspected && m.Entry.IsController() { // other hosts could claim the name of one
		h.Name = m.Name()
	}
	if m.Inspected && m.Entry.IsController() && (m.Entry.RunsKubelet() || m.HasKubelet()) {
		h.Node = m.KubeletName()
	}
	return h
}

// ObservedWorker returns what the inspection has found out about a worker, with its Node.
func (m *Machine) ObservedWorker(nodes []kube.Node, lb *config.LoadBalancer) health.Worker {
	w := health.Worker{Host: m.Observed()}
	if m.Inspected {
		w.Server, w.CA, w.Bypasses = m.kubelet.server, m.kubelet.ca, m.bypasses(lb)
	}
	if n := m.OwnNode(nodes); n != nil {
		w.Name, w.Node = n.Name, n.Name
	}
	if claimed := m.kubelet.certificate.Node; claimed != "" && claimed != m.Entry.NodeName() {
		listed := m.listedNode(nodes)
		w.NodeUnlisted = listed == nil || listed.Name != claimed
	}
	return w
}

// Checkup looks at the host's disks, and for the files that k0s needs to start. Those are its binary, these ones,
// and the keys that all controllers share.
func (m *Machine) Checkup(ctx context.Context, needed []config.NeededFile) (k0s.Checkup, error) {
	var files []string
	if args := m.Facts.K0sArgs; len(args) > 0 && path.IsAbs(args[0]) { // OpenRC's arguments lack the binary
		files = append(files, args[0])
	}
	for _, file := range needed {
		if !m.K0s.Creates(file.Path) {
			files = append(files, file.Path)
		}
	}
	if m.Entry.IsController() && !m.New {
		files = append(files, m.K0s.SharedFiles()...)
	}
	return m.K0s.Checkup(ctx, m.Conn, files)
}

// TrustsOtherCA reports whether a worker's kubelet trusts another cluster's CA, even if the rest of its inspection has
// failed.
func (m *Machine) TrustsOtherCA(id health.Identity) bool {
	return m.kubelet.ca != "" && !id.HasCA(m.kubelet.ca)
}

// Observed returns the state of a host from its facts, or from the problem that prevents getting them.
func Observed(conn config.Connection, facts *host.Facts, problem error) health.Host {
	if facts == nil && problem == nil { // the inspection ended before it got to this host
		problem = context.Canceled
	}
	h := health.Host{ID: conn.ID(), Name: conn.Address(), Target: conn.Address(), SSH: CauseOf(problem)}
	if problem != nil {
		return h
	}
	h.Addresses, h.InitSystem = facts.Addresses, facts.InitSystem
	h.ClockOffset, h.ClockOffsetError = facts.ClockOffset, facts.ClockOffsetError
	if facts.DiskFreeData != nil {
		h.Disk = &k0s.Disk{Path: "/var/lib", Free: *facts.DiskFreeData}
	}
	for _, service := range []string{"haproxy", "keepalived"} {
		if facts.Services[service] == "active" && slices.Contains(facts.Disabled, service) {
			h.NotAtBoot = append(h.NotAtBoot, service)
		}
	}
	return h
}

// CauseOf returns the cause for an error, or nil for nil.
func CauseOf(err error) *health.Cause {
	if err == nil {
		return nil
	}
	text := strings.Join(strings.Fields(err.Error()), " ") // with lines of its own, a host could imitate a fix
	if errors.Is(err, health.ErrReused) {
		return &health.Cause{Kind: health.Reused, Text: text}
	}
	_, unreachable := errors.AsType[*host.UnreachableError](err)
	if unreachable || errors.Is(err, host.ErrDisconnected) || errors.Is(err, context.DeadlineExceeded) {
		return &health.Cause{Kind: health.Unreachable, Text: text, Connected: !unreachable}
	}
	return &health.Cause{Kind: health.Failed, Text: text}
}
