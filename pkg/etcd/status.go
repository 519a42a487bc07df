package etcd

import (
	"fmt"
	"time"
)

// Status is what a member reports about itself.
type Status struct {
	ID       uint64 // member ID
	Cluster  uint64 // cluster ID
	Leader   uint64 // member ID of the leader, or 0 if the member has none
	Learner  bool
	Version  string
	DBSize   int64 // size of the database file in bytes
	DBInUse  int64 // used part of DBSize; defragmenting frees the rest
	DBQuota  int64 // size in bytes at which etcd raises NOSPACE, or 0 if the member doesn't report it (before v3.6)
	Term     uint64
	Index    uint64 // last log entry that's committed, as far as the member knows
	Applied  uint64 // last log entry that the member has applied
	Revision int64  // of the key-value store
	Alarms   []Alarm
	Errors   []string // errors other than alarms
}

// Alarm is an alarm about one member. All members know it.
type Alarm struct {
	Member uint64
	Type   string // NoSpace, Corrupt
}

// Types of alarms.
const (
	NoSpace = "NOSPACE"
	Corrupt = "CORRUPT"
)

func (a Alarm) String() string { return fmt.Sprintf("%s on %x", a.Type, a.Member) }

// Performance is what a member has measured since it started.
type Performance struct {
	Started       time.Time     // on its host's clock
	Syncs         int64         // how often it has written its log to the disk
	SyncTime      time.Duration // that the slowest 1% of these took, or longer
	LeaderChanges int64
}
