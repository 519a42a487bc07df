package config

import (
	"slices"
	"testing"
)

func TestWithKubeletArgs(t *testing.T) {
	for name, c := range map[string]struct {
		flags, more, want []string
	}{
		"no flags":    {nil, []string{"--node-ip=10.0.0.1"}, []string{"--kubelet-extra-args=--node-ip=10.0.0.1"}},
		"other flags": {[]string{"--debug"}, []string{"--a=1", "--b=2"}, []string{"--debug", "--kubelet-extra-args=--a=1 --b=2"}},
		"other arguments": {
			[]string{"--kubelet-extra-args=--resolv-conf=/x  --v=2", "--debug"}, []string{"--node-ip=10.0.0.1"},
			[]string{"--debug", "--kubelet-extra-args=--resolv-conf=/x --v=2 --node-ip=10.0.0.1"},
		},
		"value in its own word": {
			[]string{"--kubelet-extra-args", "--v=2", "--debug"}, []string{"--node-ip=10.0.0.1"},
			[]string{"--debug", "--kubelet-extra-args=--v=2 --node-ip=10.0.0.1"},
		},
		"the user's own value": {
			[]string{"--kubelet-extra-args=--node-ip=192.0.2.1", "--debug"}, []string{"--node-ip=10.0.0.1"},
			[]string{"--kubelet-extra-args=--node-ip=192.0.2.1", "--debug"},
		},
		"similar name": {
			[]string{"--kubelet-extra-args=--node-ip-family=x"}, []string{"--node-ip=10.0.0.1"},
			[]string{"--kubelet-extra-args=--node-ip-family=x --node-ip=10.0.0.1"},
		},
		"nothing to add": {[]string{"--kubelet-extra-args", "--v=2"}, nil, []string{"--kubelet-extra-args", "--v=2"}},
	} {
		if got := WithKubeletArgs(c.flags, c.more...); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q", name, got)
		}
	}
}

func TestNodeName(t *testing.T) {
	for want, h := range map[string]HostEntry{
		"":     {InstallFlags: []string{"--kubelet-extra-args=--v=2"}},
		"cp1":  {Hostname: "CP1"},
		"prod": {InstallFlags: []string{`--kubelet-extra-args=--v=2 --hostname-override="Prod"`}},
	} {
		if got := h.NodeName(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
