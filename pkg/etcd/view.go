package etcd

import (
	"fmt"
	"time"
)

// View is what a member reports about itself and the cluster.
type View struct {
	Status  Status
	Members []Member // the member's own list, which is empty for a learner
	// Latency is the time that a linearizable read took, like in `etcdctl endpoint health`. It's 0 for a learner.
	Latency time.Duration
	// ReadErr is the reason why that read failed.
	ReadErr error
}

// HasQuorum reports whether the member has just served a linearizable read.
func (v View) HasQuorum() bool { return !v.Status.Learner && v.Status.Leader != 0 && v.ReadErr == nil }

// IsVoter reports whether the member is a voter in its own list. etcd can't continue with the data of a learner, or of a
// member that has learned of its removal.
func (v View) IsVoter() bool { return !v.Status.Learner && Member{ID: v.Status.ID}.In(v.Members) }

// SameHistory reports whether the indexes of two voters can be compared. A restore starts a new log, and after a
// recovery, the removed members can continue the old one.
func SameHistory(a, b View) bool {
	return a.Status.Cluster == b.Status.Cluster && Member{ID: a.Status.ID}.In(b.Members) &&
		Member{ID: b.Status.ID}.In(a.Members)
}

// HistoryError means that two members, by name, don't have the same history.
type HistoryError struct{ A, B string }

func (e *HistoryError) Error() string {
	return fmt.Sprintf("%s and %s aren't members of the same etcd cluster, so it isn't clear which data is the most "+
		"recent: one of them is left from before a removal, recovery or restore. Power it off, and remove it from "+
		"the cluster file", e.A, e.B)
}
