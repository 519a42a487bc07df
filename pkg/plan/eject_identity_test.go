package plan

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd/etcdtest"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// fileHost returns a controller in the file. Without a name, it's unreachable.
func fileHost(address, name string, others ...string) controller {
	c := controller{Host: health.Host{ID: "root@" + address + ":22", Name: cmp.Or(name, address), Target: address}}
	c.Listed, c.Address = true, netip.MustParseAddr(address)
	if name == "" {
		c.SSH = noRoute(address)
	}
	for _, a := range others {
		c.Addresses = append(c.Addresses, netip.MustParseAddr(a))
	}
	return c
}

// describeSources returns the sources as text.
func describeSources(found []identity) string {
	var texts []string
	for _, i := range found {
		switch {
		case i.host != nil:
			texts = append(texts, "host "+i.host.Target)
		case i.voter != nil:
			texts = append(texts, "member "+i.voter.String())
		case i.etcdMember != "":
			texts = append(texts, "EtcdMember "+i.etcdMember)
		}
	}
	slices.Sort(texts)
	return strings.Join(texts, ", ")
}

func TestIdentify(t *testing.T) {
	object := identityOfEtcdMember(kube.EtcdMember{Name: "cp3", PeerAddress: netip.MustParseAddr("10.0.0.3"), MemberID: "c3"})
	whole := []identity{
		identityOf(fileHost("10.0.0.1", "cp1", "172.17.0.1", "192.0.2.1")), identityOf(fileHost("10.0.0.2", "CP2", "172.17.0.1")),
		identityOf(fileHost("10.0.0.3", "")), // unreachable
		identityOfMember(etcdtest.Member(0xa1, "cp1", "10.0.0.1")), identityOfMember(etcdtest.Member(0xb2, "cp2", "10.0.0.2")),
		identityOfMember(etcdtest.Member(0xc3, "cp3", "10.0.0.3")),
		object,
	}
	const cp1, cp3 = "host 10.0.0.1, member cp1 (a1)", "EtcdMember cp3, host 10.0.0.3, member cp3 (c3)"
	// A reinstalled host with a new address, and the orphaned member that it left.
	twice := []identity{
		identityOf(fileHost("10.0.0.9", "cp3")), identityOfMember(etcdtest.Member(0xd4, "cp3", "10.0.0.9")),
		identityOfMember(etcdtest.Member(0xc3, "cp3", "10.0.0.3")),
	}
	// An EtcdMember whose host and member no longer exist.
	left := []identity{identityOfMember(etcdtest.Member(0xa1, "cp1", "10.0.0.1")), object}
	// A host with a new name and a new address. Its etcd has reported its member ID.
	renamed := identityOf(fileHost("10.0.0.8", "renamed"))
	renamed.member = 0xc3
	moved := []identity{renamed, identityOfMember(etcdtest.Member(0xa1, "cp1", "10.0.0.1")), identityOfMember(etcdtest.Member(0xc3, "cp3", "10.0.0.3")), object}
	for name, c := range map[string]struct {
		known    []identity
		argument string
		want     string
		says     string
	}{
		"hostname":                    {whole, "cp1", cp1, ""},
		"hostname in lower case":      {whole, "cp2", "host 10.0.0.2, member cp2 (b2)", ""},
		"name of an unreachable host": {whole, "cp3", cp3, ""},
		"address":                     {whole, "10.0.0.3", cp3, ""},
		"address in another notation": {whole, "::ffff:10.0.0.3", cp3, ""},
		"other address":               {whole, "192.0.2.1", cp1, ""},
		"member ID":                   {whole, "c3", cp3, ""},
		"member ID with 0x":           {whole, "0xA1", cp1, ""},
		"address of several hosts":    {whole, "172.17.0.1", "", "names more than one controller"},
		"unknown name":                {whole, "cp4", "", ""},
		"unknown member ID":           {whole, "d4", "", ""},
		"name of two members": {twice, "cp3", "",
			`"cp3" names more than one controller (etcd member cp3 (c3), etcd member cp3 (d4), root@10.0.0.9:22): give the address`},
		"orphaned member":                  {twice, "c3", "member cp3 (c3)", ""},
		"reinstalled host":                 {twice, "10.0.0.9", "host 10.0.0.9, member cp3 (d4)", ""},
		"leftover EtcdMember by name":      {left, "cp3", "EtcdMember cp3", ""},
		"leftover EtcdMember by address":   {left, "10.0.0.3", "EtcdMember cp3", ""},
		"leftover EtcdMember by member ID": {left, "c3", "EtcdMember cp3", ""},
		"renamed host by its new address":  {moved, "10.0.0.8", "EtcdMember cp3, host 10.0.0.8, member cp3 (c3)", ""},
		"member that never started":        {[]identity{identityOfMember(etcdtest.Learner(0xe5, "", "10.0.0.5"))}, "e5", "member unstarted member e5", ""},
	} {
		t.Run(name, func(t *testing.T) {
			found, err := identify(c.argument, c.known)
			if got := describeSources(found); got != c.want || c.says == "" && err != nil || c.says != "" && (err == nil || !strings.Contains(err.Error(), c.says)) {
				t.Errorf("got %q, %v", got, err)
			}
		})
	}
}

func TestK0sName(t *testing.T) {
	host, orphan := identityOf(fileHost("10.0.0.9", "cp3")), identityOfMember(etcdtest.Member(0xc3, "cp3", "10.0.0.3"))
	renamed, object := identityOf(fileHost("10.0.0.9", "renamed")), identityOfEtcdMember(kube.EtcdMember{Name: "cp3"})
	for name, c := range map[string]struct {
		found, others []identity
		want          string
	}{
		"name of its EtcdMember":         {[]identity{renamed, object}, []identity{orphan}, "cp3"},
		"name of its etcd member":        {[]identity{renamed, orphan}, nil, "cp3"},
		"hostname":                       {[]identity{host}, nil, "cp3"},
		"another host has the same name": {[]identity{orphan}, []identity{host, object}, ""},
	} {
		if got := k0sName(c.found, slices.Concat(c.found, c.others)); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// The host of a member that isn't in the cluster file has to show who it is.
func TestFindTargetVerifiesUnlistedHosts(t *testing.T) {
	removed := func(d draft) {
		*d.Snapshot = *After(d.Snapshot, LeaveEtcd{Removal{Target: Target{Member: draftMember(3)}}})
	}
	for name, c := range map[string]struct {
		change func(draft)
		trusts bool
	}{
		"it's the member":       {func(draft) {}, true},
		"its member is removed": {removed, true},
		"it has no data yet":    {func(d draft) { d.crash(3); dropData(d.cp(3)) }, true},
		"another member's data": {func(d draft) { d.crash(3); d.cp(3).Stored.Status.ID = 7 }, false},
		"unreadable data":       {func(d draft) { removed(d); d.cp(3).Stored = nil }, false},
		"another cluster":       {func(d draft) { d.cp(3).CA = "other" }, false},
		"another host":          {func(d draft) { d.cp(3).Addresses = nil }, false},
		"a worker with the CA":  {func(d draft) { d.crash(3); dropData(d.cp(3)); d.cp(3).Service = "absent" }, false},
		"unreachable":           {func(d draft) { d.powerOff(3) }, false},
	} {
		d := healthyDraft(3, 0)
		d.addObjects()
		d.cp(3).Listed = false
		c.change(d)
		target, err := FindTarget(d.Snapshot, "cp3", d.cp(3).Address, "")
		if err != nil || (target.HostID == "cp3") != c.trusts || (target.Doubt == "") != c.trusts || target.Listed {
			t.Errorf("%s: got %+v, %v", name, target, err)
		}
	}
}
