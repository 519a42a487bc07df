package cli

import "time"

// LockPath is the file that commands lock on controllers while they change the control plane. Everyone who can open a
// file can lock it, so only root has access to its folder.
const LockPath = "/run/kubectl-ha/control-plane.lock"

// LockTimeout is how long a command waits for another one's lock. If the other command was killed, its SSH connections
// close, and its lock is released within this time. Waiting longer makes no sense: a command that's still running
// changes the hosts, so the checks from before the wait would be outdated.
const LockTimeout = 7 * time.Second
