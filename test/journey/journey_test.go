//go:build journey

package journey

import (
	"flag"
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"

	"github.com/kubectl-ha/kubectl-ha/test/krew"
	"github.com/kubectl-ha/kubectl-ha/test/lab/k0sbin"
)

var (
	seed = flag.Uint64("seed", 0, "chooses the order of the tasks, and their hosts; 0 for a random one")
	only = flag.String("only", "", "regular expression for the names of the tasks to run")
)

func TestJourney(t *testing.T) {
	k0s, kind, err := k0sbin.Resolve(t.Context(), t.Output())
	if err != nil || kind == k0sbin.StandIn {
		t.Fatalf("the journey needs a real k0s: set K0S_BINARY (%v)", err)
	}
	if *seed == 0 {
		*seed = rand.Uint64N(1_000_000) + 1
	}
	t.Logf("to repeat this order, run: make journey SEED=%d", *seed)
	text := readREADME(t)
	j := &journey{t: t, user: krew.NewUser(t), random: rand.New(rand.NewPCG(*seed, 1))}
	j.run(strings.Replace(text.block(t, "Install", "kubectl krew"), "https://github.com/kubectl-ha/kubectl-ha", krew.Publish(t), 1))
	j.startHosts(k0s)
	j.prepareApplication()
	j.writeClusterFile(text.block(t, "Quick start", "apiVersion"), k0s)

	do := func(name string, act func()) {
		finished := false
		t.Run(name, func(t *testing.T) {
			j.t, j.user = t, j.user.In(t)
			if act(); name != last {
				j.check()
			}
			finished = true
		})
		if !finished { // the other tasks need a healthy cluster
			t.FailNow()
		}
	}
	do("quick start", func() {
		j.run(strings.Replace(text.block(j.t, "Quick start", "kubectl ha apply"), "\n", " --yes\n", 1))
		j.run("kubectl apply -f app.yaml")
	})
	for _, task := range inOrder(*seed) {
		if regexp.MustCompile(*only).MatchString(task.name) {
			do(task.name, func() { task.run(j, text.commands()[task.name]) })
		}
	}
}
