package journey

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/kubectl-ha/kubectl-ha/test/krew"
	"github.com/kubectl-ha/kubectl-ha/test/lab"
)

const (
	clusterName = "prod" // in the README
	worker      = "w1"
	volume      = "/srv/notes" // on the worker
)

func balancers() []string { return []string{"lb1", "lb2"} }

// journey is a user with a cluster.
type journey struct {
	t      *testing.T
	user   *krew.User
	lab    *lab.Lab
	random *rand.Rand

	controllers   []string
	spare         string // a new machine
	inMaintenance string
	notes         string // what the application's volume should have

	rotates          bool // its keys
	hasNewerSettings bool // than the backup
}

// startHosts creates machines with the README's addresses, and gives the user access to them. They have k0s, because the
// lab may not be able to download it.
func (j *journey) startHosts(k0s string) {
	config := lab.Config{Name: fmt.Sprint("journey-", os.Getpid()), Executable: k0s, Log: j.t.Output(), Hosts: []lab.HostSpec{
		{Name: "cp1", Octets: [2]byte{0, 2}, Flavour: lab.K0s},
		{Name: "cp2", Octets: [2]byte{1, 2}, Flavour: lab.K0s},
		{Name: "cp3", Octets: [2]byte{2, 2}, Flavour: lab.K0s},
		{Name: "cp4", Octets: [2]byte{5, 2}, Flavour: lab.K0s},
		{Name: worker, Octets: [2]byte{20, 2}, Flavour: lab.K0s},
		{Name: "lb1", Octets: [2]byte{4, 10}},
		{Name: "lb2", Octets: [2]byte{4, 11}},
	}}
	var err error
	j.lab, err = lab.Up(j.t.Context(), config)
	j.must(err)
	j.controllers, j.spare = []string{"cp1", "cp2", "cp3"}, "cp4"
	t := j.t
	t.Cleanup(func() {
		ctx := context.WithoutCancel(t.Context())
		if t.Failed() {
			t.Log("saving the hosts' logs in bin/journey-logs:", j.lab.SaveLogs(ctx, "../../bin/journey-logs"))
		}
		if err := j.lab.Down(ctx); err != nil {
			t.Errorf("removing the lab: %v", err)
		}
	})
	j.user.Setenv("SSH_KNOWN_HOSTS", j.lab.KnownHosts()) // like ssh, the plugin doesn't look for that file in $HOME
}

// writeClusterFile saves the quick start's file. It adds a worker with the application's image, a second load balancer, the
// syncer, and what k0s needs in the lab: see test/e2e/k0sconfig_test.go.
func (j *journey) writeClusterFile(quickStart, k0s string) {
	type object = map[string]any
	var cluster, balancer object
	withKey := strings.ReplaceAll(j.inLab(quickStart), "user: root", "user: root, keyPath: "+j.lab.KeyPath())
	first, second, _ := strings.Cut(withKey, "\n---\n")
	j.must(yaml.Unmarshal([]byte(first), &cluster))
	j.must(yaml.Unmarshal([]byte(second), &balancer))
	ssh := func(name string) object {
		return object{"address": j.host(name).Address().String(), "user": "root", "keyPath": j.lab.KeyPath()}
	}

	spec := cluster["spec"].(object)
	for _, h := range spec["hosts"].([]any) {
		h.(object)["installFlags"] = []string{"--ignore-pre-flight-checks", "--disable-components=coredns,metrics-server,update-prober"}
	}
	spec["hosts"] = append(spec["hosts"].([]any), object{
		"role": "worker", "ssh": ssh(worker), "installFlags": []string{"--ignore-pre-flight-checks"},
		"files": []object{{"src": "app.tar", "dstDir": "/var/lib/k0s/images"}},
	})
	spec["k0s"].(object)["version"] = strings.TrimSpace(j.run(k0s + " version"))
	config := spec["k0s"].(object)["config"].(object)["spec"].(object)
	config["api"].(object)["externalAddress"] = j.inLab("10.10.4.100")
	config["network"] = object{"provider": "custom", "kubeProxy": object{"disabled": true}}
	config["telemetry"] = object{"enabled": false}
	config["workerProfiles"] = []object{{"name": "default", "values": object{"failCgroupV1": false}}}

	spec = balancer["spec"].(object)
	spec["hosts"], spec["syncer"] = append(spec["hosts"].([]any), object{"ssh": ssh("lb2")}), object{"enabled": true}

	var file []byte
	for _, document := range []object{cluster, balancer} {
		text, err := yaml.Marshal(document)
		j.must(err)
		file = fmt.Appendf(file, "---\n%s", text)
	}
	j.must(os.WriteFile(filepath.Join(j.user.Home, "cluster.yaml"), file, 0o600))
}

// prepareApplication gives the user app.tar and app.yaml, and creates the volume.
func (j *journey) prepareApplication() {
	program := filepath.Join(j.t.TempDir(), "app")
	for _, command := range [][]string{
		{"env", "CGO_ENABLED=0", "go", "build", "-o", program, "./app"},
		{"go", "run", "../../manifests/image", "-o", filepath.Join(j.user.Home, "app.tar"), "-name", "journey.invalid/app:1",
			"linux/" + runtime.GOARCH + "=" + program},
		{"cp", "app/app.yaml", j.user.Home},
	} {
		if out, err := exec.Command(command[0], command[1:]...).CombinedOutput(); err != nil {
			j.t.Fatalf("%q: %v\n%s", command, err, out)
		}
	}
	j.notes = "new\n"
	j.on(worker, fmt.Sprintf("mkdir -p %[1]s && echo new >%[1]s/notes && chmod 666 %[1]s/notes", volume))
}

// inLab moves the README's addresses to the lab's subnet.
func (j *journey) inLab(text string) string {
	return strings.ReplaceAll(text, "10.10.", strings.TrimSuffix(j.lab.Subnet().Addr().String(), "0.0"))
}

// withHosts replaces the hosts in one of the README's commands with a controller and the spare machine.
func (j *journey) withHosts(command, controller string) string {
	if j.spare != "" {
		command = strings.ReplaceAll(command, "10.10.5.2", j.host(j.spare).Address().String())
	}
	return strings.NewReplacer("cp2", controller, "cp3", controller).Replace(command)
}

func (j *journey) members() []string { return slices.Clone(j.controllers) }

func (j *journey) allHosts() []string {
	return slices.Concat(j.controllers, balancers(), []string{worker})
}

func (j *journey) pick(names []string) string {
	j.t.Helper()
	if len(names) == 0 {
		j.t.Fatal("there's nothing to pick from")
	}
	return names[j.random.IntN(len(names))]
}

// try runs a script in the user's shell, and returns its standard output.
func (j *journey) try(script string) (string, error) {
	var stderr strings.Builder
	command := j.shell(script)
	command.Stderr = &stderr
	out, err := command.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w: %s", script, err, &stderr)
	}
	return string(out), err
}

// run is like try, but logs all output. If the script fails, the task ends.
func (j *journey) run(script string) string {
	j.t.Helper()
	j.t.Log("$", script)
	command := j.shell(script)
	command.Stderr = j.t.Output()
	out, err := command.Output()
	fmt.Fprintf(j.t.Output(), "%s", out)
	j.must(err)
	return string(out)
}

// shell prepares a script. After the quick start, the user's shell has its KUBECONFIG.
func (j *journey) shell(script string) *exec.Cmd {
	return j.user.Command("sh", "-ec", "[ ! -e kubeconfig ] || export KUBECONFIG=$PWD/kubeconfig\n"+script)
}

// on runs a script as root on a host, and returns its output. If the script fails, the task ends.
func (j *journey) on(name, script string) string {
	j.t.Helper()
	out, err := j.host(name).Exec(j.t.Context(), script, nil)
	j.must(err)
	return out
}

func (j *journey) host(name string) *lab.Host {
	h, err := j.lab.Host(name)
	j.must(err)
	return h
}

// eventually waits until a condition returns no error, for at most three minutes.
func (j *journey) eventually(what string, condition func() error) {
	j.t.Helper()
	start := time.Now()
	for ticks := time.Tick(time.Second); ; <-ticks {
		switch err := condition(); {
		case err == nil:
			j.t.Logf("after %.0f s, %s", time.Since(start).Seconds(), what)
			return
		case time.Since(start) > 3*time.Minute:
			j.t.Fatalf("waiting until %s: %v", what, err)
		}
	}
}

func (j *journey) must(err error) {
	j.t.Helper()
	if err != nil {
		j.t.Fatal(err)
	}
}
