package config

import (
	"fmt"
	"path"
	"slices"
	"strings"
)

// API versions and kinds of the documents in a cluster file.
const (
	APIVersionCfctl        = "cfctl.clusterfactory.io/v1beta1"
	APIVersionK0sctl       = "k0sctl.k0sproject.io/v1beta1"
	APIVersionLoadBalancer = "kubectl-ha.io/v1alpha1"
	KindCluster            = "Cluster"
	KindLoadBalancer       = "LoadBalancer"
	KindK0sChecksums       = "K0sChecksums"
)

// DefaultDataDir is k0s's default data directory.
const DefaultDataDir = "/var/lib/k0s"

// Cluster is the document of kind Cluster. It describes the hosts, and how k0s runs on them.
type Cluster struct {
	Name        string
	Hosts       []*HostEntry
	K0s         K0s
	Drain       Drain       `json:",omitzero"`
	Concurrency Concurrency `json:",omitzero"`
	EvictTaint  EvictTaint  `json:",omitzero"`
	Line        int         // line number in the file

	entries []*HostEntry // all entries of the list in the file, also those that aren't in Hosts
}

// fields declares the fields of the document.
func (c *Cluster) fields(m mapping) {
	documentFields(m, APIVersionK0sctl, KindCluster)
	nestedField(m, "metadata", func(m mapping) {
		textField(m, "name", &c.Name, value.clusterName)
		ignoredField(m, "user", onlyOtherTools)
	})
	nestedField(m, "spec", func(m mapping) {
		listField(m, "hosts", &c.Hosts, func(h *HostEntry, m mapping) {
			h.fields(m)
			m.check(func(f fields) { h.checkFields(f, c) })
		})
		nestedField(m, "k0s", c.K0s.fields)
		nestedField(m, "options", c.optionFields)
	})
	m.check(func(f fields) {
		c.checkHosts(f.at("spec"))
		c.setFileVersions(f.r)
		c.entries = c.Hosts
		c.Hosts = slices.DeleteFunc(slices.Clone(c.Hosts), func(h *HostEntry) bool { return h.leave })
	})
}

// setFileVersions sets UploadFile.K0sVersion.
func (c *Cluster) setFileVersions(r *reader) {
	for i, h := range c.Hosts {
		for j, file := range h.Files {
			if !file.IsURL() || !strings.Contains(strings.ReplaceAll(file.Source, "%%", ""), "%v") {
				continue
			}
			if file.K0sVersion = c.K0s.Version; file.K0sVersion == "" {
				r.warn(file.Line, fmt.Sprintf("spec.hosts[%d].files[%d].src", i, j), "%%v needs a version: set spec.k0s.version")
			}
		}
	}
}

// Controllers returns the hosts that run the control plane, in the file's order.
func (c *Cluster) Controllers() []*HostEntry {
	var hosts []*HostEntry
	for _, h := range c.Hosts {
		if h.IsController() {
			hosts = append(hosts, h)
		}
	}
	return hosts
}

// Workers returns the hosts that only run workloads, in the file's order.
func (c *Cluster) Workers() []*HostEntry {
	var hosts []*HostEntry
	for _, h := range c.Hosts {
		if !h.IsController() {
			hosts = append(hosts, h)
		}
	}
	return hosts
}

// K0s has the version and configuration of k0s.
type K0s struct {
	Version        string // such as "v1.36.3+k0s.2", or "" if the file has none
	VersionChannel string // the release to use if Version is empty: "stable" (default) or "latest"
	DynamicConfig  bool
	Config         Object // the k0s.yaml that all controllers share; never nil after Parse

	// SHA256 has the checksums of this version by architecture. It's nil without a K0sChecksums document.
	SHA256 map[string]string

	written map[leaf]string // the values of Config that come from variables, as they're written in the file
}

func (k *K0s) fields(m mapping) {
	textField(m, "version", &k.Version, value.k0sVersion)
	textField(m, "versionChannel", &k.VersionChannel, func(v value) string { return oneOf(v, "stable", "latest") })
	m.field("dynamicConfig", func(v value) {
		k.DynamicConfig = v.boolean() || k.DynamicConfig // a host's installFlags may have set it
	}, func() any { return orNil(k.DynamicConfig) })
	m.field("config", func(value) {}, func() any { return k.Config }) // parser.k0sConfig reads it, with the ClusterConfig documents
}

// Role is a host's role in the cluster.
type Role string

// The roles in a cluster file. Parse rejects RoleSingle, because other controllers can't join such a host.
const (
	RoleController       Role = "controller"
	RoleControllerWorker Role = "controller+worker"
	RoleWorker           Role = "worker"
	RoleSingle           Role = "single"
)

// HostEntry is an item of spec.hosts in the Cluster document. After Load, paths on the user's machine are absolute.
type HostEntry struct {
	Conn             Connection
	Role             Role
	NoTaints         bool
	PrivateInterface string
	PrivateAddress   string // IP address without brackets
	DataDir          string // default: DefaultDataDir
	KubeletRootDir   string
	Environment      map[string]string
	UploadBinary     bool
	UseExistingK0s   bool     // use the k0s binary that's already on the host
	K0sBinaryPath    string   // path on the user's machine
	K0sInstallPath   string   // path of the k0s binary on the host; default: k0s's own
	K0sDownloadURL   string   // can contain k0sctl's placeholders: %v (version), %p (architecture), %x (".exe") …
	InstallFlags     []string // flags for `k0s install`, without quotes and without those that have their own field
	Files            []*UploadFile
	Hostname         string
	Hooks            Hooks
	Reset            bool `json:",omitzero"` // ha apply removes the host from the cluster
	Line             int  // line number in the file

	leave   bool              // leave this host alone
	written map[string]string // see Written
}

func (h *HostEntry) fields(m mapping) {
	textField(m, "role", &h.Role, value.role)
	h.Conn.fields(m)
	textField(m, "privateAddress", &h.PrivateAddress, value.peerAddress)
	textField(m, "privateInterface", &h.PrivateInterface, value.networkInterface)
	textField(m, "hostname", &h.Hostname, value.hostname)
	boolField(m, "noTaints", &h.NoTaints, value.boolean)
	textField(m, "dataDir", &h.DataDir, value.stateDir)
	textField(m, "kubeletRootDir", &h.KubeletRootDir, value.stateDir)
	boolField(m, "useExistingK0s", &h.UseExistingK0s, value.boolean)
	boolField(m, "uploadBinary", &h.UploadBinary, value.boolean)
	textField(m, "k0sBinaryPath", &h.K0sBinaryPath, value.local)
	textField(m, "k0sInstallPath", &h.K0sInstallPath, value.remoteFile)
	textField(m, "k0sDownloadURL", &h.K0sDownloadURL, value.downloadURL)
	m.field("installFlags", func(value) {}, func() any { return quotedFlags(h.InstallFlags) }) // checkFields reads them
	m.field("environment", func(v value) { h.Environment = v.environment() }, func() any { return h.Environment })
	listField(m, "files", &h.Files, (*UploadFile).fields)
	m.field("hooks", h.Hooks.read, h.Hooks.write)
	boolField(m, "reset", &h.Reset, value.boolean)
	m.field("winRM", h.readWinRM, func() any { return nil })
	m.field("os", h.readOS, func() any { return nil })
}

// IsController reports whether the host runs the control plane.
func (h *HostEntry) IsController() bool {
	return h.Role == RoleController || h.Role == RoleControllerWorker
}

// RunsKubelet reports whether the host is a Node.
func (h *HostEntry) RunsKubelet() bool { return h.Role == RoleWorker || h.Role == RoleControllerWorker }

// Address returns the address that the other hosts use for this one: privateAddress, or else the connection's address,
// if other hosts can reach it. If the file isn't enough to tell, for example with privateInterface, it returns "".
func (h *HostEntry) Address() string {
	if h.PrivateAddress == "" && h.PrivateInterface != "" {
		return ""
	}
	return addressOf(h.PrivateAddress, h.Conn)
}

// DataDirOrDefault returns k0s's data directory on the host.
func (h *HostEntry) DataDirOrDefault() string {
	if h.DataDir == "" {
		return DefaultDataDir
	}
	return path.Clean(h.DataDir)
}

// Hooks are commands to run on a host.
type Hooks struct {
	Before, After               []string // k0s is installed
	BeforeUpgrade, AfterUpgrade []string // k0s is restarted with new settings
	BeforeReset, AfterReset     []string `json:",omitempty"` // k0s is reset on a host that leaves the cluster
}

// UploadFile is something to copy to a host: files, a directory, a URL or literal data.
type UploadFile struct {
	Name    string
	Source  string // absolute path or glob pattern on the user's machine, or a URL; empty if Data is set
	Data    string
	Dst     string // path on the host
	DstDir  string // directory on the host
	Perm    string // octal, such as "0644"; default: the source's mode
	DirPerm string // octal; default: 0755
	User    string
	Group   string
	Line    int

	// K0sVersion is spec.k0s.version, if the source is a URL with the placeholder %v.
	K0sVersion string `json:",omitempty"`
	// Written is a URL before its variables were replaced. It's only set along with the URL's placeholders for a host.
	Written string `json:"-"`
}

func (u *UploadFile) fields(m mapping) {
	textField(m, "name", &u.Name, value.str)
	textField(m, "src", &u.Source, value.source)
	textField(m, "data", &u.Data, value.str)
	textField(m, "dst", &u.Dst, value.remote)
	textField(m, "dstDir", &u.DstDir, value.remote)
	textField(m, "perm", &u.Perm, value.permissions)
	textField(m, "dirPerm", &u.DirPerm, value.permissions)
	textField(m, "user", &u.User, value.owner)
	textField(m, "group", &u.Group, value.owner)
	m.check(u.checkFields)
}

// IsURL reports whether the source is a URL, which the host downloads itself.
func (u *UploadFile) IsURL() bool { return isURL(u.Source) }
