package config

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
)

// NeededFile is a file that a component of the control plane reads when it starts.
type NeededFile struct {
	Path  string
	Field string // that names it, such as "spec.api.extraArgs.audit-policy-file"
	Flag  string // such as "audit-policy-file"
}

// PerHost reports whether each host should have its own, as with a server's private key.
func (f NeededFile) PerHost() bool { return ownFlag.MatchString(f.Flag) }

// inputFlag matches the flags of Kubernetes and etcd that take a file, and outputFlag those of them that write it.
var (
	inputFlag  = regexp.MustCompile(`(file|config|key|cert|certificate|certificate-authority)$`)
	outputFlag = regexp.MustCompile(`log[-_]file$`)
	ownFlag    = regexp.MustCompile(`^(tls-|peer-)?(cert|key|private-key)-file$`)
)

// NeededFiles returns the files that the arguments of the components name.
func (o Object) NeededFiles() []NeededFile {
	var files []NeededFile
	add := func(field, flag, value string) {
		if path.IsAbs(value) && !strings.ContainsAny(value, ",:") && inputFlag.MatchString(flag) &&
			!outputFlag.MatchString(flag) && !strings.HasPrefix(value, "/dev/") {
			files = append(files, NeededFile{path.Clean(value), field, strings.TrimLeft(flag, "-")})
		}
	}
	for _, section := range []string{"spec.api", "spec.controllerManager", "spec.scheduler", "spec.storage.etcd"} {
		component, _ := o.get(strings.Split(section, ".")...).(map[string]any)
		extra, _ := component["extraArgs"].(map[string]any)
		for _, flag := range slices.Sorted(maps.Keys(extra)) {
			add(section+".extraArgs."+flag, flag, fmt.Sprint(extra[flag]))
		}
		raw, _ := component["rawArgs"].([]any)
		for _, arg := range raw {
			flag, value, _ := strings.Cut(fmt.Sprint(arg), "=")
			add(section+".rawArgs", flag, value)
		}
	}
	return files
}

// EncryptionConfig returns the path of the API server's EncryptionConfiguration, or "".
func (o Object) EncryptionConfig() string {
	var last string
	for _, file := range o.NeededFiles() {
		if file.Flag == "encryption-provider-config" {
			last = file.Path
		}
	}
	return last
}

// StorageFlags returns the flags that an API server needs to understand the cluster's data, besides the encryption keys.
func (o Object) StorageFlags() []string {
	return []string{
		"--service-cluster-ip-range=" + o.serviceCIDR(),
		"--etcd-prefix=" + cmp.Or(o.text("spec", "api", "extraArgs", "etcd-prefix"), "/registry"),
	}
}
