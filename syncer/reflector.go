package syncer

import (
	"time"

	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/tools/cache"
)

// newReflector returns a reflector that tries again one to two seconds after an error, so it's as fast as the leader
// election. By default, it would wait up to a minute after a long outage (client-go v0.36, defaultBackoffMax in
// tools/cache/reflector.go). Meanwhile, the leader would miss new controllers, and undo the changes of a running
// command.
func newReflector(kind string, lister cache.ListerWatcher, example any, into cache.ReflectorStore) *cache.Reflector {
	return cache.NewReflectorWithOptions(lister, example, into,
		cache.ReflectorOptions{Name: kind, Backoff: &wait.Backoff{Duration: time.Second, Jitter: 1}})
}

// withoutWatchList says that a watch can't start with a list.
type withoutWatchList struct{}

func (withoutWatchList) IsWatchListSemanticsUnSupported() bool { return true }
