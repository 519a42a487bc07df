//go:build e2e

package e2e

import (
	"context"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// TestLabelsAndTaints changes settings that a kubelet only uses when it registers.
func TestLabelsAndTaints(t *testing.T) {
	name := guide[0]
	s := newSite(t, name, loadBalancer)
	file := clusterFile{members: controllerWorker(name)}
	file.members[0].labels = "zone=a,old=yes"
	s.write(file)
	s.mustInit()
	s.sh(name, "k0s kubectl label node "+name+" theirs=yes && k0s kubectl taint node "+name+" theirs:PreferNoSchedule")
	expect := func(want string) {
		t.Helper()
		s.says(s.status(1, "-f", "cluster.yaml"), "Changes on the Node")
		s.apply(0)
		const fields = "{.metadata.labels.zone} {.metadata.labels.old} {.metadata.labels.theirs} {.spec.taints[*].key}"
		s.awaitCommand(name, fmt.Sprintf("k0s kubectl get node %s -o 'jsonpath=%s' | grep -xF '%s'", name, fields, want))
		s.checkUpdated()
	}
	s.editFile("zone=a,old=yes", `zone=b", "--taints=ours=1:NoSchedule`)
	s.editFile("      noTaints: true\n", "")
	expect("b  yes theirs ours node-role.kubernetes.io/control-plane")
	s.write(file)
	expect("a yes yes theirs")
}

// encryptWith writes the cluster file with an EncryptionConfiguration, as in docs/how-to/encryption.md. Each provider is
// "identity", or the name of a key.
func (s *site) encryptWith(controllers []string, providers ...string) {
	for i, name := range providers {
		secret := base64.StdEncoding.EncodeToString(fmt.Appendf(nil, "%-32s", name))
		if providers[i] = "{identity: {}}"; name != "identity" {
			providers[i] = fmt.Sprintf("{secretbox: {keys: [{name: %s, secret: %s}]}}", name, secret)
		}
	}
	config := `apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\nresources: [{resources: [secrets], providers: [` +
		strings.Join(providers, ", ") + "]}]"
	hosts := controller(controllers...)
	for i := range hosts {
		hosts[i].more = []string{`files: [{dst: /etc/k0s/encryption.yaml, user: kube-apiserver, perm: "0600", data: "` + config + `"}]`}
	}
	s.write(clusterFile{members: hosts})
	s.editFile("api: {", encryptingAPI)
}

// encryptingAPI starts the settings of an API server that encrypts at rest.
const encryptingAPI = "api: {extraArgs: {encryption-provider-config: /etc/k0s/encryption.yaml}, "

// usingSecrets writes and reads Secrets through new connections while act runs. No request may fail.
func (s *site) usingSecrets(act func()) {
	ctx, stop := context.WithCancel(s.t.Context())
	var using sync.WaitGroup
	defer using.Wait()
	defer stop()
	using.Go(func() {
		for ticks := time.Tick(300 * time.Millisecond); ctx.Err() == nil; <-ticks {
			writer, reader := s.api(), s.api()
			secret := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{GenerateName: "test-"}}
			secret, err := writer.Client.CoreV1().Secrets("default").Create(ctx, secret, metav1.CreateOptions{})
			if err == nil {
				_, err = reader.Client.CoreV1().Secrets("default").Get(ctx, secret.Name, metav1.GetOptions{})
			}
			if err != nil && ctx.Err() == nil {
				s.t.Error(err)
			}
			writer.Close()
			reader.Close()
		}
	})
	act()
}

// TestEncryption turns on encryption at rest, and adds controllers, which need the key, too.
func TestEncryption(t *testing.T) {
	s := newSite(t, "guide", "cp4", "cp5")
	s.write(clusterFile{members: controller(guide...)})
	s.mustInit()
	apply := func(providers ...string) {
		s.encryptWith(guide, providers...)
		s.usingSecrets(func() { s.apply(0) })
	}
	refuse := func(says string, providers ...string) {
		s.encryptWith(guide, providers...)
		s.says(s.apply(3), says)
	}
	refuse("two updates", "key1", "identity")
	apply("identity", "key1")
	apply("key1", "identity")
	refuse("kubectl replace", "key1") // older Secrets aren't encrypted
	s.sh(guide[0], "k0s kubectl get secrets -A -o json | k0s kubectl replace -f -")
	apply("key1")

	// Someone adds an invalid key by hand, and no API server starts. Only etcd can say that no Secret needs that key.
	for _, name := range guide {
		s.sh(name, `sed -i 's/}]}}/}, {name: short, secret: YQ==}]}}/' /etc/k0s/encryption.yaml && `+
			"{ systemctl kill --signal=KILL k0scontroller; systemctl restart k0scontroller; }")
	}
	s.apply(0)

	s.haJoin(0, s.target("cp4"))
	s.checkUpdated()
	// The cluster file no longer has the key, so ha join has to copy the key from the controllers.
	s.write(clusterFile{members: controller(append(slices.Clone(guide), "cp4")...)})
	s.editFile("api: {", encryptingAPI)
	s.sh("cp4", "mv /etc/k0s/encryption.yaml /root")
	s.says(s.haJoin(3, s.target("cp5")), "/etc/k0s/encryption.yaml")
	s.sh("cp4", "mv /root/encryption.yaml /etc/k0s")
	s.haJoin(0, s.target("cp5"))
	s.sh("cp5", "k0s kubectl get secrets -A && stat -c %U:%a /etc/k0s/encryption.yaml | grep -x kube-apiserver:600")
}

// TestStartThatCrashes starts a controller whose API server rejects a file. The command must not wait until --timeout.
func TestStartThatCrashes(t *testing.T) {
	s := newSite(t, guide[0], loadBalancer)
	const policy = "/etc/k0s/audit/policy.yaml"
	hosts := controller(guide[0])
	hosts[0].more = []string{`files: [{dst: ` + policy + `, data: nonsense, user: kube-apiserver, perm: "0600", dirPerm: "0700"}]`}
	s.write(clusterFile{members: hosts})
	s.editFile("api: {", "api: {extraArgs: {audit-policy-file: /missing.yaml}, ")
	s.mustFailSafely([]string{"/missing.yaml"})
	s.editFile("/missing.yaml", policy)
	s.says(s.haInit(), "kube-apiserver doesn't start", policy)
	s.sh(guide[0], "setpriv --reuid=kube-apiserver cat "+policy)
}
