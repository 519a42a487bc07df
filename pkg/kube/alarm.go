package kube

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// ErrAlarm means that the API can't write because of an etcd alarm.
var ErrAlarm = errors.New("etcd accepts no writes because of an alarm: run `kubectl ha etcd-members alarms -f FILE`")

// markAlarm adds ErrAlarm to an API error that's caused by an etcd alarm. An alarm about any member blocks writes to
// the whole cluster. NOSPACE blocks adding and changing keys, and CORRUPT blocks everything (etcd v3.6.14,
// server/etcdserver/apply).
func markAlarm(err error) error {
	refusals := []string{"etcdserver: mvcc: database space exceeded", "etcdserver: corrupt cluster"}
	mentions := func(text string) bool { return strings.Contains(err.Error(), text) }
	if err != nil && slices.ContainsFunc(refusals, mentions) {
		return fmt.Errorf("%w: %w", ErrAlarm, err)
	}
	return err
}
