//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kubectl-ha/kubectl-ha/pkg/haproxy"
	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
	"github.com/kubectl-ha/kubectl-ha/test/lab"
)

// on returns a function that runs a command on hosts.
func on(command string, names ...string) func(*site) {
	return func(s *site) {
		for _, name := range names {
			s.sh(name, command)
		}
	}
}

// inOrder returns a function that calls the others in this order.
func inOrder(steps ...func(*site)) func(*site) {
	return func(s *site) {
		for _, step := range steps {
			step(s)
		}
	}
}

// each returns a function that does something with the lab's hosts, such as (*lab.Host).Kill.
func each(do func(*lab.Host, context.Context) error, names ...string) func(*site) {
	return func(s *site) {
		for _, name := range names {
			s.must(do(s.host(name), s.t.Context()))
		}
	}
}

// user returns a function that runs one of our commands with the cluster file.
func user(command string) func(*site) {
	return func(s *site) {
		s.runAsUser([]string{"kubectl", "ha", command, "-f", "cluster.yaml"})
	}
}

// resetFile writes the cluster file that the lab began with.
func resetFile(s *site) { s.write(clusterFile{members: controller(guide...)}) }

// replaced returns a function that replaces hosts with new machines, and adds them to the control plane.
func replaced(names ...string) func(*site) {
	return inOrder(each((*lab.Host).Reset, names...), resetFile, user(haJoin))
}

func hostIncidents() []incident {
	cp1, cp2, cp3 := guide[0], guide[1], guide[2]
	const toTmpfs = stopNow + "cd /var/lib/k0s && mv etcd etcd.saved && mkdir etcd && " +
		"mount -t tmpfs -o size=%s,mode=0700 small etcd && cp -a etcd.saved/. etcd && rm -r etcd.saved && "
	const toDisk = stopNow + "cd /var/lib/k0s && cp -a etcd etcd.saved && umount etcd && mv -T etcd.saved etcd && " +
		"systemctl start k0scontroller"
	return []incident{
		{name: "k0s is stopped", finding: health.K0sStopped, cause: on("systemctl stop k0scontroller", cp2)},
		{name: "k0s is stopped everywhere", finding: health.K0sStopped, cause: on(stopNow, guide...)},
		{name: "k0s is disabled", finding: health.K0sDisabled, cause: on("systemctl disable k0scontroller", cp1, cp3)},
		{
			name: "a controller is off", finding: health.HostDown,
			cause: each((*lab.Host).Kill, cp1), byHand: each((*lab.Host).Start, cp1),
		},
		{
			name: "a controller is lost", finding: health.HostDown,
			cause: each((*lab.Host).Kill, cp2), otherwise: true, then: replaced(cp2),
		},
		{
			name: "two controllers are lost", finding: health.HostDown,
			cause: each((*lab.Host).Kill, cp1, cp3), otherwise: true, then: replaced(cp1, cp3),
		},
		{
			name: "a controller returns after a recovery", finding: health.MemberRemoved,
			cause: inOrder(each((*lab.Host).Kill, cp2, cp3), user(haRecover), each((*lab.Host).Start, cp2, cp3)),
			then:  on("ls /var/lib/kubectl-ha/etcd-*/member/snap/db", cp2, cp3),
		},
		{
			name: "sshd is stopped", finding: health.SSHFailed,
			cause: on("systemctl stop ssh", cp1), byHand: on("systemctl start ssh", cp1),
		},
		{
			name: "a clock is wrong", finding: health.ClockSkew,
			cause:  func(s *site) { s.must(s.host(cp3).ShiftClock(s.t.Context(), time.Minute)) },
			byHand: func(s *site) { s.must(s.host(cp3).ShiftClock(s.t.Context(), 0)) },
		},
		{
			name: "a disk is full", finding: health.DiskFull,
			cause: on(fmt.Sprintf(toTmpfs, "400m")+"{ cat /dev/zero >etcd/junk; systemctl start --no-block k0scontroller; }", cp3),
			// The person deletes the junk, and makes the disk larger.
			byHand: on("rm /var/lib/k0s/etcd/junk && mount -o remount,size=2g /var/lib/k0s/etcd", cp3),
			then:   on(toDisk, cp3),
		},
		{
			name: "etcd's data is in memory", finding: health.DataInMemory,
			cause: on(fmt.Sprintf(toTmpfs, "2g")+"systemctl start k0scontroller", cp3), byHand: on(toDisk, cp3),
		},
		{
			name: "k0s takes long to start", finding: health.K0sStarting,
			cause:  on(stopNow+"systemctl start k0scontroller && systemctl kill --kill-whom=main -s STOP k0scontroller", cp2),
			byHand: on("systemctl kill --kill-whom=main -s CONT k0scontroller", cp2),
		},
		{
			name: "one zone has two of three voters", finding: health.ZoneHasQuorum,
			cause: func(s *site) {
				members := controller(guide...)
				for i, zone := range []string{"a", "a", "b"} {
					members[i].labels = "topology.kubernetes.io/zone=" + zone
				}
				s.write(clusterFile{members: members})
				user(haApply)(s)
			},
			byHand: inOrder(resetFile, user(haApply)), // the lab has no zones to move a controller to
		},
	}
}

func componentIncidents() []incident {
	cp1, cp2 := guide[0], guide[1]
	const restart = "systemctl restart --no-block k0scontroller"
	return []incident{
		{
			name: "no scheduler runs", finding: health.ComponentDown,
			cause: on("rm /var/lib/k0s/bin/kube-scheduler && pkill -x kube-scheduler", guide...),
		},
		{
			name: "konnectivity doesn't run", finding: health.ComponentDown,
			cause: on("rm /var/lib/k0s/bin/konnectivity-server && pkill -x konnectivity-se", cp2),
		},
		{
			name: "every controller manager hangs", finding: health.ComponentDown,
			cause: on("pkill -STOP -x kube-controller", guide...),
		},
		{
			name: "two API servers don't run", finding: health.APIServerDown,
			cause: on("rm /var/lib/k0s/bin/kube-apiserver && pkill -KILL -x kube-apiserver", cp1, cp2),
		},
		{
			name: "a wrong flag was added everywhere", finding: health.APIServerDown,
			cause: on(`sed -i 's/^\( *\)externalAddress:.*/&\n\1extraArgs: {event-tttl: 2h}/' /etc/k0s/k0s.yaml && `+restart, guide...),
		},
		{
			name: "k0s.yaml is invalid", finding: health.ConfigInvalid,
			cause: on(`printf '\t{' >>/etc/k0s/k0s.yaml && `+restart, cp1),
		},
		{
			name: "k0s's service has a typo", finding: health.SettingsDiffer,
			cause: on("sed -i '/^ExecStart=/s/$/ --debgu/' /etc/systemd/system/k0scontroller.service", cp2),
		},
		{
			name: "the service account key was deleted", finding: health.FileMissing,
			cause: on("mv "+pkiDir+"sa.key /root", cp2), byHand: on("mv /root/sa.key "+pkiDir, cp2),
		},
		{
			name: "k0s's service was deleted", finding: health.ServiceMissing,
			cause: on("systemctl disable --now k0scontroller && rm /etc/systemd/system/k0scontroller.service && "+
				"systemctl daemon-reload", cp2),
		},
		{
			name: "an update was interrupted", finding: health.Interrupted,
			cause: func(s *site) {
				s.changeSecond()
				ctx, kill := context.WithCancel(s.t.Context())
				defer kill()
				go func() {
					_, _ = s.host(cp2).Exec(ctx, "until [ -e /var/lib/k0s/kubectl-ha.update ]; do sleep 0.1; done", nil)
					kill()
				}()
				s.run(ctx, haApply, "-f", "cluster.yaml", "--yes")
			},
			then: inOrder(resetFile, user(haApply)),
		},
		{
			name: "a restart was interrupted", finding: health.Interrupted,
			cause: func(s *site) { s.killedAt("restart-controllers", haRestart, "--yes") },
		},
		{
			name: "a removal was interrupted", finding: health.Interrupted,
			cause: func(s *site) { s.killedAt("close-connections", haEject, cp2, "--yes", "--skip-snapshot") },
			then:  inOrder(resetFile, user(haJoin)),
		},
	}
}

func etcdIncidents() []incident {
	cp1, cp2, cp3 := guide[0], guide[1], guide[2]
	const block = "iptables -%s INPUT -p tcp -m multiport --ports 2380 -j DROP"
	return []incident{
		{name: "etcd hangs", finding: health.EtcdDown, cause: func(s *site) { s.freezeEtcd(cp3) }},
		{
			name: "etcd's data is damaged during maintenance", finding: health.EtcdDamaged,
			cause: func(s *site) {
				s.ha(haMaintenance, 0, "start", cp1)
				s.damageEtcd(cp1)
				s.eventually("ha maintenance end gives up", func(ctx context.Context) error {
					r := s.run(ctx, haMaintenance, "end", cp1, "-f", "cluster.yaml", "--yes")
					if s.t.Log(r.stderr); !strings.Contains(r.stderr, "damaged") {
						return fmt.Errorf("exit code %d", r.code)
					}
					return nil
				})
			},
		},
		{name: "the leader keeps changing", cause: (*site).changeLeaders},
		{
			name: "the repair of a damaged member was interrupted", finding: health.JoinUnfinished,
			cause: func(s *site) {
				s.damageEtcd(cp2)
				s.awaitFinding(health.EtcdDamaged)
				s.killedAt("join: installing", haApply, "--yes")
			},
		},
		{
			name: "a member is reported as corrupt", finding: health.EtcdCorrupt,
			cause: func(s *site) {
				_, err := etcdserverpb.NewMaintenanceClient(s.etcd(cp1).ActiveConnection()).Alarm(s.t.Context(), &etcdserverpb.AlarmRequest{
					Action: etcdserverpb.AlarmRequest_ACTIVATE, MemberID: s.memberID(cp3), Alarm: etcdserverpb.AlarmType_CORRUPT,
				})
				s.must(err)
			},
		},
		{
			name: "a controller was taken away by hand", finding: health.StaleObject,
			cause: func(s *site) {
				s.sh(cp1, "k0s etcd leave --peer-address "+s.host(cp3).Address().String())
				s.must(s.host(cp3).Reset(s.t.Context()))
				s.write(clusterFile{members: controller(cp1, cp2)})
			},
			then: inOrder(resetFile, user(haJoin)),
		},
		{name: "etcd's data was deleted", finding: health.DataLost, cause: on(stopNow+"rm -r /var/lib/k0s/etcd", cp2)},
		{
			name: "a controller was reinstalled", finding: health.DataLost,
			cause: each((*lab.Host).Reset, cp3),
		},
		{
			name: "a member was removed by hand", finding: health.MemberRemoved,
			cause: func(s *site) { s.sh(cp1, "k0s etcd leave --peer-address "+s.host(cp2).Address().String()) },
		},
		{
			name: "a member never started", finding: health.MemberUnstarted,
			cause: func(s *site) {
				s.eventually("etcd adds a learner", func(ctx context.Context) error {
					_, err := s.etcd(cp1).MemberAddAsLearner(ctx, []string{"https://192.0.2.1:2380"})
					return err
				})
			},
		},
		{
			name: "a controller isn't in the file", finding: health.MemberUnlisted,
			cause: func(s *site) { s.write(clusterFile{members: controller(cp1, cp2)}) }, then: resetFile,
		},
		{
			name: "etcd's CA expires soon", finding: health.CAExpiring,
			cause: signEtcdCA(10), then: func(s *site) {
				s.followAdvice(incident{finding: health.Rotation})
				s.checkRotated(guide...)
			},
		},
		{name: "etcd's CA has expired", finding: health.CAExpired, cause: signEtcdCA(0), byHand: signEtcdCA(3650)},
		{
			name: "the key of etcd's CA is missing", finding: health.CAKeyMissing,
			cause:  on("mv /var/lib/k0s/pki/etcd/ca.key /root", cp2),
			byHand: on("mv /root/ca.key /var/lib/k0s/pki/etcd", cp2),
		},
		{
			name: "etcd is fragmented", finding: health.EtcdAlmostFull,
			cause: (*site).fragmentEtcd, then: inOrder(resetFile, user(haApply)),
		},
		{
			name: "a firewall blocks one member", finding: health.EtcdIsolated,
			cause: on(fmt.Sprintf(block, "I"), cp2), byHand: on(fmt.Sprintf(block, "D"), cp2),
		},
		{
			name: "a firewall blocks all members", finding: health.EtcdIsolated,
			cause: on(fmt.Sprintf(block, "I"), guide...), byHand: on(fmt.Sprintf(block, "D"), guide...),
		},
	}
}

// changeLeaders moves etcd's leader until ha status gets different answers from the members.
func (s *site) changeLeaders() {
	var clients []*clientv3.Client
	var ids []uint64
	for _, name := range guide {
		clients, ids = append(clients, s.etcd(name)), append(ids, s.memberID(name))
	}
	defer s.keepSnapshot(health.EtcdSlow)
	var turn atomic.Int32
	defer newLoadEvery(s.t, 50*time.Millisecond, func(ctx context.Context) error {
		i := int(turn.Add(1))
		_, err := clients[i%len(guide)].MoveLeader(ctx, ids[(i+1)%len(guide)])
		return err
	}).end()
	s.keepSnapshot(health.EtcdDisagrees)
}

// freezeEtcd stops etcd's process, and waits until the API server has noticed. Until its first check times out, /readyz repeats the
// last result (k8s.io/apiserver v0.36.3, pkg/storage/storagebackend/factory/etcd3.go), and ha status only advises trying again.
func (s *site) freezeEtcd(name string) {
	s.sh(name, "pkill -STOP -x etcd")
	s.sh(name, "timeout 60 sh -c 'while k0s kubectl get --raw /readyz; do sleep 1; done'")
}

func balancerIncidents() []incident {
	const block = "iptables -%s OUTPUT -p tcp -d %s -j REJECT"
	firewall := func(verb string) func(*site) {
		return func(s *site) { s.sh(loadBalancer, fmt.Sprintf(block, verb, s.host(guide[2]).Address())) }
	}
	const shut = "iptables -%s INPUT -p tcp --dport %d -j REJECT"
	return []incident{
		{
			name: "a firewall blocks all clients", finding: health.APIUnreachable,
			cause: on(fmt.Sprintf(shut, "I", 6443), loadBalancer), byHand: on(fmt.Sprintf(shut, "D", 6443), loadBalancer),
		},
		{
			name: "the user's own load balancer lacks a port", finding: health.NotForwarded,
			cause:  inOrder(on(fmt.Sprintf(shut, "I", 9443), loadBalancer), func(s *site) { s.writeExternal(guide) }),
			byHand: on(fmt.Sprintf(shut, "D", 9443), loadBalancer), then: resetFile,
		},
		{
			name: "kubectl uses a proxy", finding: health.OnlyThroughSSH,
			cause: func(s *site) {
				for name, value := range map[string]string{"HTTPS_PROXY": "http://me:hidden@127.0.0.1:1", "NO_PROXY": "", "no_proxy": ""} {
					s.t.Setenv(name, value)
				}
				if r := s.status(1, "-f", "cluster.yaml"); strings.Contains(r.stdout+r.stderr, "hidden") {
					s.t.Error("it prints the proxy's password")
				}
			},
			byHand: func(s *site) { s.t.Setenv("NO_PROXY", s.lbAddress()) },
		},
		{
			name: "the certificate for health checks expires soon", finding: health.CheckCertificate,
			cause: func(s *site) { s.expireFileIn(loadBalancer, haproxy.DefaultClientFile, 48*time.Hour) },
		},
		{
			name: "a server is only left in HAProxy's memory", finding: health.HAProxyOutdated,
			cause: on("sed -i '/server "+guide[1]+" /d' /etc/haproxy/haproxy.cfg", loadBalancer),
		},
		{name: "HAProxy is stopped", finding: health.HAProxyStopped, cause: on("systemctl stop haproxy", loadBalancer)},
		{
			name: "haproxy.cfg was overwritten", finding: health.HAProxyOutdated,
			cause: on(`sed -i '/^# BEGIN /,/^# END /d' /etc/haproxy/haproxy.cfg && systemctl restart haproxy`, loadBalancer),
		},
		{
			name: "a server was left drained", finding: health.BackendDrained,
			cause: func(s *site) {
				s.sh(loadBalancer, "echo set server kubeAPI_backend/"+guide[1]+" state drain | socat - "+haproxy.DefaultSocketPath)
			},
		},
		{
			name: "a firewall blocks HAProxy", finding: health.BackendDown, cause: firewall("I"), byHand: firewall("D"),
		},
		{
			name: "the load balancer is off", finding: health.BalancerDown,
			cause: each((*lab.Host).Kill, loadBalancer), byHand: each((*lab.Host).Start, loadBalancer),
		},
		{
			name: "the load balancer was reinstalled", finding: health.HAProxyStopped,
			cause: each((*lab.Host).Reset, loadBalancer),
		},
	}
}

// signEtcdCA returns a function that gives etcd's CA another end date on all controllers. Its key stays the same.
func signEtcdCA(days int) func(*site) {
	return func(s *site) {
		const file = "/var/lib/k0s/pki/etcd/ca"
		signed := s.sh(guide[0], fmt.Sprintf("openssl x509 -in %[1]s.crt -signkey %[1]s.key -days %d", file, days))
		on("echo "+shell.Quote(signed)+" >"+file+".crt", guide...)(s)
	}
}

// fragmentEtcd lowers etcd's quota to 32 MiB, and fills more than 80% of it with keys that it then deletes.
func (s *site) fragmentEtcd() {
	s.editFile("        api:", "        storage: {etcd: {extraArgs: {quota-backend-bytes: \"33554432\"}}}\n        api:")
	user(haApply)(s)
	ctx, client := s.t.Context(), s.etcd(guide[0])
	for i := 0; ; i++ {
		status, err := client.Status(ctx, client.Endpoints()[0])
		s.must(err)
		if status.DbSize > 28e6 {
			break
		}
		_, err = client.Put(ctx, fmt.Sprint("/junk/", i), strings.Repeat("x", 200_000))
		s.must(err)
	}
	deleted, err := client.Delete(ctx, "/junk/", clientv3.WithPrefix())
	s.must(err)
	_, err = client.Compact(ctx, deleted.Header.Revision, clientv3.WithCompactPhysical())
	s.must(err)
}

// fileIncidents are about a cluster file that doesn't match the hosts.
func fileIncidents() []incident {
	cp3 := guide[2]
	withLast := func(line string) func(*site) {
		return func(s *site) {
			members := controller(guide...)
			members[2].more = []string{line}
			s.write(clusterFile{members: members})
		}
	}
	eject := func(s *site) { s.eject(0, cp3, "--yes", "--skip-snapshot", "--edit-file=false") }
	return []incident{
		{name: "privateAddress is wrong", finding: health.AddressWrong, cause: withLast("privateAddress: 192.0.2.1"), byHand: resetFile},
		{
			name: "a controller has reset: true", finding: health.NotRemoved,
			cause: withLast("reset: true"),
			then:  func(s *site) { resetFile(s); s.followAdvice(incident{finding: health.NotJoined}) },
		},
		{
			name: "a host runs a cluster of its own", finding: health.OtherCluster,
			cause:  inOrder(eject, on("k0s install controller --ignore-pre-flight-checks && k0s start", cp3)),
			byHand: each((*lab.Host).Reset, cp3), then: user(haJoin),
		},
		{
			name: "only one controller has a manifest", finding: health.ManifestsDiffer,
			cause: func(s *site) { s.putManifest("one", cp3) }, byHand: func(s *site) { s.putManifest("one", guide...) },
		},
		{
			name: "a manifest has an unusual name",
			cause: func(s *site) {
				s.sh(cp3, "mkdir "+manifestsDir+"/odd && touch "+manifestsDir+`/odd/'a\b.yaml'`)
				s.keepSnapshot(health.NotChecked)
			},
			then: on("rm -r "+manifestsDir+"/odd", cp3),
		},
		{
			name: "a host's proxy lacks NO_PROXY",
			cause: func(s *site) {
				withLast("environment: {HTTPS_PROXY: 'http://192.0.2.1:3128'}")(s)
				s.says(s.status(1, "-f", "cluster.yaml"), "NO_PROXY", s.lbAddress(), "10.96.0.0/12")
			},
			then: resetFile,
		},
	}
}

func commandIncidents() []incident {
	var running *exec.Cmd
	return []incident{
		{
			name: "a command is running", finding: health.CommandRunning,
			cause: func(s *site) {
				running = s.command(s.t.Context(), haRestart, "-f", "cluster.yaml", "--yes")
				s.must(running.Start())
			},
			byHand: func(s *site) { s.must(running.Wait()) },
		},
		{
			name: "scheduled backups have stopped", finding: health.BackupMissing,
			cause: func(s *site) {
				s.backup(0, "schedule", "--every=1h")
				s.sh(guide[0], "k0s kubectl annotate --overwrite etcdmember "+guide[1]+" "+kube.LastBackupAnnotation+"=2020-01-01T00:00:00Z")
			},
			then: func(s *site) { s.backup(0, "unschedule") },
		},
		{
			name: "a restore was interrupted", finding: health.RestoreUnfinished,
			cause: func(s *site) {
				s.backup(0, "--output-file", "BACKUP") // the fix has this placeholder
				s.killedAt("end-operations", haRecover, "--from-backup", "BACKUP", replaceLab)
			},
		},
	}
}

// lastIncidents leave a lab that's no longer as it was.
func lastIncidents() []incident {
	cp1, cp2, cp3 := guide[0], guide[1], guide[2]
	const rename = "sed -i 's/name: %s$/name: %s/' /etc/k0s/k0s.yaml"
	return []incident{
		{
			name: "two controllers return after a second restore", finding: health.EtcdSplit,
			cause: func(s *site) {
				s.backup(0, "--output-file", "before.tar.gz")
				s.recover(0, "--from-backup", "before.tar.gz", replaceLab) // k0s gives both the same cluster ID
				each((*lab.Host).Kill, cp2, cp3)(s)
				s.write(clusterFile{members: controller(cp1)})
				s.recover(0, "--from-backup", "before.tar.gz", replaceLab, "--powered-off="+cp2+","+cp3)
				inOrder(resetFile, each((*lab.Host).Start, cp2, cp3))(s)
			},
			byHand: replaced(cp2, cp3),
		},
		{
			name: "a controller has lost a chart", finding: health.ChartsDiffer, otherwise: true,
			cause: func(s *site) {
				s.putCharts(guide...)
				s.writeCharts(controller(guide...), false, chart("one", "1.0.0"))
				s.apply(0)
				s.awaitCommand(cp1, "k0s kubectl get configmap one")
				s.sh(cp3, fmt.Sprintf(rename, "one", "other"))
			},
			byHand: on(fmt.Sprintf(rename, "other", "one"), cp3),
		},
		{name: "autopilot finishes an upgrade that began by hand", cause: (*site).upgradeByHand},
	}
}

// upgradeByHand gives one controller the k0s in K0S_UPGRADE, and leaves the others to autopilot.
func (s *site) upgradeByHand() {
	newer := os.Getenv("K0S_UPGRADE")
	if newer == "" {
		s.t.Skip("K0S_UPGRADE isn't set")
	}
	s.editFile("      uploadBinary: true\n      k0sBinaryPath: "+k0sExecutable+"\n", "")
	binary, err := os.Open(newer)
	s.must(err)
	defer binary.Close()
	version, err := s.host(guide[2]).Exec(s.t.Context(),
		"cd /usr/local/bin && cat >new && chmod 755 new && mv new k0s && systemctl restart k0scontroller && k0s version", binary)
	s.must(err)
	s.keepSnapshot(health.VersionsDiffer)
	s.applyPlan(version, s.serve(newer))
	s.keepSnapshot(health.Upgrading)
	s.awaitCommand(guide[2], "k0s kubectl get plan autopilot -o jsonpath={.status.state} | grep -x Completed")
}
