package haproxy

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// RemoveBlock returns cfg without the managed block.
func RemoveBlock(cfg []byte) ([]byte, error) {
	block, found, err := FindBlock(cfg)
	if err != nil || !found {
		return cfg, err
	}
	return slices.Concat(cfg[:block.Start], cfg[block.End:]), nil
}

// ValidateSlots returns everything that's wrong with the slots of a block. HAProxy requires distinct names, and a controller has
// only one slot.
func ValidateSlots(slots []Slot) error {
	var errs []error
	names, addresses := map[string]bool{}, map[netip.Addr]string{}
	for _, slot := range slots {
		problem := func(format string, args ...any) {
			errs = append(errs, fmt.Errorf("server %q: %s", slot.Name, fmt.Sprintf(format, args...)))
		}
		if !ValidName(slot.Name) {
			problem("the name can only have letters, digits and .:-_")
		}
		if names[slot.Name] {
			problem("the name is used twice")
		}
		names[slot.Name] = true
		if !slot.Used() {
			continue
		}
		address := slot.Address.Unmap()
		if address.Zone() != "" || address.IsUnspecified() || address.IsMulticast() {
			problem("%s can't be a controller's address: use one that the load balancer can reach", address)
		}
		if other, ok := addresses[address]; ok {
			problem("%q already has the address %s", other, address)
		}
		addresses[address] = slot.Name
	}
	return errors.Join(errs...)
}

// ServersUp returns the servers in each managed backend that receive traffic.
func (b *Balancer) ServersUp(ctx context.Context) (map[string][]ServerState, error) {
	runtime, err := b.runtime(ctx)
	if err != nil {
		return nil, err
	}
	up := map[string][]ServerState{}
	for _, backend := range b.spec.Backends() {
		for _, s := range runtime.Backend(backend.Name) {
			if s.Up() {
				up[backend.Name] = append(up[backend.Name], s)
			}
		}
	}
	return up, nil
}

// WaitUp waits until every active server is up in every managed backend. After the timeout, the error lists the others.
func (b *Balancer) WaitUp(ctx context.Context, servers []BackendServer, timeout time.Duration) error {
	var lines []string
	err := b.poll(ctx, time.Now().Add(timeout), func() (bool, error) {
		runtime, err := b.runtime(ctx)
		if err != nil {
			return false, err
		}
		lines = NotUp(b.spec.BackendNames(), runtime.Servers, servers)
		return len(lines) == 0, nil
	})
	if errors.Is(err, errTimeout) {
		return errors.New("not all servers are up: " + strings.Join(lines, "; "))
	}
	return err
}

// BoundPorts lists the ports that the user's part of a configuration listens on, in the order of the file. It ignores Unix
// sockets, UDP, and addresses with environment variables.
func BoundPorts(cfg []byte) ([]BoundPort, error) {
	sections, err := readUserSections(cfg, Others{})
	if err != nil {
		return nil, err
	}
	var bound []BoundPort
	for _, s := range sections.all() {
		bound = append(bound, s.bound()...)
	}
	return bound, nil
}
