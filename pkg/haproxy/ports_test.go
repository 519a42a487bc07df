package haproxy

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/netip"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

func TestParseListening(t *testing.T) {
	got := parseListening(`  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
   0: 0100007F:1F90 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 1 1
   1: 00000000:192B 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 1 1
   2: 0202000A:192B 0A0200A0:1234 01 00000000:00000000 00:00000000 00000000     0        0 1 1
   0: 00000000000000000000000000000000:2328 00000000000000000000000000000000:0000 0A 0:0 0:0 0 0 0 1 1
   1: 000000FD000000000000000002000000:0016 00000000000000000000000000000000:0000 0A 0:0 0:0 0 0 0 1 1
   2: 0000000000000000FFFF00000100007F:0019 00000000000000000000000000000000:0000 0A 0:0 0:0 0 0 0 1 1
garbage 0A 0A 0A
`)
	want := "[127.0.0.1:8080 0.0.0.0:6443 [::]:9000 [fd00::2]:22 127.0.0.1:25]"
	if fmt.Sprint(got) != want {
		t.Errorf("%v, want %s", got, want)
	}
}

// overheardMachine keeps everything that the host has sent.
type overheardMachine struct {
	localMachine
	sent string
}

func (m *overheardMachine) Output(ctx context.Context, command shell.Command, stdin io.Reader) (string, error) {
	out, err := m.localMachine.Output(ctx, command, stdin)
	m.sent += out
	return out, err
}

func (m *overheardMachine) ReadFile(ctx context.Context, path string) ([]byte, error) {
	content, err := m.localMachine.ReadFile(ctx, path)
	m.sent += string(content)
	return content, err
}

// A busy load balancer has more connections than a host may send us.
func TestListeningLeavesConnectionsOnTheHost(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux has the tables")
	}
	listener, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	client, err := net.Dial("tcp4", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	m := &overheardMachine{}
	got, err := (&Balancer{machine: m}).listening(t.Context())
	if err != nil || !slices.Contains(got, netip.MustParseAddrPort(listener.Addr().String())) {
		t.Errorf("got %v, %v", got, err)
	}
	if port := netip.MustParseAddrPort(client.LocalAddr().String()).Port(); strings.Contains(m.sent, fmt.Sprintf("0100007F:%04X", port)) {
		t.Error("the host has sent its connections")
	}
}

func TestOverlaps(t *testing.T) {
	for _, c := range []struct {
		bind, listening string
		overlap         bool
	}{
		{"", "0.0.0.0", true}, {"", "127.0.0.1", true}, {"", "::", true}, {"", "fd00::2", false},
		{"10.0.0.1", "10.0.0.1", true}, {"10.0.0.1", "10.0.0.2", false}, {"10.0.0.1", "0.0.0.0", true}, {"10.0.0.1", "::", true},
		{"::", "10.0.0.1", true}, {"::", "fd00::2", true}, {"fd00::1", "fd00::2", false}, {"fd00::1", "fd00::1", true},
	} {
		address, _ := bindAddress(c.bind)
		if got := overlaps(address, netip.MustParseAddr(c.listening)); got != c.overlap {
			t.Errorf("%q and %q: %v", c.bind, c.listening, got)
		}
	}
}
