package loadbalancer

import (
	"context"
	"fmt"
	"strings"

	"github.com/kubectl-ha/kubectl-ha/pkg/config"
	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
	"github.com/kubectl-ha/kubectl-ha/pkg/step"
)

const haproxyPackage = "haproxy"

// socatPackage connects to HAProxy's runtime socket if sshd doesn't allow forwarding, or if the SSH user isn't root. SSH
// can only forward the socket as that user, who may not open it.
const socatPackage = "socat"

// installed reports whether the host has an HAProxy service, which every distribution's package includes.
func (h *HAProxyMachine) installed() bool { return h.hasService("haproxy") }

func (h *HAProxyMachine) hasService(name string) bool {
	state := h.Facts.Services[name]
	return state != "" && state != "absent"
}

// missing returns the packages that the host needs for HAProxy, and doesn't have.
func (h *HAProxyMachine) missing() []string {
	var packages []string
	if !h.installed() {
		packages = append(packages, haproxyPackage)
	}
	if h.needsSocat {
		packages = append(packages, socatPackage)
	}
	return packages
}

// missingPackages returns what each host lacks, including keepalived if kubectl-ha assigns the virtual address. Hosts
// that have everything are left out.
func (lb *LoadBalancer) missingPackages(ctx context.Context) (map[*HAProxyMachine][]string, error) {
	missing := map[*HAProxyMachine][]string{}
	for _, h := range lb.Hosts {
		if packages := h.missing(); len(packages) > 0 {
			missing[h] = packages
		}
	}
	if lb.FailsOver() {
		return missing, nil
	}
	assignments, _, err := lb.planAddress(ctx)
	for _, a := range assignments {
		if !a.host.hasService(keepalivedService) {
			missing[a.host] = append(missing[a.host], keepalivedPackage)
		}
	}
	return missing, err
}

// Install installs HAProxy on hosts that don't have it. It also installs socat and keepalived where they're needed.
func Install(lb *LoadBalancer) step.Step {
	return lb.onHosts(step.Step{
		Skip: func(ctx context.Context) (string, error) {
			if missing, err := lb.missingPackages(ctx); err != nil || len(missing) > 0 {
				return "", err
			}
			return "already installed", nil
		},
		Detail: func(ctx context.Context) ([]string, error) {
			missing, err := lb.missingPackages(ctx)
			var lines []string
			for _, h := range lb.Hosts {
				noun := "package"
				if len(missing[h]) > 1 {
					noun = "packages"
				}
				if len(missing[h]) > 0 {
					lines = append(lines, fmt.Sprintf("%s: install the %s %s (%s)", h.Conn.Name(), noun,
						strings.Join(missing[h], ", "), h.Facts.PackageManager))
				}
			}
			return lines, err
		},
		Run: func(ctx context.Context) error {
			missing, err := lb.missingPackages(ctx)
			if err != nil {
				return err
			}
			return lb.Each(ctx, func(ctx context.Context, h *HAProxyMachine) error { return lb.install(ctx, h, missing[h]) })
		},
	})
}

// install installs packages from the distribution, and inspects the host again.
func (lb *LoadBalancer) install(ctx context.Context, h *HAProxyMachine, packages []string) error {
	if len(packages) == 0 {
		return nil
	}
	line := lb.Report.Host(h.Conn.Name())
	line.Update("installing " + strings.Join(packages, ", "))
	if err := h.Conn.InstallPackages(ctx, packages...); err != nil {
		return err
	}
	line.Done("installed")
	return h.read(ctx, lb)
}

// permission is something that SELinux or a firewall has to allow.
type permission struct {
	title string
	check shell.Command // succeeds if it's already allowed
	allow shell.Command // also takes effect after a reboot
}

// permissions returns the permissions that a load balancer host needs. Without SELinux and a firewall, it has all.
func permissions(facts *host.Facts, ports config.Ports, virtualAddress bool) []permission {
	var list []permission
	if facts.SELinux == "enforcing" || facts.SELinux == "permissive" {
		list = append(list, permission{
			title: "SELinux: haproxy_connect_any",
			check: shell.Script("getsebool haproxy_connect_any | grep -q 'on$'"),
			allow: shell.Script("setsebool -P haproxy_connect_any=1"),
		})
	}
	if facts.Firewalld {
		for _, port := range ports.List() {
			list = append(list, permission{
				title: fmt.Sprintf("firewalld: port %d", port),
				check: shell.Format("firewall-cmd -q --query-port=%[1]s/tcp && "+
					"firewall-cmd -q --permanent --query-port=%[1]s/tcp", port),
				allow: shell.Format("firewall-cmd -q --add-port=%[1]s/tcp && "+
					"firewall-cmd -q --permanent --add-port=%[1]s/tcp", port),
			})
		}
	}
	if facts.Firewalld && virtualAddress {
		list = append(list, permission{
			title: "firewalld: VRRP",
			check: shell.Script("firewall-cmd -q --query-protocol=vrrp && " +
				"firewall-cmd -q --permanent --query-protocol=vrrp"),
			allow: shell.Script("firewall-cmd -q --add-protocol=vrrp && " +
				"firewall-cmd -q --permanent --add-protocol=vrrp"),
		})
	}
	if facts.UFW {
		list = append(list, ufwPermissions(ports, virtualAddress)...)
	}
	return list
}

// ufwAllows succeeds if a rule allows connections to $port. The user's own rule counts, even if it only allows some
// sources, because ours would allow all.
const ufwAllows = `ufw status | grep -vE ' (OUT|FWD) ' | grep -qE "(^|[ ,])$port(,[0-9,:]+)?(/tcp)? .*(ALLOW|LIMIT)"`

// ufwAllowVRRP needs ufw 0.36.2.
const ufwAllowVRRP = `ufw allow proto vrrp from any to any comment kubectl-ha || {
	echo 'add "-A ufw-before-input -p 112 -j ACCEPT" to /etc/ufw/before.rules, and run "ufw reload"' >&2
	exit 1
}`

// ufwRevoke deletes the rules that ufwPermissions has added. VRRP stays allowed if keepalived has other instances.
const ufwRevoke = `rules=$(ufw show added) || exit
printf '%s\n' "$rules" | sed -n "s/^ufw \(allow .*\) comment 'kubectl-ha'\$/\1/p" | while read -r rule; do
	case $rule in *vrrp) [ ! -s /etc/keepalived/keepalived.conf ] || continue ;; esac
	ufw delete $rule </dev/null || exit
done`

// ufwPermissions returns the permissions that a load balancer host needs in ufw.
func ufwPermissions(ports config.Ports, virtualAddress bool) []permission {
	var list []permission
	for _, port := range ports.List() {
		list = append(list, permission{
			title: fmt.Sprintf("ufw: port %d", port),
			check: shell.Script(ufwAllows).With("port", port),
			allow: shell.Format("ufw allow %s/tcp comment kubectl-ha", port),
		})
	}
	if virtualAddress {
		list = append(list, permission{
			title: "ufw: VRRP",
			check: shell.Script("grep -qE '^-A .*-p (112|vrrp) .*ACCEPT' /etc/ufw/user.rules /etc/ufw/before.rules"),
			allow: shell.Script(ufwAllowVRRP),
		})
	}
	return list
}

// denied returns the permissions that a load balancer host doesn't grant yet.
func (lb *LoadBalancer) denied(ctx context.Context, h *HAProxyMachine) []permission {
	var list []permission
	for _, p := range permissions(h.Facts, lb.Config.Ports, lb.VirtualAddress().IsValid()) {
		if _, err := h.Conn.Output(ctx, p.check, nil); err != nil {
			list = append(list, p)
		}
	}
	return list
}

// AllowHAProxy allows HAProxy's connections in SELinux, firewalld and ufw.
func AllowHAProxy(lb *LoadBalancer) step.Step {
	return lb.onHosts(step.Step{
		Skip: func(ctx context.Context) (string, error) {
			denied, err := lb.any(ctx, func(ctx context.Context, h *HAProxyMachine) (bool, error) {
				return len(lb.denied(ctx, h)) > 0, nil
			})
			if err != nil || denied {
				return "", err
			}
			return "already allowed", nil
		},
		Detail: func(ctx context.Context) ([]string, error) {
			var lines []string
			for _, h := range lb.Hosts {
				for _, p := range lb.denied(ctx, h) {
					lines = append(lines, h.Conn.Name()+": "+p.title)
				}
			}
			return lines, nil
		},
		Run: func(ctx context.Context) error {
			return lb.Each(ctx, func(ctx context.Context, h *HAProxyMachine) error {
				for _, p := range lb.denied(ctx, h) {
					if _, err := h.Conn.Output(ctx, p.allow, nil); err != nil {
						return fmt.Errorf("allowing %s: %w", p.title, err)
					}
				}
				return nil
			})
		},
	})
}
