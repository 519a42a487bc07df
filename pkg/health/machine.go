package health

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// MachineState is the state of a host, apart from what runs on it.
type MachineState struct {
	Name             string
	ClockOffset      time.Duration // its clock minus ours
	ClockOffsetError time.Duration // maximum error of ClockOffset
	DiskFree         int64         // free bytes for k0s's data; 0 if unknown
}

// minDiskFree is the free disk space below which k0s is at risk. The kubelet already evicts pods when 10% are left.
const minDiskFree = 1 << 30

// Machines returns the health of the hosts. They can have other problems, such as those from Membership.
func Machines(machines []MachineState, others ...string) Row {
	row := Row{ID: "hosts", Title: "Hosts", Problems: others}
	for _, err := range CheckClocks(machines) {
		row.problem("%v", err)
	}
	least := MachineState{}
	for _, m := range machines {
		if m.DiskFree == 0 {
			continue
		}
		if least.DiskFree == 0 || m.DiskFree < least.DiskFree {
			least = m
		}
		if m.DiskFree < minDiskFree {
			row.problem("%s has only %s of free disk space in /var/lib\netcd stops working without disk space. Delete files that you "+
				"don't need.", m.Name, gigabytes(m.DiskFree))
		}
	}
	switch {
	case len(row.Problems) > 0:
		row.Summary = fmt.Sprintf("%d checked", len(machines))
	case len(machines) == 0:
		row.Summary = unknown
	default:
		row.Summary = "clocks in sync"
	}
	if least.DiskFree > 0 {
		row.Summary += fmt.Sprintf("; at least %s of free disk space", gigabytes(least.DiskFree))
	}
	return row
}

func gigabytes(n int64) string { return fmt.Sprintf("%.1f GB", float64(n)/1e9) }

// maxClockOffset is the largest accepted difference between the clocks of two hosts. With a larger one, a new token or
// certificate isn't valid yet on another host. etcd already warns above 1 s.
const maxClockOffset = 5 * time.Second

// CheckClocks compares all clocks with the median one, so this machine's own clock doesn't matter.
func CheckClocks(machines []MachineState) []error {
	middle := medianClock(machines)
	var problems []error
	for _, m := range machines {
		apart := (m.ClockOffset - middle.ClockOffset).Abs()
		if apart-m.ClockOffsetError-middle.ClockOffsetError > maxClockOffset {
			problems = append(problems, fmt.Errorf("%s: its clock is off by %s compared with %s: synchronize the clocks "+
				"(chrony, systemd-timesyncd)", m.Name, apart.Round(time.Second), middle.Name))
		}
	}
	return problems
}

// ClusterTime converts a time on this machine to the median clock of the hosts. Without hosts, it doesn't change the time.
func ClusterTime(machines []MachineState, local time.Time) time.Time {
	return local.Add(medianClock(machines).ClockOffset)
}

// medianClock returns the host with the median clock, or the zero value if there are no hosts.
func medianClock(machines []MachineState) MachineState {
	if len(machines) == 0 {
		return MachineState{}
	}
	byClock := func(a, b MachineState) int { return cmp.Compare(a.ClockOffset, b.ClockOffset) }
	return slices.SortedStableFunc(slices.Values(machines), byClock)[len(machines)/2]
}
