package k0s

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"testing"
)

func TestServiceIgnoresProcessesOfOtherUsers(t *testing.T) {
	if _, err := os.Stat("/proc/self/status"); err != nil {
		t.Skip("this needs /proc")
	}
	process := exec.CommandContext(t.Context(), "sleep", "60")
	if err := process.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = process.Wait() })
	for id, own := range map[string]bool{"exec /usr/bin/id -u": true, "echo 54321": false} {
		m := newShellMachine(t)
		m.write("/usr/local/bin/pgrep", fmt.Sprintln("#!/bin/sh\necho", process.Process.Pid), 0o755)
		m.write("/usr/local/bin/id", "#!/bin/sh\n"+id+"\n", 0o755)
		s, err := (&Instance{Conn: m}).Service(t.Context(), WorkerService)
		if err != nil || slices.Equal(s.Args, process.Args) != own {
			t.Errorf("%s: got %+v, %v", id, s, err)
		}
	}
}
