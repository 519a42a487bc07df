package lab

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"strings"
	"sync"
)

// Lab is a set of running hosts.
type Lab struct {
	record record
	dir    string
	hosts  []*Host
}

// Up creates a lab, and returns when every host accepts SSH logins. If it fails, it removes everything that it has created.
func Up(ctx context.Context, config Config) (*Lab, error) {
	if err := config.validate(); err != nil {
		return nil, fmt.Errorf("lab %s: %w", config.Name, err)
	}
	stateDir, err := stateDirOr(config.StateDir)
	if err != nil {
		return nil, err
	}
	log := config.Log
	if log == nil {
		log = io.Discard
	}
	needs := func(f Flavour) bool {
		return slices.ContainsFunc(config.Hosts, func(h HostSpec) bool { return h.Flavour == f })
	}
	flavours := []Flavour{Bare, HAProxy}
	if needs(RPM) {
		flavours = append(flavours, RPM)
	}
	tags, err := Image(ctx, stateDir, log, flavours...)
	if err != nil {
		return nil, err
	}
	if needs(K0s) {
		if tags[K0s], err = k0sImage(ctx, stateDir, tags[Bare], config.Executable); err != nil {
			return nil, fmt.Errorf("lab %s: %w", config.Name, err)
		}
	}
	for _, flavour := range []Flavour{Hardened, Alpine} {
		if !needs(flavour) {
			continue
		}
		if tags[flavour], err = variantImage(ctx, stateDir, tags[Bare], flavour, log); err != nil {
			return nil, fmt.Errorf("lab %s: %w", config.Name, err)
		}
	}
	given, err := findPrivileges(ctx, stateDir, tags[Bare])
	if err != nil {
		return nil, err
	}
	if err := claim(ctx, stateDir, config.Name); err != nil {
		return nil, err
	}
	l, err := build(ctx, labDir(stateDir, config.Name), config, tags, given)
	if err != nil {
		// Clean up even if ctx was cancelled.
		return nil, errors.Join(fmt.Errorf("lab %s: %w", config.Name, err),
			Down(context.WithoutCancel(ctx), stateDir, config.Name))
	}
	return l, nil
}

// claim creates the lab's folder. It returns an error if a lab with this name exists.
func claim(ctx context.Context, stateDir, name string) error {
	remains, err := containersOf(ctx, name)
	if err != nil {
		return err
	}
	dir := labDir(stateDir, name)
	if err := os.MkdirAll(filepath.Dir(dir), 0o700); err != nil {
		return fmt.Errorf("creating the lab's folder: %w", err)
	}
	err = os.Mkdir(dir, 0o700)
	if len(remains) > 0 || errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("lab %s already exists: remove it with `labctl down --name %s`", name, name)
	}
	if err != nil {
		return fmt.Errorf("creating the lab's folder: %w", err)
	}
	return nil
}

func build(ctx context.Context, dir string, config Config, tags map[Flavour]string, given privileges) (*Lab, error) {
	subnet, err := createNetwork(ctx, config.Name, config.Subnet)
	if err != nil {
		return nil, err
	}
	r := record{Name: config.Name, Subnet: subnet, Privileges: given}
	for _, h := range config.Hosts {
		if h.Flavour == "" {
			h.Flavour = Bare
		}
		r.Hosts = append(r.Hosts, hostRecord{
			Name: h.Name, Address: h.address(subnet), Flavour: h.Flavour, Private: h.Private, Image: tags[h.Flavour],
		})
	}
	if err := errors.Join(r.save(dir), r.writeKeys(dir)); err != nil {
		return nil, err
	}
	l := newLab(dir, r)
	return l, l.each(ctx, (*Host).create)
}

// RestoreFiles unpacks the archive $LAB_HOST_FILES on all hosts again. `k0s reset` deletes most of its files.
func (l *Lab) RestoreFiles(ctx context.Context) error { return l.each(ctx, (*Host).putFiles) }

// SaveLogs writes the end of each host's log to a folder. It thaws and starts hosts if that's necessary.
func (l *Lab) SaveLogs(ctx context.Context, folder string) error {
	// A failing controller logs 1 MB per minute.
	const journal = "{ journalctl -q --no-pager || cat /var/log/k0s.*; } 2>&1 | tail -c 20000000"
	errs := []error{os.MkdirAll(folder, 0o755)}
	for _, h := range l.Hosts() {
		_ = h.Thaw(ctx) // fails unless it's frozen
		out, err := h.Exec(ctx, journal, nil)
		if err != nil && h.Start(ctx) == nil { // it was powered off
			out, err = h.Exec(ctx, journal, nil)
		}
		errs = append(errs, err, os.WriteFile(filepath.Join(folder, h.Name()+".log"), []byte(out), 0o644))
	}
	return errors.Join(errs...)
}

// Open returns an existing lab. An empty stateDir means DefaultStateDir.
func Open(stateDir, name string) (*Lab, error) {
	if err := validName(name); err != nil {
		return nil, err
	}
	stateDir, err := stateDirOr(stateDir)
	if err != nil {
		return nil, err
	}
	dir := labDir(stateDir, name)
	r, err := loadRecord(dir)
	if err != nil {
		return nil, err
	}
	return newLab(dir, r), nil
}

func stateDirOr(dir string) (string, error) {
	if dir == "" {
		return DefaultStateDir()
	}
	return filepath.Abs(dir)
}

func newLab(dir string, r record) *Lab {
	l := &Lab{record: r, dir: dir}
	for _, h := range r.Hosts {
		l.hosts = append(l.hosts, &Host{lab: l, hostRecord: h, container: containerName(r.Name, h.Name)})
	}
	return l
}

// Name returns the lab's name.
func (l *Lab) Name() string { return l.record.Name }

// Subnet returns the lab's network.
func (l *Lab) Subnet() netip.Prefix { return l.record.Subnet }

// Privileges returns how the hosts' containers get their privileges: "privileged" or "capabilities".
func (l *Lab) Privileges() string { return string(l.record.Privileges) }

// Dir returns the folder with the lab's state. Only its user can read it.
func (l *Lab) Dir() string { return l.dir }

// KeyPath returns the path of the SSH private key for the users root, ops and nosudo on all hosts.
func (l *Lab) KeyPath() string { return filepath.Join(l.dir, keyFile) }

// KnownHosts returns the path of the known_hosts file with the ed25519 keys of all hosts.
func (l *Lab) KnownHosts() string { return filepath.Join(l.dir, knownHostsFile) }

// SSHConfig returns the path of an ssh_config with all hosts, for "ssh -F FILE HOST".
func (l *Lab) SSHConfig() string { return filepath.Join(l.dir, sshConfigFile) }

// Hosts returns the hosts in the order of the configuration.
func (l *Lab) Hosts() []*Host { return l.hosts }

// Host returns the host with a name.
func (l *Lab) Host(name string) (*Host, error) {
	var names []string
	for _, h := range l.hosts {
		if h.Name() == name {
			return h, nil
		}
		names = append(names, h.Name())
	}
	return nil, fmt.Errorf("lab %s has no host %q; it has %s", l.Name(), name, strings.Join(names, ", "))
}

// Down removes the lab and everything that it created.
func (l *Lab) Down(ctx context.Context) error {
	return Down(ctx, filepath.Dir(filepath.Dir(l.dir)), l.Name())
}

// each runs f on all hosts in parallel, and joins the errors.
func (l *Lab) each(ctx context.Context, f func(*Host, context.Context) error) error {
	errs := make([]error, len(l.hosts))
	var wg sync.WaitGroup
	for i, h := range l.hosts {
		wg.Go(func() { errs[i] = f(h, ctx) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// Down removes everything with the label of a lab, and the lab's folder. If the lab doesn't exist, it returns no error. An empty
// stateDir means DefaultStateDir.
func Down(ctx context.Context, stateDir, name string) error {
	if err := validName(name); err != nil {
		return err
	}
	stateDir, err := stateDirOr(stateDir)
	if err != nil {
		return err
	}
	containers, err := containersOf(ctx, name)
	if err != nil {
		return err
	}
	// One at a time, because Docker 20.10 has miscounted a network's endpoints after a parallel removal, and then couldn't remove it.
	for _, container := range containers {
		if _, err := docker(ctx, nil, "rm", "--force", "--volumes", container); err != nil {
			return fmt.Errorf("lab %s: removing its hosts: %w", name, err)
		}
	}
	networks, err := docker(ctx, nil, "network", "ls", "--quiet", "--filter", "label="+labelLab+"="+name)
	if err != nil {
		return err
	}
	for _, id := range lines(networks) {
		if _, err := docker(ctx, nil, "network", "rm", id); err != nil {
			return fmt.Errorf("lab %s: removing its network: %w", name, err)
		}
	}
	if err := os.RemoveAll(labDir(stateDir, name)); err != nil {
		return fmt.Errorf("lab %s: removing its folder: %w", name, err)
	}
	return nil
}

func containersOf(ctx context.Context, lab string) ([]string, error) {
	out, err := docker(ctx, nil, "ps", "--all", "--quiet", "--filter", "label="+labelLab+"="+lab)
	return lines(out), err
}

// List returns the names of all labs on this machine that have a container, a network or a folder.
func List(ctx context.Context, stateDir string) ([]string, error) {
	stateDir, err := stateDirOr(stateDir)
	if err != nil {
		return nil, err
	}
	found := map[string]bool{}
	for _, args := range [][]string{{"ps", "--all"}, {"network", "ls"}} {
		args = append(args, "--filter", "label="+labelLab, "--format", `{{.Label "`+labelLab+`"}}`)
		out, err := docker(ctx, nil, args...)
		if err != nil {
			return nil, err
		}
		for _, name := range lines(out) {
			found[name] = true
		}
	}
	entries, err := os.ReadDir(filepath.Dir(labDir(stateDir, "x")))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("listing labs: %w", err)
	}
	for _, entry := range entries {
		found[entry.Name()] = true
	}
	names := make([]string, 0, len(found))
	for name := range found {
		names = append(names, name)
	}
	sort.Strings(names)
	return names, nil
}
