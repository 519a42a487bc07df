package haproxy

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// PortTakenError says that another program uses a port that HAProxy needs.
type PortTakenError struct{ Ports []int }

func (e *PortTakenError) Error() string {
	texts := make([]string, len(e.Ports))
	for i, port := range e.Ports {
		texts[i] = strconv.Itoa(port)
	}
	return fmt.Sprintf("HAProxy wasn't reloaded: another program already listens on port %s: stop it, or use another port",
		strings.Join(texts, ", "))
}

// checkPorts returns an error if another program uses one of the file's new ports. `haproxy -c` doesn't check this. A
// reload that can't bind a port does harm, because the old worker stops listening on all ports for two seconds.
func (r *run) checkPorts(ctx context.Context, content []byte) error {
	var own []BoundPort
	if r.plan.cur.Running {
		// After an interrupted run, HAProxy may still use the ports of the previous file.
		files := [][]byte{r.plan.cur.Config, r.before}
		if r.plan.cur.Runtime != nil && !r.plan.cur.HasBlock {
			// HAProxy responds on our socket, so someone only removed the block from the file.
			files = append(files, Render(r.plan.spec, nil))
		}
		for _, other := range slices.Concat(r.plan.cur.Others.Before, r.plan.cur.Others.After) {
			files = append(files, other.Content)
		}
		for _, file := range files {
			own = append(own, allBinds(file)...)
		}
	}
	listening, err := r.listening(ctx)
	if err != nil {
		return err
	}
	var taken []int
	for _, b := range allBinds(content) {
		address, known := bindAddress(b.Address)
		for _, l := range listening {
			port := int(l.Port())
			if b.Contains(port) && known && overlaps(address, l.Addr()) && !listensOn(own, l) {
				taken = append(taken, port)
			}
		}
	}
	if len(taken) > 0 {
		slices.Sort(taken)
		return &PortTakenError{Ports: slices.Compact(taken)}
	}
	return nil
}

// listensOn says whether one of the bind lines created the socket.
func listensOn(binds []BoundPort, socket netip.AddrPort) bool {
	return slices.ContainsFunc(binds, func(b BoundPort) bool {
		address, known := bindAddress(b.Address)
		return b.Contains(int(socket.Port())) && (!known || overlaps(address, socket.Addr()))
	})
}

// allBinds lists the ports that the whole configuration listens on, including the managed block.
func allBinds(cfg []byte) []BoundPort {
	var bound []BoundPort
	for _, s := range parseSections(cfg) {
		bound = append(bound, s.bound()...)
	}
	return bound
}

// overlaps says whether a bind would fail. As in bindAddress, the zero Addr means all IPv4 addresses. A socket that
// listens on all IPv6 addresses usually also listens on all IPv4 addresses.
func overlaps(bind, listening netip.Addr) bool {
	return !bind.IsValid() && (listening.Is4() || listening.IsUnspecified()) ||
		bind.IsValid() && bind.IsUnspecified() || listening.IsUnspecified() || bind == listening
}

// listening lists the host's listening TCP sockets. The kernel's tables also have 150 bytes or more for each connection,
// so the host filters them. Without IPv6, the second table is missing.
func (b *Balancer) listening(ctx context.Context) ([]netip.AddrPort, error) {
	table, err := b.machine.Output(ctx, shell.Script("grep -hs ' 0A ' /proc/net/tcp /proc/net/tcp6 || :"), nil)
	if err != nil {
		return nil, fmt.Errorf("listing the ports in use: %w", err)
	}
	return parseListening(table), nil
}

// parseListening parses /proc/net/tcp and tcp6: "sl local_address rem_address st ...". Addresses are hexadecimal words
// in the machine's byte order, which is little-endian on every platform that k0s supports.
func parseListening(table string) []netip.AddrPort {
	const listen = "0A"
	var all []netip.AddrPort
	for line := range strings.Lines(table) {
		fields := strings.Fields(line)
		if len(fields) < 4 || fields[3] != listen {
			continue
		}
		address, port, ok := strings.Cut(fields[1], ":")
		if !ok {
			continue
		}
		number, err := strconv.ParseUint(port, 16, 16)
		if err != nil {
			continue
		}
		raw, err := hex.DecodeString(address)
		if err != nil || len(raw)%4 != 0 {
			continue
		}
		for i := 0; i < len(raw); i += 4 {
			binary.BigEndian.PutUint32(raw[i:], binary.LittleEndian.Uint32(raw[i:]))
		}
		if ip, ok := netip.AddrFromSlice(raw); ok {
			all = append(all, netip.AddrPortFrom(ip.Unmap(), uint16(number)))
		}
	}
	return all
}
