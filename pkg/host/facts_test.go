package host

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kubectl-ha/kubectl-ha/test/golden"
)

func TestParseFactsOfRecordedHosts(t *testing.T) {
	recordings, err := filepath.Glob("testdata/facts/*.txt")
	if err != nil || len(recordings) == 0 {
		t.Fatalf("no recordings (%v)", err)
	}
	for _, recording := range recordings {
		t.Run(filepath.Base(recording), func(t *testing.T) {
			output, err := os.ReadFile(recording)
			if err != nil {
				t.Fatal(err)
			}
			facts, clock, err := parseFacts(string(output))
			if err != nil {
				t.Fatal(err)
			}
			if clock.at.Unix() < 1795475000 || clock.at.Unix() > 1795476000 {
				t.Errorf("got clock %v", clock.at)
			}
			got, err := json.MarshalIndent(facts, "", "  ")
			if err != nil {
				t.Fatal(err)
			}
			golden.File(t, strings.TrimSuffix(recording, ".txt")+".json", string(got)+"\n")
		})
	}
}

func TestFactsOfThisMachine(t *testing.T) {
	for name, without := range map[string][]string{"all programs": nil, "without ss and ip": {"ss", "ip"}} {
		t.Run(name, func(t *testing.T) {
			h, server := connected(t)
			for _, program := range without {
				server.program(program, "exit 1")
			}
			server.program("k0s", "echo v1.36.3+k0s.2; echo more")
			before := time.Now()
			facts, err := h.Facts(context.Background())
			took := time.Since(before)
			if err != nil {
				t.Fatal(err)
			}
			hostname, err := os.Hostname()
			if err != nil || facts.Hostname != hostname || facts.DiskFreeData == nil {
				t.Errorf("got %+v (%v)", facts, err)
			}
			if facts.K0sVersion != "v1.36.3+k0s.2" || facts.K0sPath != filepath.Join(server.bin, "k0s") {
				t.Errorf("got k0s %q at %q", facts.K0sVersion, facts.K0sPath)
			}
			if _, ok := facts.ListeningTCP[server.port()]; !ok {
				t.Errorf("port %d is missing in %v", server.port(), facts.ListeningTCP)
			}
			if facts.ClockOffset.Abs() > facts.ClockOffsetError || facts.ClockOffsetError > took+time.Second {
				t.Errorf("got clock offset %v ± %v for our own clock, after %v", facts.ClockOffset, facts.ClockOffsetError, took)
			}
			if facts.Elevate != "" {
				t.Errorf("commands use %s, although the user is root", facts.Elevate)
			}
		})
	}
}

// Systems with busybox don't have ss, so the listeners come from the kernel's socket tables.
func TestListenersWithoutSS(t *testing.T) {
	h, server := connected(t)
	server.program("ss", "exit 1")
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	facts, err := h.Facts(context.Background())
	if err != nil {
		t.Fatal(err)
	}
	comm, err := os.ReadFile("/proc/self/comm")
	if err != nil {
		t.Fatal(err)
	}
	port := listener.Addr().(*net.TCPAddr).Port
	if got, want := facts.ListeningTCP[port], strings.TrimSpace(string(comm)); got != want {
		t.Errorf("port %d: got process %q, want %q", port, got, want)
	}
}

func TestIncompleteFacts(t *testing.T) {
	for _, output := range []string{"", "hostname x\n", "clock 1795475169\nhostname x\n", "clock soon\nend of facts\n"} {
		if facts, _, err := parseFacts(output); err == nil {
			t.Errorf("%q: got %+v, want an error", output, facts)
		}
	}
	h, server := connected(t)
	server.program("uname", "exit 1")
	if _, err := h.Facts(context.Background()); err != nil {
		t.Errorf("got %v, although only one fact is missing", err)
	}
}

func TestClockOffset(t *testing.T) {
	asked := time.Unix(1000, 0)
	answered := asked.Add(200 * time.Millisecond)
	for text, want := range map[string]string{
		"1060.100000000": "1m0s 100ms",
		"940.1":          "-1m0s 100ms",
		"1000":           "400ms 600ms", // the clock only has whole seconds
		"1000.123456789": "23.456789ms 100ms",
	} {
		offset, within := parseClock(text).offset(asked, answered)
		if got := fmt.Sprint(offset, " ", within); got != want {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}

func TestUplinks(t *testing.T) {
	const link = "10.9.0.0/16 dev eth9 proto kernel scope link src 10.9.0.2"
	for name, c := range map[string]struct {
		routes            []string
		private, standard string
	}{
		"no gateway":        {[]string{"", link}, "", ""},
		"private gateway":   {[]string{link, "default via 192.168.0.1 dev eth0 proto dhcp metric 100"}, "eth0", "eth0"},
		"public gateway":    {[]string{"default via 198.51.100.1 dev eth0", link}, "", "eth0"},
		"private network":   {[]string{"default via 198.51.100.1 dev eth0", "10.0.0.0/8 via 10.0.0.1 dev eth1"}, "eth1", "eth0"},
		"public network":    {[]string{"203.0.113.0/24 via 110.10.0.1 dev eth1", "default via 198.51.10.1 dev eth0"}, "", "eth0"},
		"point-to-point":    {[]string{"default dev ppp0 scope link", link}, "", "ppp0"},
		"several gateways":  {[]string{"default proto static", "nexthop via 10.0.0.1 dev eth0 weight 1"}, "eth0", ""},
		"IPv6 besides IPv4": {[]string{"default via 198.51.100.1 dev eth0", "default via fd00::1 dev eth1 metric 1024"}, "", "eth0"},
		"only IPv6":         {[]string{"default via fe80::1 dev eth1 proto ra metric 100 pref medium"}, "", "eth1"},
	} {
		if private, standard := uplinks(c.routes); private != c.private || standard != c.standard {
			t.Errorf("%s: got %q and %q", name, private, standard)
		}
	}
}

func TestArch(t *testing.T) {
	for machine, want := range map[string]string{"x86_64": "amd64", "aarch64": "arm64", "armv7l": "arm", "riscv64": "riscv64", "s390x": "s390x"} {
		if got := arch(machine); got != want {
			t.Errorf("%s: got %s, want %s", machine, got, want)
		}
	}
}

func TestServiceArgs(t *testing.T) {
	for _, line := range []string{`worker --data-dir=/a\x20b`, `"'worker' '--data-dir=/a b' "`} {
		if got := serviceArgs(line); !slices.Equal(got, []string{"worker", "--data-dir=/a b"}) {
			t.Errorf("%s: got %q", line, got)
		}
	}
}
