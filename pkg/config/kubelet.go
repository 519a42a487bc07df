package config

import (
	"slices"
	"strconv"
	"strings"
)

// KubeletArgs splits the flags for `k0s install` into the kubelet's arguments, and the other flags. k0s splits the
// arguments at spaces, and uses the flag's last value.
func KubeletArgs(flags []string) (args, others []string) {
	for i := 0; i < len(flags); i++ {
		text, found := strings.CutPrefix(flags[i], kubeletArgs+"=")
		if flags[i] == kubeletArgs && i+1 < len(flags) {
			i++
			text, found = flags[i], true
		}
		if found {
			args = strings.Fields(text)
		} else {
			others = append(others, flags[i])
		}
	}
	return args, others
}

// WithKubeletArgs adds arguments for the kubelet to the flags for `k0s install`. It doesn't replace existing ones.
func WithKubeletArgs(flags []string, more ...string) []string {
	args, others := KubeletArgs(flags)
	before := len(args)
	for _, arg := range more {
		name, _, _ := strings.Cut(arg, "=")
		if !slices.ContainsFunc(args, func(a string) bool { return a == name || strings.HasPrefix(a, name+"=") }) {
			args = append(args, arg)
		}
	}
	if len(args) == before {
		return flags
	}
	return append(others, kubeletArgs+"="+strings.Join(args, " "))
}

// NodeName returns the name that the file gives to the host's Node, in lower case. It's empty if the Node has the
// machine's hostname. Like in k0sctl, the field hostname doesn't change the machine's own hostname.
func (h *HostEntry) NodeName() string {
	args, _ := KubeletArgs(h.InstallFlags)
	for _, arg := range args {
		if name, found := strings.CutPrefix(arg, "--hostname-override="); found {
			return strings.ToLower(strings.Trim(name, `"'`))
		}
	}
	return strings.ToLower(h.Hostname)
}

// UsesCloudProvider reports whether the host's flags enable an external cloud provider.
func (h *HostEntry) UsesCloudProvider() bool {
	return slices.ContainsFunc(h.InstallFlags, func(flag string) bool {
		name, value, hasValue := strings.Cut(flag, "=")
		on, err := strconv.ParseBool(value)
		return name == "--enable-cloud-provider" && (!hasValue || err == nil && on)
	})
}
