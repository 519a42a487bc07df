package health

import (
	"net/netip"
	"testing"
)

const (
	ourAddress   = "10.10.4.10"
	otherAddress = "10.10.9.9"
)

// identified returns the healthy snapshot with the addresses that an Identity compares.
func identified(t *testing.T) healthy {
	t.Helper()
	s := healthy{load(t, "testdata/healthy.json")}
	s.Address = Address{Host: ourAddress, Balancers: []string{"10.10.4.11"}, BalancerName: "control-plane"}
	for i := range s.Controllers {
		s.Controllers[i].Configured, s.Controllers[i].ExternalAddress = true, ourAddress
	}
	return s
}

// restoreCopy makes a controller that of a running restored copy.
func (s healthy) restoreCopy(i int) {
	view := s.Etcd.Views[s.Controllers[i].MemberID]
	view.Status.Cluster++
	s.Etcd.Views[view.Status.ID], s.Controllers[i].ExternalAddress = view, otherAddress
}

func TestWhoseController(t *testing.T) {
	external := func(address string) func(healthy) {
		return func(s healthy) { s.Controllers[0].ExternalAddress = address }
	}
	virtual := func(address string) func(healthy) {
		return func(s healthy) {
			s.Address = Address{Host: ourAddress, Internal: true, Virtual: []string{ourAddress}}
			s.Controllers[0].ExternalAddress, s.Controllers[0].VirtualAddresses = "api.example.com", []string{address}
		}
	}
	for name, c := range map[string]struct {
		change func(healthy)
		want   Ownership
	}{
		"ours":                            {func(healthy) {}, Ours},
		"new":                             {func(s healthy) { s.wipe(0) }, Ours},
		"another CA":                      {func(s healthy) { s.Controllers[0].CA = "other" }, Foreign},
		"another address":                 {func(s healthy) { s.Address.Host = otherAddress }, Elsewhere},
		"an interrupted change of it":     {external(otherAddress), Ours},
		"a running copy":                  {func(s healthy) { s.restoreCopy(0) }, Foreign},
		"a stopped copy":                  {func(s healthy) { s.restoreCopy(0); s.stop(0) }, Elsewhere},
		"our address in another form":     {external("::ffff:" + ourAddress), Ours},
		"the address of a load balancer":  {external("10.10.4.11"), Ours},
		"the address of a controller":     {external("10.10.1.2"), Ours},
		"no address":                      {external(""), Ours},
		"no address, and no other host":   {func(s healthy) { external("")(s); s.powerOff(1, 2) }, Elsewhere},
		"the only survivor":               {func(s healthy) { s.powerOff(1, 2) }, Ours},
		"the cluster file has no address": {func(s healthy) { external(otherAddress)(s); s.Address = Address{} }, Ours},
		"no address in the file, and no member": {func(s healthy) {
			s.stop(0)
			c := &s.Controllers[0]
			s.Address, c.ExternalAddress, c.Address, c.Stored = Address{}, otherAddress, netip.MustParseAddr("10.10.9.2"), nil
		}, Elsewhere},
		"our virtual address":     {virtual(ourAddress), Ours},
		"another virtual address": {virtual(otherAddress), Unproven},
		"no virtual address":      {virtual(""), Unproven},
	} {
		s := identified(t)
		c.change(s)
		id := s.Identity()
		if got := id.Controller(s.Controllers[0]); got.Ownership != c.want || (got.Reason == "") != (c.want == Ours) {
			t.Errorf("%s: got %+v, want %d", name, got, c.want)
		}
		if problems := id.CheckOneCluster(); (len(problems) == 1) != (c.want == Foreign) {
			t.Errorf("%s: got %v", name, problems)
		}
	}
}

func TestWhoseWorker(t *testing.T) {
	s := identified(t)
	id, ca := s.Identity(), s.CA()
	rotated := id
	rotated.CAs = []string{"new", ca}
	s.Address.Internal = true
	const ours, other = "https://" + ourAddress + ":6443", "https://" + otherAddress + ":6443"
	for name, c := range map[string]struct {
		id     Identity
		worker Worker
		want   Ownership
	}{
		"new":                     {id, Worker{}, Ours},
		"ours":                    {id, Worker{Server: ours, CA: ca}, Ours},
		"uses a controller":       {id, Worker{Server: "https://10.10.0.2:6443", CA: ca}, Ours},
		"another CA":              {id, Worker{Server: ours, CA: "other"}, Foreign},
		"the previous CA":         {rotated, Worker{Server: ours, CA: ca}, Ours},
		"no CA":                   {id, Worker{Server: ours}, Unproven},
		"another address":         {id, Worker{Server: other, CA: ca}, Unproven},
		"k0s's own load balancer": {s.Identity(), Worker{Server: other, CA: ca}, Ours},
		"no cluster":              {Identity{}, Worker{Server: ours, CA: ca}, Foreign},
		"the backup's":            {id.OfBackup("other"), Worker{Server: ours, CA: "other"}, Ours},
		"not the backup's":        {id.OfBackup("other"), Worker{Server: ours, CA: ca}, Foreign},
	} {
		if got := c.id.Worker(c.worker); got.Ownership != c.want {
			t.Errorf("%s: got %+v, want %d", name, got, c.want)
		}
	}
}

func TestWhoseServerAndKubeconfig(t *testing.T) {
	s := identified(t)
	s.powerOff(2)
	for name, c := range map[string]struct {
		ca, address        string
		server, kubeconfig Ownership
	}{
		"a controller":              {s.CA(), "10.10.0.2", Ours, Ours},
		"an unreachable controller": {s.CA(), "10.10.2.2", Ours, Ours},
		"only the load balancer":    {s.CA(), ourAddress, Elsewhere, Ours},
		"a restored copy":           {s.CA(), otherAddress, Elsewhere, Elsewhere},
		"another CA":                {"other", "10.10.0.2", Foreign, Foreign},
	} {
		id := s.Identity()
		if got := id.Server(c.ca, []netip.Addr{netip.MustParseAddr(c.address)}); got != c.server {
			t.Errorf("%s: got %d for the server, want %d", name, got, c.server)
		}
		if got := id.Kubeconfig(c.ca, c.address); got != c.kubeconfig {
			t.Errorf("%s: got %d for the kubeconfig, want %d", name, got, c.kubeconfig)
		}
	}
}

func TestWhoseBalancer(t *testing.T) {
	s := identified(t)
	ca, ours, other := s.CA(), s.Controllers[0].Address, netip.MustParseAddr(otherAddress)
	setup := func(issuer string, servers ...netip.Addr) BalancerSetup {
		block := &ManagedBlock{Name: "control-plane", UsesCA: issuer != "", Servers: servers}
		return BalancerSetup{Issuer: issuer, Block: block}
	}
	for name, c := range map[string]struct {
		setup BalancerSetup
		want  Ownership
	}{
		"new":                           {BalancerSetup{}, Ours},
		"ours":                          {setup(ca, ours), Ours},
		"an outdated server":            {setup(ca, ours, other), Ours},
		"a restored copy":               {setup(ca, other), Elsewhere},
		"another CA":                    {setup("other", ours), Foreign},
		"no CA":                         {setup("", ours), Ours},
		"no CA, and an outdated server": {setup("", ours, other), Elsewhere},
		"another name":                  {BalancerSetup{Block: &ManagedBlock{Name: "other"}}, Unproven},
		"an invalid block":              {BalancerSetup{Unreadable: true}, Unproven},
		"only our CA":                   {BalancerSetup{Issuer: ca}, Ours},
		"only another CA":               {BalancerSetup{Issuer: "other"}, Unproven},
	} {
		if got := s.Identity().Balancer(c.setup); got.Ownership != c.want {
			t.Errorf("%s: got %+v, want %d", name, got, c.want)
		}
	}
}

func TestDiagnoseFindsRestoredCopy(t *testing.T) {
	s := identified(t)
	s.restoreCopy(2)
	if found := Diagnose(s.Snapshot).Findings.With(OtherCluster); len(found.About("cp3")) != 1 || len(found) != 1 {
		t.Errorf("got %v", found)
	}
}
