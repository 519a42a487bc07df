//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/test/apiload"
)

// The incidents in this file have two workers, a controller that runs pods, two load balancers and the syncer.

const worker1, worker2, spareWorker = "worker-1", "worker-2", "worker-3"

func resetNodesFile(s *site) { s.writeNodesFile("") }

// writeNodesFile writes the cluster file, with another flag for the second worker unless that's empty.
func (s *site) writeNodesFile(flag string, more ...member) {
	members := slices.Concat(controllerWorker(guide[0]), controller(guide[1:]...), worker(worker1, worker2))
	members[len(members)-1].flags = strings.Fields(flag)
	s.write(clusterFile{
		members: append(members, more...), balancers: []string{loadBalancer, secondBalancer}, address: s.virtualAddress(),
		more: []string{s.askForSyncer("")},
	})
}

const spareDataDir = "/var/lib/k0s/own"

func addSpareWorker(s *site) {
	s.sh(spareWorker, "mkdir -p /var/lib/k0s/images "+spareDataDir+" && cp -r /var/lib/k0s/images "+spareDataDir)
	s.writeNodesFile("", member{name: spareWorker, role: "worker", more: []string{"dataDir: " + spareDataDir}})
	s.apply(0)
}

func removeSpareWorker(s *site) {
	s.eject(0, spareWorker, "--yes")
	s.must(s.host(spareWorker).Reset(s.t.Context()))
}

// kubectl returns a function that runs kubectl on a controller without a kubelet.
func kubectl(args string) func(*site) { return on("k0s kubectl "+args, guide[1]) }

// keepsPods returns two functions. The second one checks that a host's containers have kept running since the first one.
func keepsPods(name string) (before, after func(*site)) {
	var sandboxes string
	list := func(s *site) string { return s.sh(name, "pgrep -x pause") }
	return func(s *site) { sandboxes = list(s) }, func(s *site) {
		now := strings.Fields(list(s))
		if !slices.ContainsFunc(strings.Fields(sandboxes), func(pid string) bool { return slices.Contains(now, pid) }) {
			s.t.Errorf("all pods on %s have restarted", name)
		}
	}
}

const kubeletCertificate = "/var/lib/k0s/kubelet/pki/kubelet-client-current.pem"

// expireKubelet lets a kubelet's certificate expire while its host is off.
func expireKubelet(name string) func(*site) {
	return func(s *site) {
		s.expireFileIn(name, kubeletCertificate, 0)
		s.sh(name, "sync")
		s.must(s.host(name).Kill(s.t.Context()))
		s.awaitCommand(guide[1], "k0s kubectl get node "+name+" | grep NotReady")
		s.must(s.host(name).Start(s.t.Context()))
	}
}

func kubeletIncidents() []incident {
	cp1 := guide[0]
	notePods, checkPods := keepsPods(cp1)
	const block = "iptables -%s INPUT -p tcp --dport 10250 -j DROP"
	return []incident{
		{
			name: "a firewall blocks a kubelet", finding: health.KubeletUnreachable,
			cause: on(fmt.Sprintf(block, "I"), worker1), byHand: on(fmt.Sprintf(block, "D"), worker1),
		},
		{
			name: "the data of a controller with pods is damaged", finding: health.EtcdDamaged,
			cause: inOrder(notePods, func(s *site) { s.damageEtcd(cp1) }),
			then:  inOrder(checkPods, on("ls /var/lib/kubectl-ha/etcd-*/member/snap/db /etc/cni/net.d/*", cp1)),
		},
		{
			name: "a worker's Node was deleted", finding: health.NodeMissing, cause: kubectl("delete node " + worker1),
			// The lab has no kube-router. This stands for its bridge, with a pod that ends a little later.
			byHand: on("ip link add kube-bridge type bridge && ip link add pod master kube-bridge type veth && "+
				"systemd-run sh -c 'sleep 8; ip link delete pod'", worker1),
			then: on("! ip link show kube-bridge", worker1),
		},
		{name: "a controller's Node was deleted", finding: health.NodeMissing, cause: kubectl("delete node " + cp1)},
		{name: "a worker's certificate has expired", finding: health.KubeletExpired, cause: expireKubelet(worker2)},
		{name: "the certificate of a controller's kubelet has expired", finding: health.KubeletExpired, cause: expireKubelet(cp1)},
		{name: "a worker's certificate is empty", finding: health.FileMissing, cause: on(": >"+kubeletCertificate, worker2)},
		{name: "the certificate of a controller's kubelet was deleted", finding: health.FileMissing, cause: on("rm "+kubeletCertificate, cp1)},
		{
			name: "a worker depends on one controller", finding: health.SettingsDiffer,
			cause: func(s *site) {
				s.sh(worker2, fmt.Sprintf("sed -i s/%s/%s/ /var/lib/k0s/kubelet.conf", s.virtualAddress(), s.host(cp1).Address()))
			},
		},
		{name: "kubelet.conf was deleted", finding: health.FileMissing, cause: on("rm /var/lib/k0s/kubelet.conf", worker2)},
		{
			name: "k0s's binary was deleted", finding: health.FileMissing,
			cause: on("mv /usr/local/bin/k0s /usr/local/bin/away", worker2), byHand: on("mv /usr/local/bin/away /usr/local/bin/k0s", worker2),
		},
		{
			name: "a worker was renamed", finding: health.HostnameChanged,
			cause: on("hostname other", worker2), byHand: on("hostname "+worker2, worker2),
		},
	}
}

func nodeIncidents() []incident {
	const (
		images   = "/var/lib/k0s/containerd"
		cut      = "iptables -%s OUTPUT -p tcp --dport 6443 -j REJECT"
		pressure = "--kubelet-extra-args=--config-dir=/etc/pressure"
		// The lab's hosts share a disk, so the limit is raised instead. A soft one evicts no pod for an hour.
		limit = "apiVersion: kubelet.config.k8s.io/v1beta1\nkind: KubeletConfiguration\nevictionSoft: {nodefs.available: 99%}\n" +
			"evictionSoftGracePeriod: {nodefs.available: 1h}"
	)
	return []incident{
		{
			name: "a worker's disk is read-only", finding: health.DiskFull,
			cause: on("mount --bind -o ro "+images+" "+images, worker2), byHand: on("umount -l "+images, worker2),
		},
		{
			name: "a worker's own dataDir is read-only", finding: health.DiskFull,
			cause:  inOrder(addSpareWorker, on("mount --bind -o ro "+spareDataDir+" "+spareDataDir, spareWorker)),
			byHand: on("umount -l "+spareDataDir, spareWorker), then: removeSpareWorker,
		},
		{
			name: "a worker has other flags than the file", finding: health.SettingsDiffer,
			cause: inOrder(on("mkdir /etc/pressure", worker2), func(s *site) { s.writeNodesFile(pressure) }),
		},
		{
			name: "a worker has DiskPressure", finding: health.NodePressure,
			cause: func(s *site) {
				s.sh(worker2, "mkdir -p /etc/pressure && echo '"+limit+"' >/etc/pressure/limit.conf && pkill -x kubelet")
				s.writeNodesFile(pressure)
				s.apply(0)
			},
			byHand: inOrder(resetNodesFile, user(haApply)),
		},
		{
			name: "a worker can't reach the API", finding: health.NodeNotReady,
			cause: on(fmt.Sprintf(cut, "I"), worker2), byHand: on(fmt.Sprintf(cut, "D"), worker2),
		},
		{
			name: "a worker has no network plugin", finding: health.NoNetworkPlugin,
			cause: on("mkdir /root/cni && mv /etc/cni/net.d/* /root/cni", worker2), byHand: on("cp /root/cni/* /etc/cni/net.d", worker2),
		},
		{
			name: "one of k0s's pods keeps crashing", finding: health.SystemPodDown,
			cause:  on(`systemd-run -u crash sh -c 'while sleep 0.5; do pkill -KILL -f "[p]roxy-server-host"; done'`, worker2),
			byHand: on("systemctl stop crash", worker2),
		},
		{
			name: "DNS was scaled down", finding: health.SystemPodDown, // the lab has no CoreDNS, so this stands for it
			cause: inOrder(kubectl("-n kube-system create deployment dns --image=dns --replicas=0"),
				kubectl("-n kube-system label deployment dns k8s-app=kube-dns")),
			byHand: kubectl("-n kube-system delete deployment dns"),
		},
		{
			name: "a kubelet is too old", // the lab has no such kubelet, so this keeps writing that version into a Node
			cause: func(s *site) {
				nodes := s.api().Client.CoreV1().Nodes()
				defer newLoadEvery(s.t, 200*time.Millisecond, func(ctx context.Context) error {
					_, err := nodes.PatchStatus(ctx, worker2, []byte(`{"status":{"nodeInfo":{"kubeletVersion":"v1.30.0"}}}`))
					return err
				}).end()
				s.keepSnapshot(health.VersionSkew)
			},
		},
		{name: "a worker needs a reboot", finding: health.RebootNeeded, cause: on("touch /run/reboot-required", worker2)},
		{name: "a worker is in maintenance", finding: health.Maintenance, cause: func(s *site) { s.ha(haMaintenance, 0, "start", worker2) }},
	}
}

// failoverIncidents are about the load balancers and the syncer.
func failoverIncidents() []incident {
	both := []string{loadBalancer, secondBalancer}
	const (
		vrrp   = "iptables -%s INPUT -p 112 -j DROP"
		agents = "iptables -%s INPUT -p tcp --dport 8132 -j REJECT --reject-with tcp-reset"
	)
	return []incident{
		{name: "HAProxy is disabled", finding: health.ServiceDisabled, cause: on("systemctl disable haproxy", both...)},
		{
			name: "haproxy.cfg has a typo", finding: health.HAProxyInvalid,
			cause: func(s *site) {
				s.sh(loadBalancer, `sed -i '1i defualts' /etc/haproxy/haproxy.cfg`)
				s.says(s.status(1, "-f", "cluster.yaml"), "haproxy.cfg:1]")
			},
			byHand: on("sed -i 1d /etc/haproxy/haproxy.cfg", loadBalancer),
		},
		{
			name: "a load balancer's disk is read-only", finding: health.DiskFull,
			cause:  on("mount --bind -o ro /var/lib/haproxy /var/lib/haproxy", loadBalancer),
			byHand: on("umount -l /var/lib/haproxy", loadBalancer),
		},
		{
			name: "keepalived is stopped", finding: health.AddressUnassigned, // the agents' connections stay behind
			cause: func(s *site) { s.sh(s.activeBalancer(), "systemctl stop keepalived") },
		},
		{
			name: "keepalived.conf was overwritten", finding: health.AddressUnassigned,
			cause: on("echo '# Ansible managed' >/etc/keepalived/keepalived.conf", both...),
		},
		{
			name: "a firewall blocks VRRP", finding: health.AddressDuplicate,
			cause: on(fmt.Sprintf(vrrp, "I"), both...), byHand: on(fmt.Sprintf(vrrp, "D"), both...),
		},
		{
			name: "a firewall blocks the agents", finding: health.NoAgents,
			cause: on(fmt.Sprintf(agents, "I")+" && systemctl restart haproxy", both...), byHand: on(fmt.Sprintf(agents, "D"), both...),
		},
		{
			name: "the syncer's helper was deleted", finding: health.SyncerFailing,
			cause: inOrder(on("rm "+helperPath, loadBalancer), kubectl("-n "+kube.SyncerNamespace+" delete pods --all")),
		},
		{
			name: "the syncer was scaled down", finding: health.SyncerDown,
			cause: kubectl("-n " + kube.SyncerNamespace + " scale --replicas=0 deployment/" + kube.SyncerName),
		},
	}
}

// refuseUncordon stands for a webhook such as Capsule's.
const refuseUncordon = `{apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicy, metadata: {name: cordon}, spec: {
  matchConstraints: {resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [UPDATE], resources: [nodes]}]},
  validations: [{expression: "!has(oldObject.spec.unschedulable) || has(object.spec.unschedulable)", message: it stays cordoned}]}}
---
{apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicyBinding, metadata: {name: cordon},
  spec: {policyName: cordon, validationActions: [Deny]}}`

func rolloutIncidents() []incident {
	reboot := []string{worker1, worker2, "--workload-timeout=20s", "--health-check=echo $KUBECTL_HA_NEXT_HOSTS >>checked"}
	return []incident{
		{name: "the load balancers reboot", cause: func(s *site) { s.rebootBalancers([]string{loadBalancer, secondBalancer}) }},
		{
			name: "a webhook refuses the uncordon", finding: health.NodeCordoned,
			cause: func(s *site) {
				kubectl("apply -f - <<'END'\n" + refuseUncordon + "\nEND")(s)
				s.ha(haMaintenance, 0, "start", guide[0])
				s.says(s.ha(haMaintenance, 1, "end", guide[0]), "it stays cordoned")
				s.checkServers(loadBalancer, guide...)
			},
			byHand: kubectl("delete validatingadmissionpolicybinding cordon"),
		},
		{
			name: "a PodDisruptionBudget allows no eviction",
			cause: func(s *site) {
				allow := s.protectedPod(worker1)
				s.says(s.ha(haReboot, 0, worker1, "--force", "--delete-emptydir-data", "--dry-run"), "default/protected allows no eviction")
				allow()
			},
			then: kubectl("delete pod protected"),
		},
		{
			name: "the user's health check fails",
			cause: func(s *site) {
				s.reboots(nil, func() {
					s.says(s.ha(haReboot, 1, worker1, "--health-check=echo HEALTH_WARN; false", "--timeout=10s"), "HEALTH_WARN")
				})
			},
		},
		{
			name: "workloads that are broken or bound to a host",
			cause: func(s *site) {
				addSpareWorker(s)
				s.deploy("bound", 1, 0, worker1)
				s.deploy("broken", 1, 0, worker1, worker2)
				node := s.sh(guide[1], "k0s kubectl get pods -l app=broken -o jsonpath={..nodeName}")
				s.ha(haMaintenance, 0, "start", node) // it recovers from this drain
				s.ha(haMaintenance, 0, "end", node)
				kubectl("rollout status deployment/bound")(s)
				kubectl("create quota none --hard=pods=0")(s)
				kubectl("delete pods -l app=broken")(s)
				s.reboots([]string{worker1, worker2, spareWorker}, func() {
					s.ha(haReboot, 0, worker1, worker2, spareWorker, "--batch-size=2", "--workload-timeout=1m",
						"--health-check=echo $KUBECTL_HA_NEXT_HOSTS >>batches")
				})
				if batches, _ := os.ReadFile(s.path("batches")); string(batches) != worker1+"\n"+worker2+" "+spareWorker+"\n" {
					s.t.Errorf("got the batches %q", batches)
				}
			},
			then: inOrder(kubectl("delete quota/none deployment/bound deployment/broken"), removeSpareWorker),
		},
		{
			name: "evicted pods can't start again", finding: health.Interrupted,
			cause: func(s *site) {
				hasReadyPod := s.deploy("app", 2, 0, worker1, worker2)
				kubectl("create quota none --hard=pods=0")(s)
				s.reboots([]string{worker1}, func() {
					for range 2 { // the second run mustn't take the workload for one that was already broken
						s.says(s.ha(haReboot, 1, reboot...), "Deployment default/app", "exceeded quota")
					}
				})
				s.must(hasReadyPod(s.t.Context()))
			},
			byHand: func(s *site) {
				kubectl("delete quota none")(s)
				kubectl("rollout restart deployment/app")(s) // its ReplicaSet would wait for minutes until it tries again
				kubectl("rollout status deployment/app")(s)
				s.reboots([]string{worker2}, func() { s.ha(haReboot, 0, reboot...) })
			},
			then: kubectl("delete deployment app"),
		},
		{
			name: "a removal follows a drain that has harmed a workload",
			cause: func(s *site) {
				addSpareWorker(s)
				s.deploy("harmed", 2, 0, worker1, worker2)
				kubectl("create quota none --hard=pods=0")(s)
				s.ha(haMaintenance, 0, "start", worker1)
				s.says(s.ha(haMaintenance, 0, "end", worker1), "Deployment default/harmed")
				s.editFile("      dataDir:", "      reset: true\n      dataDir:")
				s.says(s.apply(1, "--delete-data", "--workload-timeout=10s"), "Deployment default/harmed")
			},
			then: inOrder(kubectl("delete quota/none deployment/harmed"), removeSpareWorker),
		},
	}
}

// deployment has no PodDisruptionBudget, and prefers another Node for each pod.
const deployment = `{apiVersion: apps/v1, kind: Deployment, metadata: {name: %[1]s}, spec: {replicas: %[2]d, selector: {matchLabels: {app: %[1]s}},
  template: {metadata: {labels: {app: %[1]s}}, spec: {
    affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, %[4]s}]}]}}},
    topologySpreadConstraints: [{maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: DoNotSchedule, nodeTaintsPolicy: Honor,
      labelSelector: {matchLabels: {app: %[1]s}}, matchLabelKeys: [pod-template-hash]}],
    volumes: [{name: usr, hostPath: {path: /usr}}, {name: lib, hostPath: {path: /usr/lib}}, {name: lib64, hostPath: {path: /usr/lib64}}],
    containers: [{name: app, image: "%[5]s",
      readinessProbe: {exec: {command: [/usr/bin/true]}, initialDelaySeconds: %[3]d, periodSeconds: 5, timeoutSeconds: 10},
      volumeMounts: [{name: usr, mountPath: /usr}, {name: lib, mountPath: /lib}, {name: lib64, mountPath: /lib64}]}]}}}}`

// deploy starts a deployment on these Nodes, or on any. The function that it returns fails unless a pod is ready.
func (s *site) deploy(name string, replicas int, startTime time.Duration, nodes ...string) (hasReadyPod func(context.Context) error) {
	where := "operator: Exists"
	if len(nodes) > 0 {
		where = "operator: In, values: [" + strings.Join(nodes, ", ") + "]"
	}
	s.awaitSettledNodes()
	kubectl("apply -f - <<'END'\n" + fmt.Sprintf(deployment, name, replicas, startTime/time.Second, where, s.pauseImage(worker1)) + "\nEND")(s)
	kubectl("rollout status --timeout=3m deployment/" + name)(s)
	api := s.api()
	return func(ctx context.Context) error {
		d, err := api.Client.AppsV1().Deployments("default").Get(ctx, name, metav1.GetOptions{})
		if err == nil && d.Status.ReadyReplicas == 0 {
			err = fmt.Errorf("the Deployment %s has no ready pod", name)
		}
		return err
	}
}

// awaitSettledNodes waits until a flaw of new Nodes is over. k0s v1.36.3 can create their Lease without a time. The controller
// manager then ignores the renewals, and marks the Node as not ready for a few seconds, 50 s after it has joined.
func (s *site) awaitSettledNodes() {
	api := s.api()
	s.eventually("the Nodes are past their first minute", func(ctx context.Context) error {
		nodes, err := api.Client.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
		if err != nil {
			return err
		}
		for _, n := range nodes.Items {
			if time.Since(n.CreationTimestamp.Time) < time.Minute || !kube.NodeOf(&n).Ready {
				return errors.New(n.Name)
			}
		}
		return nil
	})
}

// rebootBalancers reboots load balancers under load, and checks that only open connections notice that.
func (s *site) rebootBalancers(names []string) apiload.Report {
	config, err := clientcmd.BuildConfigFromFlags("", s.path("kubeconfig"))
	s.must(err)
	load, err := apiload.Start(s.t.Context(), apiload.Defaults(config))
	s.must(err)
	s.ha(haReboot, 0, names...)
	report := load.Stop()
	s.t.Logf("load balancers: %s", report)
	for _, f := range report.Failures {
		if f.Kind == apiload.KindNew {
			s.t.Errorf("a new connection has failed: %v", f.Err)
		}
	}
	return report
}
