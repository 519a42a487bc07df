package machine

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// factsOf returns the facts of a host with a default route through eth0. Each interface is a text such as "eth0 10.0.0.5/24 fd00::5/64".
func factsOf(privateUplink string, interfaces ...string) *host.Facts {
	facts := &host.Facts{Uplink: "eth0", PrivateUplink: privateUplink, Interfaces: map[string][]netip.Prefix{}}
	for _, text := range interfaces {
		fields := strings.Fields(text)
		for _, address := range fields[1:] {
			prefix := netip.MustParsePrefix(address)
			facts.Interfaces[fields[0]] = append(facts.Interfaces[fields[0]], prefix)
			facts.Addresses = append(facts.Addresses, prefix.Addr())
		}
	}
	return facts
}

func ssh(address string) config.Connection {
	return config.Connection{SSH: &config.SSH{Address: address}}
}

func TestClusterAddress(t *testing.T) {
	const public = "eth0 198.51.100.5/24"
	two := factsOf("", public, "eth1 10.0.0.5/24 fd00::5/64")
	routed := factsOf("eth1", public, "eth1 10.0.0.5/24")
	virtualBox := factsOf("eth0", "eth0 10.0.2.15/24", "eth1 192.168.56.11/24")
	for name, c := range map[string]struct {
		facts *host.Facts
		host  config.HostEntry
		want  string // or the error
	}{
		"connection":                     {two, config.HostEntry{Conn: ssh("198.51.100.5")}, "198.51.100.5"},
		"IPv6 connection":                {two, config.HostEntry{Conn: ssh("fd00:0:0::5")}, "fd00::5"},
		"privateAddress":                 {routed, config.HostEntry{Conn: ssh("198.51.100.5"), PrivateAddress: "10.10.0.2"}, "10.10.0.2"},
		"IPv4 written as IPv6":           {routed, config.HostEntry{PrivateAddress: "::ffff:10.10.0.2"}, "10.10.0.2"},
		"privateAddress and interface":   {two, config.HostEntry{PrivateInterface: "eth9", PrivateAddress: "10.10.0.2"}, "10.10.0.2"},
		"privateInterface":               {two, config.HostEntry{Conn: ssh("198.51.100.5"), PrivateInterface: "eth1"}, "10.0.0.5"},
		"SSH uses the privateInterface":  {two, config.HostEntry{Conn: ssh("fd00::5"), PrivateInterface: "eth1"}, "fd00::5"},
		"public privateInterface":        {two, config.HostEntry{Conn: ssh("10.0.0.5"), PrivateInterface: "eth0"}, "198.51.100.5"},
		"unknown interface":              {two, config.HostEntry{Conn: ssh("10.0.0.5"), PrivateInterface: "eth9"}, "the interface eth9 has no address: correct privateInterface"},
		"link-local address":             {factsOf("", "eth2 fe80::1/64"), config.HostEntry{PrivateInterface: "eth2"}, "the interface eth2 has no address"},
		"gateway to a private network":   {routed, config.HostEntry{Conn: ssh("198.51.100.5")}, "10.0.0.5"},
		"both on the same interface":     {factsOf("bond0", "bond0 198.51.100.5/31 10.66.0.5/31"), config.HostEntry{Conn: ssh("198.51.100.5")}, "10.66.0.5"},
		"SSH uses a private network":     {virtualBox, config.HostEntry{Conn: ssh("192.168.56.11")}, "192.168.56.11"},
		"name":                           {two, config.HostEntry{Conn: ssh("cp1.example")}, "198.51.100.5"},
		"name, and a private network":    {routed, config.HostEntry{Conn: ssh("cp1.example")}, "10.0.0.5"},
		"forwarded port":                 {factsOf("eth0", "eth0 10.0.0.5/24"), config.HostEntry{Conn: ssh("127.0.0.1")}, "10.0.0.5"},
		"this machine":                   {factsOf("eth0", "eth0 10.0.0.5/24"), config.HostEntry{Conn: config.Connection{Localhost: true}}, "10.0.0.5"},
		"NAT":                            {factsOf("eth0", "eth0 10.0.0.5/24"), config.HostEntry{Conn: ssh("203.0.113.7")}, "10.0.0.5"},
		"name, and a virtual address":    {factsOf("eth0", "eth0 10.0.0.40/32 10.0.0.5/24"), config.HostEntry{Conn: ssh("cp1")}, "10.0.0.5"},
		"name, and IPv6":                 {factsOf("", "eth0 2001:db8::5/64"), config.HostEntry{Conn: ssh("cp1")}, "2001:db8::5"},
		"name, and no default route":     {factsOf("", "eth3 10.0.0.5/24"), config.HostEntry{Conn: ssh("cp1")}, "10.0.0.5"},
		"name, and nothing else to tell": {factsOf("", "eth3 10.0.0.5/24", "eth4 10.1.0.5/24"), config.HostEntry{Conn: ssh("cp1")}, "it has no default route"},
		"unknown addresses":              {factsOf(""), config.HostEntry{Conn: ssh("10.10.0.2")}, "10.10.0.2"},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := ClusterAddress(&c.host, c.facts)
			if err != nil && !strings.HasPrefix(err.Error(), c.want) || err == nil && got.String() != c.want {
				t.Errorf("got %s, %v; want %s", got, err, c.want)
			}
		})
	}
}

func TestKubeletArgs(t *testing.T) {
	two := factsOf("", "eth0 198.51.100.5/24", "eth1 10.0.0.5/24")
	for name, c := range map[string]struct {
		host config.HostEntry
		want string
	}{
		"single address":            {config.HostEntry{Role: config.RoleWorker, Conn: ssh("198.51.100.5")}, ""},
		"privateAddress":            {config.HostEntry{Role: config.RoleWorker, Conn: ssh("198.51.100.5"), PrivateAddress: "10.0.0.5"}, "--node-ip=10.0.0.5"},
		"privateInterface":          {config.HostEntry{Role: config.RoleControllerWorker, Conn: ssh("cp1"), PrivateInterface: "eth1"}, "--node-ip=10.0.0.5"},
		"address found on the host": {config.HostEntry{Role: config.RoleWorker, Conn: ssh("w1")}, "--node-ip=198.51.100.5"},
		"not the default interface": {config.HostEntry{Role: config.RoleWorker, Conn: ssh("10.0.0.5")}, "--node-ip=10.0.0.5"},
		"renamed Node":              {config.HostEntry{Role: config.RoleWorker, Conn: ssh("198.51.100.5"), Hostname: "prod-1"}, "--hostname-override=prod-1"},
		"no kubelet":                {config.HostEntry{Role: config.RoleController, Conn: ssh("cp1"), Hostname: "prod-1"}, ""},
		"cloud provider": {
			config.HostEntry{Role: config.RoleWorker, PrivateAddress: "10.0.0.5", InstallFlags: []string{"--enable-cloud-provider=true"}}, "",
		},
	} {
		m := &Machine{Entry: &c.host, Facts: two}
		var err error
		if m.Address, err = ClusterAddress(m.Entry, m.Facts); err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(m.kubeletArgs(), " "); got != c.want {
			t.Errorf("%s: got %q", name, got)
		}
	}
}

func TestNode(t *testing.T) {
	node := func(name, machineID, address string) kube.Node {
		return kube.Node{Name: name, MachineID: machineID, Addresses: []netip.Addr{netip.MustParseAddr(address)}}
	}
	// All virtual machines from one template can have the same machine ID.
	nodes := []kube.Node{node("w1", "aa", "10.0.0.1"), node("prod-2", "aa", "10.0.0.2"), node("prod-3", "cc", "10.0.0.3")}
	for name, c := range map[string]struct {
		hostname, inFile, machineID, address, want string
	}{
		"hostname":                         {"w1", "", "aa", "10.0.0.1", "w1"},
		"name in the file":                 {"w3", "Prod-3", "", "10.0.0.3", "prod-3"},
		"machine ID and address":           {"w2", "", "aa", "10.0.0.2", "prod-2"},
		"joined before it got its name":    {"w1", "prod-1", "aa", "10.0.0.1", "w1"},
		"same machine ID, not joined":      {"w4", "", "aa", "10.0.0.4", ""},
		"previous address of another host": {"w5", "", "dd", "10.0.0.3", ""},
	} {
		m := &Machine{
			Entry: &config.HostEntry{Role: config.RoleWorker, Hostname: c.inFile},
			Facts: &host.Facts{Hostname: c.hostname, MachineID: c.machineID, Addresses: []netip.Addr{netip.MustParseAddr(c.address)}},
		}
		got := ""
		if n := m.Node(nodes); n != nil {
			got = n.Name
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestProblems(t *testing.T) {
	a, b, d := errors.New("a"), errors.New("b"), errors.New("d")
	whole := fmt.Errorf("host: %w: %w", a, b)
	for name, c := range map[string]struct {
		err  error
		want []error
	}{
		"nil":                            {nil, nil},
		"single error":                   {a, []error{a}},
		"joined":                         {errors.Join(a, b), []error{a, b}},
		"nested":                         {errors.Join(errors.Join(a, b), nil, d), []error{a, b, d}},
		"fmt.Errorf with two errors":     {whole, []error{whole}},
		"joined, with fmt.Errorf inside": {errors.Join(a, whole), []error{a, whole}},
		"joined errors with a prefix":    {fmt.Errorf("x: %w", errors.Join(a, b)), []error{fmt.Errorf("x: %w", errors.Join(a, b))}},
	} {
		got := Problems(c.err)
		if fmt.Sprint(got) != fmt.Sprint(c.want) || len(got) != len(c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestErrorsNameTheirHostOnce(t *testing.T) {
	conn := config.Connection{SSH: &config.SSH{Address: "10.10.0.2", User: "root", Port: 22}}
	for text, want := range map[string]string{
		"broken":                           "root@10.10.0.2:22: broken",
		"running `x` on root@10.10.0.2:22": "running `x` on root@10.10.0.2:22",
	} {
		if got := At(conn, errors.New(text)); got.Error() != want {
			t.Errorf("got %v", got)
		}
	}
	if At(conn, nil) != nil {
		t.Error("got an error for nil")
	}
}

func TestNames(t *testing.T) {
	for name, c := range map[string]struct {
		machine Machine
		want    string
	}{
		"lowercase, like in Kubernetes":                 {Machine{Entry: &config.HostEntry{}, Facts: &host.Facts{Hostname: "CP1.Example"}}, "cp1.example"},
		"new host with another one's hostname":          {Machine{New: true, namesake: true, Entry: &config.HostEntry{Hostname: "CP1"}, Facts: &host.Facts{Hostname: "debian"}}, "cp1"},
		"the file only names the Node":                  {Machine{New: true, Entry: &config.HostEntry{Hostname: "CP1"}, Facts: &host.Facts{Hostname: "debian"}}, "debian"},
		"joined host with another hostname in the file": {Machine{Entry: &config.HostEntry{Hostname: "CP1"}, Facts: &host.Facts{Hostname: "debian"}}, "debian"},
	} {
		if got := c.machine.Name(); got != c.want {
			t.Errorf("%s: got %s", name, got)
		}
	}
}

func TestRefused(t *testing.T) {
	for text, want := range map[string]bool{
		"ssh: rejected: connect failed (Connection refused)":       true,
		"dial tcp 10.0.0.1:2380: connect: connection refused":      true,
		"ssh: rejected: connect failed (No route to host)":         false,
		"ssh: rejected: administratively prohibited (open failed)": false,
		"context deadline exceeded":                                false,
	} {
		if got := ConnectionRefused(errors.New(text)); got != want {
			t.Errorf("%s: got %v", text, got)
		}
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	address := listener.Addr().String()
	listener.Close()
	if _, err := net.Dial("tcp", address); !ConnectionRefused(err) {
		t.Errorf("got false for a refused connection: %v", err)
	}
}
