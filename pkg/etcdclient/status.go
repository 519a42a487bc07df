package etcdclient

import (
	"context"
	"fmt"
	"regexp"
	"strconv"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kubectl-ha/kubectl-ha/pkg/etcd"
)

// Status gets the member's status. It needs no quorum. It uses the open connection, while Status of etcd's own client
// would open a new one.
func (c *Client) Status(ctx context.Context) (etcd.Status, error) {
	response, err := etcdserverpb.NewMaintenanceClient(c.api.ActiveConnection()).Status(ctx, &etcdserverpb.StatusRequest{})
	if err != nil {
		return etcd.Status{}, fmt.Errorf("getting etcd's status: %w", c.cause(err))
	}
	status := etcd.Status{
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
func splitAlarms(texts []string) (alarms []etcd.Alarm, others []string) {
	for _, text := range texts {
		if match := alarmText.FindStringSubmatch(text); match != nil {
			if id, err := strconv.ParseUint(match[1], 10, 64); err == nil {
				alarms = append(alarms, etcd.Alarm{Member: id, Type: match[2]})
				continue
			}
		}
		others = append(others, text)
	}
	return alarms, others
}
