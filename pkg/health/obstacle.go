package health

import "slices"

// Obstacles returns the findings because of which a command that changes the control plane has to refuse, such as
// "ha-join". A finding never prevents the command that its fix begins with. Commands have more checks of their own.
func Obstacles(s *Snapshot, command string) Findings {
	if command == "ha-init" && s.CA() == "" { // there's no quorum to lose, and its own checks list all problems at once
		return nil
	}
	// These keep any command from working on all controllers. ha-eject can still remove one of them.
	ids := []ID{CertificateExpired, CAExpired, AddressChanged, AddressWrong, ConfigInvalid, ServiceMissing, DataLost}
	switch command {
	case "ha-eject":
		ids = nil
	case "ha-init", "ha-update":
		ids = append(ids, HostDown, MemberRemoved)
	}
	// Without a quorum, everything that has caused that is in the way.
	if !s.Etcd.HasQuorum() {
		ids = append(ids, HostDown, DiskFull, CertificateExpired, CAExpired, AddressChanged, DataLost, EtcdDown, EtcdIsolated)
	}
	if !s.Etcd.HasQuorum() && command != "ha-init" { // it starts k0s
		ids = append(ids, NoControlPlane, K0sStopped, Interrupted)
	}
	if ids = append(ids, EtcdCorrupt); command != "ha-update" { // it raises the quota
		ids = append(ids, EtcdFull)
	}
	controllers := *s
	controllers.Workers, controllers.Endpoint = nil, nil // commands can continue without some of those
	return slices.DeleteFunc(Diagnose(&controllers).Findings.Of(Problem).With(ids...), func(f Finding) bool {
		return firstCommand(f.Fix) == command || firstCommand(f.Otherwise) == command
	})
}

// firstCommand returns the name of the first of our commands among the actions, or "".
func firstCommand(actions []Action) string {
	for _, a := range actions {
		if len(a.Command) > 1 && a.Command[0] == "kubectl" {
			return a.Command[1]
		}
	}
	return ""
}
