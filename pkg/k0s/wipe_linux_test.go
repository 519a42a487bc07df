package k0s

import (
	"bufio"
	"io"
	"os/exec"
	"testing"
)

func TestKillContainers(t *testing.T) {
	ours, other := t.TempDir()+"/k0s.sock", t.TempDir()+"/docker.sock"
	for socket, want := range map[string]string{ours: "", other: "survived\n"} {
		// This shell stands in for a shim. Its child prints a line when its input ends, unless it was killed.
		shim := exec.Command("sh", "-c", `sh -c 'echo started; read line; echo survived'; true`, "-address", socket)
		shim.Args[0] = "/var/lib/k0s/bin/containerd-shim-runc-v2"
		input, _ := shim.StdinPipe()
		pipe, _ := shim.StdoutPipe()
		if err := shim.Start(); err != nil {
			t.Fatal(err)
		}
		output := bufio.NewReader(pipe)
		_, _ = output.ReadString('\n')
		if out, err := exec.Command("sh", "-c", killContainers(ours).String()).CombinedOutput(); err != nil {
			t.Errorf("%v: %s", err, out)
		}
		input.Close()
		if got, _ := io.ReadAll(output); string(got) != want {
			t.Errorf("%s: got %q, want %q", socket, got, want)
		}
		_ = shim.Wait()
	}
}
