package loadbalancer

import (
	"context"
	"fmt"

	"github.com/kubectl-ha/kubectl-ha/pkg/keepalived"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
)

// Retire keeps hosts that are no longer load balancers from taking over the virtual address. HAProxy keeps running
// there, because clients may use the host's own address. The function former returns these hosts after inspecting them.
func Retire(title string, former func(context.Context) (*LoadBalancer, error)) step.Step {
	active := func(ctx context.Context) (*LoadBalancer, []*HAProxyMachine, error) {
		lb, err := former(ctx)
		if err != nil {
			return nil, nil, err
		}
		var hosts []*HAProxyMachine
		for _, h := range lb.Hosts {
			text, err := h.Conn.ReadFile(ctx, keepalived.IncludedPath)
			if err := unlessAbsent(err); err != nil {
				return nil, nil, h.At(err)
			}
			if text != nil {
				hosts = append(hosts, h)
			}
		}
		return lb, hosts, nil
	}
	return step.Step{
		ID:    "retire-load-balancers",
		Title: title,
		Skip: func(ctx context.Context) (string, error) {
			lb, hosts, err := active(ctx)
			if err != nil || len(hosts)+len(lb.Unreachable) > 0 {
				return "", err
			}
			return "there are none", nil
		},
		Detail: func(ctx context.Context) ([]string, error) {
			_, hosts, err := active(ctx)
			var lines []string
			for _, h := range hosts {
				lines = append(lines, h.Conn.Name()+": remove "+keepalived.IncludedPath)
			}
			return lines, err
		},
		Run: func(ctx context.Context) error {
			lb, hosts, err := active(ctx)
			if err != nil {
				return err
			}
			for _, h := range lb.Unreachable {
				lb.Report.Warn(fmt.Sprintf("%v: it's no longer in the cluster file. If it still runs, "+
					"stop keepalived there: systemctl disable --now keepalived", h.Problem))
			}
			for _, h := range hosts {
				if err := h.Conn.Script(ctx, keepalived.Remove()); err != nil {
					return h.At(err)
				}
				lb.Report.Host(h.Conn.Name()).Done("no longer uses the virtual address")
			}
			return nil
		},
	}
}
