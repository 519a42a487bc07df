package etcd

import (
	"context"
	"fmt"
	"regexp"
	"strconv"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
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

// Status gets the member's status. It needs no quorum. It uses the open connection, while Status of etcd's own client
// would open a new one.
func (c *Client) Status(ctx context.Context) (Status, error) {
	response, err := etcdserverpb.NewMaintenanceClient(c.api.ActiveConnection()).Status(ctx, &etcdserverpb.StatusRequest{})
	if err != nil {
		return Status{}, fmt.Errorf("getting etcd's status: %w", c.cause(err))
	}
	status := Status{
		ID:       response.Header.GetMemberId(),
		Cluster:  response.Header.GetClusterId(),
		Leader:   response.Leader,
		Learner:  response.IsLearner,
		Version:  response.Version,
		DBSize:   response.DbSize,
		DBInUse:  response.DbSizeInUse,
		DBQuota:  response.DbSizeQuota,
		Term:     response.RaftTerm,
		Index:    response.RaftIndex,
		Applied:  response.RaftAppliedIndex,
		Revision: response.Header.GetRevision(),
	}
	status.Alarms, status.Errors = splitAlarms(response.Errors)
	return status, nil
}

var alarmText = regexp.MustCompile(`^memberID:(\d+) alarm:(\w+)\s*$`)

// splitAlarms separates the alarms from the other errors in a status. etcd reports both as text (v3.6.14, api/v3rpc,
// maintenance.go). A separate request for the alarms would need a quorum.
func splitAlarms(texts []string) (alarms []Alarm, others []string) {
	for _, text := range texts {
		if match := alarmText.FindStringSubmatch(text); match != nil {
			if id, err := strconv.ParseUint(match[1], 10, 64); err == nil {
				alarms = append(alarms, Alarm{Member: id, Type: match[2]})
				continue
			}
		}
		others = append(others, text)
	}
	return alarms, others
}
