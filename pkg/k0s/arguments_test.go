package k0s

import (
	"slices"
	"strings"
	"testing"
)

func TestInstallChanges(t *testing.T) {
	controller := Install{Controller: true, EnableWorker: true, Flags: []string{"--labels=a=b,c=d", "--disable-components", "coredns"}}
	for name, test := range map[string]struct {
		install Install
		running string
		want    []string
	}{
		"same settings in k0s's format": {
			controller, "controller --config=/etc/k0s/k0s.yaml --data-dir=/var/lib/k0s --disable-components=coredns --enable-worker=true " +
				"--labels=c=d,a=b --token-file=/etc/k0s/token --no-taints=false", nil,
		},
		"other settings": {
			controller, "controller --disable-components=metrics-server --enable-worker=true --labels=a=b,c=d --profile=small",
			[]string{"--disable-components=metrics-server → coredns", "- --profile=small"},
		},
		"repeated and short flags": {
			Install{Flags: []string{"--labels", "c=d", "--labels=a=b", "-d", "-l", "kubelet=4", "--kubelet-extra-args", "--max-pods=9"}},
			"worker --data-dir=/data --debug=true --labels=a=b,c=d --logging=etcd=info,kubelet=4,kube-scheduler=1 --kubelet-extra-args=--max-pods=9", nil,
		},
		"values that k0s rewrites": {
			Install{KubeletRootDir: "/srv/kubelet/", Flags: []string{"--api-server-stop-timeout=1m"}},
			"worker --kubelet-root-dir=/srv/kubelet --api-server-stop-timeout=1m0s", nil,
		},
		"worker": {Install{Flags: []string{"--profile=big"}}, "worker --token-file=/etc/k0s/token", []string{"+ --profile=big"}},
	} {
		t.Run(name, func(t *testing.T) {
			got := test.install.Changes(strings.Fields(test.running), func(_, value string) string { return value })
			if !slices.Equal(got, test.want) {
				t.Errorf("got %q, want %q", got, test.want)
			}
		})
	}
}
