package journey

import (
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// task is a row of the README's everyday tasks. run gets the row's command, replaces its examples, and adds the flags that
// answer its questions.
type task struct {
	name string // see readme.commands
	run  func(j *journey, command string)
}

const last = "reset"

// inOrder returns all tasks in the order that a seed chooses.
func inOrder(seed uint64) []task {
	groups := [][]task{ // whose tasks follow each other
		{{"apply", (*journey).changeSetting}},
		{{"validate", says("valid")}},
		{{"status", settled(says("same as in the cluster file"))}},
		{{"kubeconfig", (*journey).getKubeconfig}},
		{{"join", (*journey).join}, {"eject", settled((*journey).eject)}},
		{{"eject --replace-with", (*journey).replaceDead}},
		{{"reboot", settled(changes("cat /proc/sys/kernel/random/boot_id", (*journey).allHosts))}},
		{{"maintenance start", settled((*journey).startMaintenance)}, {"maintenance end", (*journey).endMaintenance}},
		{{"restart", changes("sha256sum /var/lib/k0s/pki/server.crt", (*journey).members)}},
		{{"rotate start", settled((*journey).startRotation)}, {"rotate finish", (*journey).finishRotation}},
		{{"backup", (*journey).backUp}},
		{{"recover --from-backup", (*journey).restore}},
		{{"recover", (*journey).recoverQuorum}},
		{{"etcd-members", (*journey).listMembers}},
		{{"init", (*journey).initAgain}},
	}
	rand.New(rand.NewPCG(seed, 0)).Shuffle(len(groups), func(a, b int) { groups[a], groups[b] = groups[b], groups[a] })
	tasks := slices.Concat(groups...)
	index := func(name string) int { return slices.IndexFunc(tasks, func(t task) bool { return t.name == name }) }
	if backup, restore := index("backup"), index("recover --from-backup"); restore < backup {
		tasks[backup], tasks[restore] = tasks[restore], tasks[backup]
	}
	return append(tasks, task{last, (*journey).reset})
}

// settled delays a task that needs ready Nodes until a flaw of new ones is over. k0s v1.36.3 can create their Lease without
// a time. The controller manager then marks the Node as not ready for a few seconds, 50 s after it has joined.
func settled(run func(*journey, string)) func(*journey, string) {
	return func(j *journey, command string) {
		j.eventually("the Nodes are past their first minute", func() error {
			times, err := j.try("kubectl get nodes -o 'jsonpath={..metadata.creationTimestamp}'")
			for text := range strings.FieldsSeq(times) {
				if created, _ := time.Parse(time.RFC3339, text); time.Since(created) < time.Minute {
					return errors.New("one was created at " + text)
				}
			}
			return err
		})
		run(j, command)
	}
}

// says returns a task that only has to print a text.
func says(text string) func(*journey, string) {
	return func(j *journey, command string) {
		if !strings.Contains(j.run(command), text) {
			j.t.Errorf("the output lacks %q", text)
		}
	}
}

// changes returns a task after which a script has another output on each of some hosts.
func changes(script string, hosts func(*journey) []string) func(*journey, string) {
	return func(j *journey, command string) {
		before := map[string]string{}
		for _, name := range hosts(j) {
			before[name] = j.on(name, script)
		}
		j.run(command + " --yes")
		for name, output := range before {
			if j.on(name, script) == output {
				j.t.Errorf("%s: the output of %q hasn't changed", name, script)
			}
		}
	}
}

// listMembers expects no notes, because ha status has just found nothing.
func (j *journey) listMembers(command string) {
	if out := j.run(command); !strings.Contains(out, "3 of 3 members healthy") || strings.Contains(out, "note:") {
		j.t.Error("it should only list three healthy members")
	}
}

func (j *journey) changeSetting(command string) {
	j.run(`sed -i 's/^\( *\)externalAddress:.*/&\n\1extraArgs: {event-ttl: 2h}/' cluster.yaml`)
	j.run(command + " --yes")
	j.hasNewerSettings = true
	for _, name := range j.controllers {
		j.on(name, "pgrep -a kube-apiserver | grep -q -e --event-ttl=2h")
	}
}

// initAgain must not restart k0s. It may update the syncer's list of controllers, which join and eject leave as it is.
func (j *journey) initAgain(command string) {
	processes := func() (all []string) {
		for _, name := range j.controllers {
			all = append(all, j.on(name, "pgrep kube-apiserver"))
		}
		return all
	}
	before := processes()
	if j.run(command); !slices.Equal(processes(), before) {
		j.t.Error("an API server has restarted")
	}
}

func (j *journey) getKubeconfig(command string) {
	j.must(os.Remove(filepath.Join(j.user.Home, "kubeconfig")))
	j.run(command)
}

func (j *journey) join(command string) {
	j.run(j.withHosts(command, "") + " --yes")
	j.controllers, j.spare = append(j.controllers, j.spare), ""
}

func (j *journey) eject(command string) {
	name := j.pick(j.controllers)
	balancer, isAllowed := j.pick(balancers()), "grep -qF '\""+j.host(name).Address().String()+"/' /etc/kubectl-ha/lb-helper.json"
	j.on(balancer, isAllowed)
	j.run(j.withHosts(command, name) + " --yes")
	j.on(balancer, "! "+isAllowed)
	j.retire(name)
}

func (j *journey) replaceDead(command string) {
	name := j.pick(j.controllers)
	j.must(j.host(name).Kill(j.t.Context()))
	j.run(j.withHosts(command, name) + " --yes")
	j.controllers = append(j.controllers, j.spare)
	j.retire(name)
}

// retire replaces a former controller with a new machine, which becomes the spare one.
func (j *journey) retire(name string) {
	j.controllers, j.spare = slices.DeleteFunc(j.controllers, func(other string) bool { return other == name }), name
	j.must(j.host(name).Reset(j.t.Context()))
}

func (j *journey) startMaintenance(command string) {
	j.inMaintenance = j.pick(j.controllers)
	j.run(j.withHosts(command, j.inMaintenance) + " --yes")
	j.on(j.inMaintenance, "! pgrep kube-apiserver")
}

func (j *journey) endMaintenance(command string) {
	j.run(j.withHosts(command, j.inMaintenance) + " --yes")
	j.on(j.inMaintenance, "pgrep kube-apiserver")
	j.inMaintenance = ""
}

func (j *journey) startRotation(command string) {
	j.run("cp kubeconfig leaked")
	changes("sha256sum /var/lib/k0s/pki/ca.key", (*journey).members)(j, command)
	j.run("kubectl get nodes --kubeconfig leaked")
	j.rotates = true
}

func (j *journey) finishRotation(command string) {
	j.run(command + " --yes --restart-workloads")
	_, err := j.try("kubectl get --raw /api --kubeconfig leaked --insecure-skip-tls-verify")
	if err == nil || !strings.Contains(err.Error(), "You must be logged in") {
		j.t.Errorf("the API should refuse the previous kubeconfig, but got: %v", err)
	}
	j.rotates = false
}

func (j *journey) backUp(command string) {
	j.run("kubectl create configmap before-the-backup")
	j.run(command)
	j.hasNewerSettings = false
	j.run("mv k0s-backup-*.tar.gz saved.tar.gz && kubectl delete configmap before-the-backup")
}

func (j *journey) restore(command string) {
	j.run(strings.Replace(command, "FILE", "saved.tar.gz", 1) + " --replace-cluster " + clusterName)
	j.run("kubectl get configmap before-the-backup")
	if j.hasNewerSettings { // as the command advises
		j.run("kubectl ha apply -f cluster.yaml --yes")
	}
}

// recoverQuorum loses all controllers but one, and adds new machines with their addresses.
func (j *journey) recoverQuorum(command string) {
	survivor := j.pick(j.controllers)
	lost := slices.DeleteFunc(slices.Clone(j.controllers), func(name string) bool { return name == survivor })
	for _, name := range lost {
		j.must(j.host(name).Kill(j.t.Context()))
	}
	j.run(command + " --yes --powered-off " + strings.Join(lost, ","))
	join := "kubectl ha join -f cluster.yaml --yes"
	for _, name := range lost {
		j.must(j.host(name).Reset(j.t.Context()))
		join += " root@" + j.host(name).Address().String()
	}
	j.run(join)
}

func (j *journey) reset(command string) {
	j.run(command + " --delete-cluster " + clusterName)
	for _, name := range j.allHosts() {
		j.on(name, "! pgrep -a 'k0s|kube|etcd|containerd|ha-syncer|haproxy|keepalived' && test ! -e /var/lib/k0s/pki")
	}
	if got := j.on(worker, "cat "+volume+"/notes"); got != strings.TrimSpace(j.notes) {
		j.t.Errorf("the volume has %q, want %q", got, j.notes)
	}
}
