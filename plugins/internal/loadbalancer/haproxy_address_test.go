package loadbalancer

import (
	"errors"
	"net"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/pkg/plan"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine/machinetest"
)

func TestCheckAddress(t *testing.T) {
	const lb, address = "10.10.4.10", "10.10.4.99" // the load balancer host's address, and one that it doesn't have
	answers := func(err error) func(w *machinetest.World) {
		return func(w *machinetest.World) {
			for _, h := range w.Hosts {
				h.Dial = func(string, string) (net.Conn, error) {
					if err != nil {
						return nil, err
					}
					conn, _ := net.Pipe()
					return conn, nil
				}
			}
		}
	}
	unreachable := answers(errors.New("ssh: rejected: connect failed (No route to host)"))
	const nobodys = "no load balancer host has the address "
	for name, c := range map[string]struct {
		address string
		change  func(w *machinetest.World)
		want    []string
	}{
		"load balancer host has the address":      {lb, unreachable, nil},
		"no host has the address":                 {address, unreachable, []string{nobodys + address}},
		"another host has the address":            {address, func(*machinetest.World) {}, []string{nobodys + address}},
		"controller has the address":              {"10.10.1.2", answers(nil), []string{"10.10.1.2 belongs to the controller root@10.10.1.2:22"}},
		"address is forwarded to a load balancer": {address, answers(nil), nil},
		"load balancer without systemd":           {address, func(w *machinetest.World) { w.Hosts[lb].State.InitSystem = "openrc" }, nil},
		"unreachable load balancer without systemd": {address, func(w *machinetest.World) {
			w.Hosts[lb].State.InitSystem = "openrc"
			unreachable(w)
		}, []string{nobodys + address}},
		"HAProxy listens, but not at this address": {address, func(w *machinetest.World) {
			w.Hosts[lb].State.InitSystem = "openrc"
			for _, port := range []int{6443, 8132, 9443} {
				w.Hosts[lb].State.ListeningTCP[port] = "haproxy"
			}
		}, []string{nobodys + address}},
		"firewalld still blocks the ports": {address, func(w *machinetest.World) {
			unreachable(w)
			w.Hosts[lb].State.Firewalld = true
		}, nil},
		"keepalived will assign the address": {address, func(w *machinetest.World) {
			unreachable(w)
			w.Hosts[lb].Answer = func(command string) (string, error) {
				if strings.HasPrefix(command, "grep ") && strings.Contains(command, address) {
					return "/etc/keepalived/keepalived.conf", nil
				}
				return "", nil
			}
		}, nil},
		"hostname of a load balancer host": {"lb.example", func(w *machinetest.World) {
			unreachable(w)
			w.Hosts["10.10.0.2"].Answer = func(string) (string, error) { return lb + "     STREAM lb.example\n" + lb + "     DGRAM", nil }
		}, nil},
		"hostname that doesn't resolve": {"lb.example", func(w *machinetest.World) {
			w.Hosts["10.10.0.2"].Answer = func(string) (string, error) { return "", machinetest.ErrBroken }
		}, []string{"resolving the load balancer's address lb.example: broken"}},
	} {
		t.Run(name, func(t *testing.T) {
			w := machinetest.New(t, machinetest.ClusterFile)
			w.File.LoadBalancer.Address = c.address
			c.change(w)
			cp := scopeOf(t, w, nil, plan.Scope{})
			kind := haProxy{balanced(t, w), cp}
			machinetest.ExpectProblems(t, kind.CheckAddress(t.Context(), controlplane.Machines(cp.Controllers())), c.want...)
		})
	}
}
