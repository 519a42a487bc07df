package lab

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
)

// privileges is how a host's container gets its privileges.
type privileges string

const (
	// privileged uses docker's --privileged.
	privileged privileges = "privileged"
	// capabilities uses a list of capabilities. It's for machines where Docker itself lacks a capability, so that --privileged
	// fails. In many virtual machines, that's CAP_SYS_RESOURCE.
	capabilities privileges = "capabilities"
)

// capabilityList contains all capabilities that Docker 20.10 knows, except SYS_RESOURCE.
const capabilityList = "AUDIT_CONTROL AUDIT_READ AUDIT_WRITE BLOCK_SUSPEND CHOWN DAC_OVERRIDE DAC_READ_SEARCH FOWNER " +
	"FSETID IPC_LOCK IPC_OWNER KILL LEASE LINUX_IMMUTABLE MAC_ADMIN MAC_OVERRIDE MKNOD NET_ADMIN NET_BIND_SERVICE " +
	"NET_BROADCAST NET_RAW SETFCAP SETGID SETPCAP SETUID SYS_ADMIN SYS_BOOT SYS_CHROOT SYS_MODULE SYS_NICE SYS_PACCT " +
	"SYS_PTRACE SYS_RAWIO SYS_TIME SYS_TTY_CONFIG SYSLOG WAKE_ALARM"

// flags returns the arguments of docker create for these privileges.
func (p privileges) flags() []string {
	if p == privileged {
		return []string{"--privileged"}
	}
	var flags []string
	for name := range strings.FieldsSeq(capabilityList) {
		flags = append(flags, "--cap-add", name)
	}
	for _, option := range []string{"seccomp=unconfined", "apparmor=unconfined", "systempaths=unconfined"} {
		flags = append(flags, "--security-opt", option)
	}
	for _, device := range []string{"/dev/kmsg", "/dev/fuse"} {
		if _, err := os.Stat(device); err == nil {
			flags = append(flags, "--device", device)
		}
	}
	return flags
}

// findPrivileges tries --privileged and then the capabilities, and saves which one works with this Docker daemon.
func findPrivileges(ctx context.Context, stateDir, image string) (privileges, error) {
	daemon, err := docker(ctx, nil, "info", "--format", "{{.ID}}")
	if err != nil {
		return "", err
	}
	sum := hex.EncodeToString([]byte(daemon))
	path := filepath.Join(stateDir, "privileges-"+sum[:min(len(sum), 40)])
	if known, err := os.ReadFile(path); err == nil {
		return privileges(known), nil
	}
	var errs []error
	for _, p := range []privileges{privileged, capabilities} {
		args := append([]string{"run", "--rm", "--network", "none", "--label", labelLab + "=probe"}, p.flags()...)
		if err := dockerMake(ctx, append(args, image, "/bin/true")...); err != nil {
			errs = append(errs, fmt.Errorf("with %s: %w", p, err))
			continue
		}
		return p, writePrivate(path, []byte(p))
	}
	return "", fmt.Errorf("docker can't start containers with --privileged, or with the capabilities that hosts need: %w", errors.Join(errs...))
}

// createArgs returns the arguments of docker create for a host.
func (r record) createArgs(h hostRecord) []string {
	args := []string{"create",
		"--name", containerName(r.Name, h.Name), "--hostname", h.Name,
		"--network", networkName(r.Name), "--ip", h.Address.String(),
		"--label", labelLab + "=" + r.Name, "--label", labelHost + "=" + h.Name,
		"--cgroupns", "private", "--tmpfs", "/run:exec", "--env", "container=docker",
		"--restart", "on-failure", // after `reboot`, the container ends with an error
		// k0s keeps containerd's layers here, which doesn't work on an overlay file system.
		"--volume", "/var/lib/k0s",
	}
	if _, err := os.Stat("/lib/modules"); err == nil {
		args = append(args, "--volume", "/lib/modules:/lib/modules:ro")
	}
	return append(append(args, r.Privileges.flags()...), h.Image)
}

func containerName(lab, host string) string { return "kubectl-ha-" + lab + "-" + host }

func networkName(lab string) string { return "kubectl-ha-" + lab }

// gateway returns this machine's address in the lab's network.
func (r record) gateway() netip.Addr { return r.Subnet.Addr().Next() }

// podSubnet returns the pod subnet of the nth host, starting at 0. It's for clusters without a network add-on.
func podSubnet(n int) netip.Prefix {
	return netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 244, byte(n), 0}), 24)
}

// hostFiles returns the files that are different on each host, as a tar archive.
func (r record) hostFiles(h hostRecord, keys hostKeys) ([]byte, error) {
	id := make([]byte, 16)
	if _, err := rand.Read(id); err != nil {
		return nil, fmt.Errorf("making a machine id: %w", err)
	}
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	add := func(path string, mode int64, data []byte) error { return writeTarFile(w, path, data, mode) }
	err := errors.Join(
		add("etc/machine-id", 0o444, fmt.Appendf(nil, "%x\n", id)),
		add("etc/ssh/ssh_host_ed25519_key", 0o600, keys.ed25519.private),
		add("etc/ssh/ssh_host_ed25519_key.pub", 0o644, keys.ed25519.public),
		add("etc/ssh/ssh_host_ecdsa_key", 0o600, keys.ecdsa.private),
		add("etc/ssh/ssh_host_ecdsa_key.pub", 0o644, keys.ecdsa.public),
		add("etc/lab/authorized_keys", 0o644, keys.client),
		add("etc/lab/routes", 0o644, r.routes(h)),
		add("etc/cni/net.d/99-lab.conflist", 0o644, fmt.Appendf(nil, conflist, podSubnet(r.index(h)))),
	)
	if h.Private {
		err = errors.Join(err, add("etc/lab/private", 0o644, fmt.Appendln(nil, r.gateway())))
	}
	if err = errors.Join(err, w.Close()); err != nil {
		return nil, fmt.Errorf("packing the files of host %s: %w", h.Name, err)
	}
	return out.Bytes(), nil
}

func (r record) index(h hostRecord) int {
	for i := range r.Hosts {
		if r.Hosts[i].Name == h.Name {
			return i
		}
	}
	return -1
}

// routes returns the pod subnets of the other hosts, each with the host's address.
func (r record) routes(h hostRecord) []byte {
	var out []byte
	for i, other := range r.Hosts {
		if other.Name != h.Name {
			out = fmt.Appendf(out, "%s %s\n", podSubnet(i), other.Address)
		}
	}
	return out
}

// conflist configures a pod network for clusters without a network add-on. The files of real add-ons have names that sort first,
// so they take precedence.
const conflist = `{
  "cniVersion": "1.0.0",
  "name": "lab",
  "plugins": [
    {
      "type": "ptp",
      "ipMasq": true,
      "ipam": {"type": "host-local", "ranges": [[{"subnet": %q}]], "routes": [{"dst": "0.0.0.0/0"}]}
    },
    {"type": "portmap", "capabilities": {"portMappings": true}}
  ]
}
`
