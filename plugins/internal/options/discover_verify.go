package options

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"slices"
	"sync"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/k0s"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/controlplane"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/loadbalancer"
	"github.com/kubectl-ha/kubectl-ha/plugins/internal/machine"
)

// foundController is a host that the cluster's objects describe as a controller.
type foundController struct {
	*machine.Machine
	config config.Object // its k0s.yaml; nil if it's missing or invalid
}

// controllers gives each entry the settings of k0s's service on its host, and returns the verified controllers.
func (v *verification) controllers(ctx context.Context, entries []*config.HostEntry) []*foundController {
	var all []*foundController
	for _, h := range entries {
		all = append(all, &foundController{Machine: &machine.Machine{Entry: h}})
	}
	_ = host.Each(ctx, all, v.parallel, func(ctx context.Context, m *foundController) error {
		m.Inspect(ctx, v.connect, func(ctx context.Context) error {
			m.UseServiceSettings()
			if err := verifyController(ctx, m.Machine, v.ca); err != nil {
				return fmt.Errorf("%w: check the kubeconfig and the ConfigMap %s, or use -f FILE", err,
					controlplane.ConfigMap)
			}
			if text, err := m.Conn.ReadFile(ctx, k0s.ConfigPath); err == nil {
				m.config, _ = config.ParseObject(text) // the inspection reports an unreadable or invalid file
			}
			return nil
		})
		v.record(m.Entry.Conn, m.Conn, m.Problem)
		return nil
	})
	return machine.Filter(all, func(m *foundController) bool { return m.Inspected })
}

// verifyController returns an error unless the host is the controller that its entry stands for.
func verifyController(ctx context.Context, m *machine.Machine, ca string) error {
	text, err := m.Conn.ReadFile(ctx, m.K0s.PKI("ca.crt"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	found, _ := kube.Fingerprint(text)               // empty without a certificate
	address, _ := netip.ParseAddr(m.Entry.Address()) // no host has the zero value
	switch {
	case found != "" && found != ca && !rotatesWith(ctx, m, ca):
		return errors.New("this host and the kubeconfig belong to different clusters")
	case found == "" || m.Facts.Services[k0s.WorkerService] == "active":
		return errors.New("this host isn't a controller")
	case !slices.Contains(m.Facts.Addresses, address):
		return fmt.Errorf("this host is %s, not the controller with the address %s", m.Name(), address)
	}
	// Any host can claim all of the above, because the CA's certificate is public.
	kubeconfig, err := m.K0s.AdminKubeconfig(ctx)
	if err == nil && !kube.CertifiesAdmin(kubeconfig, found) {
		err = errors.New("its admin.conf has no administrator's certificate from the cluster's CA")
	}
	if err != nil {
		return fmt.Errorf("this host can't prove that it's a controller: %w", err)
	}
	return nil
}

// rotatesWith reports whether a host has the key of a CA, as one of the two in a rotation.
func rotatesWith(ctx context.Context, m *machine.Machine, ca string) bool {
	files, err := m.K0s.ReadRotation(ctx, new(k0s.Rotation))
	return err == nil && slices.ContainsFunc([]string{"old/ca", "new/ca"}, func(name string) bool {
		own, err := files.Authority(name)
		return err == nil && own.Fingerprint() == ca
	})
}

// copyAddress takes the control plane's address and ports from the verified controllers.
func copyAddress(lb *config.LoadBalancer, controllers []*foundController) {
	configured := machine.Filter(controllers, func(m *foundController) bool { return m.config != nil })
	if len(configured) == 0 {
		return
	}
	// After an interrupted join, k0s's own load balancing is off on some controllers.
	i := slices.IndexFunc(configured, func(m *foundController) bool { return m.config.CPLB() })
	from := configured[max(i, 0)]
	running, external := from.config, from.config.ExternalAddress()
	lb.Ports = config.Ports{
		KubeAPI: running.APIPort(), Konnectivity: running.KonnectivityPort(), ControllerJoin: running.K0sAPIPort(),
	}
	if len(lb.Hosts) > 0 {
		lb.Address = cmp.Or(external, lb.Hosts[0].Conn.Address())
		return
	}
	lb.CPLB = running.CPLB() && (lb.CPLB || external == "")
	lb.None = !lb.CPLB && external == ""
	switch {
	case lb.CPLB:
		lb.Address = running.VirtualAddress()
	case lb.None:
		lb.Address = from.Address.String()
	default:
		lb.Address = external
	}
}

// balancers verifies the HAProxy hosts, unless the user has named them. The load balancer gets the settings that all
// of these hosts have. So one host can't decide which file a command reads on another.
func (v *verification) balancers(ctx context.Context, lb *config.LoadBalancer, controllers []*foundController,
	named bool) {
	var mu sync.Mutex
	var paths []string
	var checks []config.CheckMode
	_ = host.Each(ctx, lb.Hosts, v.parallel, func(ctx context.Context, h *config.HAProxyEntry) error {
		var block *haproxy.Parsed
		conn, err := v.connect(ctx, h.Conn)
		if err == nil {
			block, err = findBlock(ctx, conn)
		}
		if err == nil && !named && !v.serves(ctx, conn, block, controllers) {
			err = fmt.Errorf("the ConfigMap %s lists it, but it has no HAProxy that's configured for this cluster: "+
				"run `kubectl ha apply -f FILE` to correct that", controlplane.ConfigMap)
		}
		v.record(h.Conn, conn, err)
		if err == nil {
			own := haproxy.Spec{ConfigPath: lb.ConfigPath, Check: haproxy.CheckMode(lb.Check)}
			if block != nil {
				own = block.Spec
			}
			mu.Lock()
			defer mu.Unlock()
			paths, checks = append(paths, own.ConfigPath), append(checks, config.CheckMode(own.Check))
		}
		return nil
	})
	lb.ConfigPath, lb.Check = cmp.Or(unanimous(paths), lb.ConfigPath), cmp.Or(unanimous(checks), lb.Check)
}

// unanimous returns the value that all items have, or else an empty one.
func unanimous[T ~string](values []T) T {
	if values = slices.Compact(values); len(values) == 1 {
		return values[0]
	}
	return ""
}

// findBlock returns a host's managed block with the path of its file, or nil if there's no valid block.
func findBlock(ctx context.Context, conn machine.Conn) (*haproxy.Parsed, error) {
	path, err := loadbalancer.LoadedConfig(ctx, conn)
	if err != nil {
		return nil, err
	}
	path = cmp.Or(path, config.DefaultConfigPath)
	cfg, err := conn.ReadFile(ctx, path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	block := haproxy.BlockIn(cfg)
	if block != nil {
		block.Spec.ConfigPath = path
	}
	return block, nil
}

// serves reports whether the managed block is for this control plane. Without health checks that use the cluster's CA,
// only the servers show that.
func (v *verification) serves(ctx context.Context, conn machine.Conn, block *haproxy.Parsed,
	controllers []*foundController) bool {
	if block == nil {
		return false
	}
	if block.Spec.CAFile != "" {
		text, _ := conn.ReadFile(ctx, haproxy.DefaultCAFile) // without the file, there's no fingerprint
		fingerprint, err := kube.Fingerprint(text)
		return err == nil && (fingerprint == v.ca || slices.ContainsFunc(controllers, func(m *foundController) bool {
			keys, _ := m.K0s.Keys(ctx) // zero if it's unreadable
			return slices.Contains(keys.CAs, fingerprint)
		}))
	}
	return slices.ContainsFunc(block.Slots, func(slot haproxy.Slot) bool {
		return slices.ContainsFunc(controllers, func(m *foundController) bool { return m.Address == slot.Address })
	})
}
