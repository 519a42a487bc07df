package controlplane

import (
	"strings"
	"testing"
)

func TestNewControllersDeployTheSameAsTheMembers(t *testing.T) {
	const manifest = "/var/lib/k0s/manifests/app/a.yaml"
	for _, dynamic := range []bool{false, true} {
		w, _, e := joinWorld(t)
		seed, joiner := w.Hosts["10.10.0.2"], w.Hosts["10.10.1.2"]
		w.File.Cluster.K0s.DynamicConfig, seed.State.K0sArgs = !dynamic, []string{"controller"}
		if dynamic {
			seed.State.K0sArgs = append(seed.State.K0sArgs, dynamicConfig+"=true")
		}
		seed.Files[manifest] = "kind: List"
		answer := seed.Answer
		seed.Answer = func(command string) (string, error) {
			if strings.HasPrefix(command, "set -- /var/lib/k0s/manifests\n") {
				return "stack ./app\n" + strings.Repeat("0", 64) + "  ./app/a.yaml", nil
			}
			return answer(command)
		}
		cp := compared(t, w, e)
		if _, err := cp.prepareJoin(t.Context(), cp.joining(t.Context(), cp.Controllers())); err != nil {
			t.Fatal(err)
		}
		if joiner.Files[manifest] != seed.Files[manifest] || joiner.Modes[manifest] != 0o600 {
			t.Errorf("the manifest is %q, with mode %o", joiner.Files[manifest], joiner.Modes[manifest])
		}
		if strings.Contains(joiner.Did(), dynamicConfig) != dynamic {
			t.Errorf("dynamic is %v on the member, but the new controller did:\n%s", dynamic, joiner.Did())
		}
	}
}
