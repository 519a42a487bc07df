package cli

import (
	"errors"
	"fmt"
	"os"
	"os/user"
	"strconv"
	"strings"
	"syscall"
)

// Holder describes who runs a command, for example "anna@laptop, boot 0f3a…, process 4711: kubectl ha join". It's shown
// to people who have to wait for a lock, and Abandoned parses it.
func Holder(command string) string {
	name := "unknown"
	if u, err := user.Current(); err == nil {
		name = u.Username
	}
	return name + "@" + thisMachine() + ", process " + strconv.Itoa(os.Getpid()) + ": " + command
}

// thisMachine identifies this machine until its next boot. The hostname isn't enough, because several machines can have
// the same one.
func thisMachine() string {
	name, err := os.Hostname()
	if err != nil {
		name = "unknown"
	}
	id := BootID()
	if id == "" {
		return name
	}
	return fmt.Sprintf("%s, boot %s", name, id)
}

// BootID returns this machine's boot ID. Only Linux has one; elsewhere, it's empty.
func BootID() string {
	id, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return strings.TrimSpace(string(id))
}

// Abandoned reports whether a lock's holder was a process on this machine that no longer runs. It returns false if it
// can't know: for processes on other machines, and on systems without a boot ID.
func Abandoned(holder string) bool {
	_, rest, _ := strings.Cut(holder, "@")
	rest, sameMachine := strings.CutPrefix(rest, thisMachine()+", process ")
	if !sameMachine || !strings.Contains(thisMachine(), ", boot ") {
		return false
	}
	id, _, _ := strings.Cut(rest, ":")
	pid, err := strconv.Atoi(id)
	if err != nil || pid <= 0 {
		return false
	}
	process, err := os.FindProcess(pid)
	if err != nil {
		return true
	}
	return errors.Is(process.Signal(syscall.Signal(0)), os.ErrProcessDone)
}
