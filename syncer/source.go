package syncer

import (
	"context"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/tools/cache"

	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// missingKindDelay is how long to wait before checking again for a resource type that the API doesn't have.
const missingKindDelay = 30 * time.Second

// source provides the controllers, based on the API's EtcdMembers. If the API is unavailable, it returns the last known
// ones.
type source struct {
	store *store
	feed  *cache.Reflector
}

func newSource(objects dynamic.Interface, changed func()) *source {
	into := newStore(changed)
	return &source{into, newReflector("EtcdMember", memberLister(objects), &unstructured.Unstructured{}, into)}
}

// run updates the controllers until ctx ends.
func (s *source) run(ctx context.Context) { s.feed.RunWithContext(ctx) }

// controllers returns the controllers. known is false until the EtcdMembers have been listed once.
func (s *source) controllers() (controllers []Controller, known bool) {
	members, known := s.store.list()
	return desired(members), known
}

// fresh changes the reflector's request for a list from the API server's cache into one for the current list. An
// outdated cache could miss controllers that HAProxy already has.
func fresh(resourceVersion string) string {
	if resourceVersion == "0" {
		return ""
	}
	return resourceVersion
}

// memberLister lists and watches EtcdMembers. If the cluster doesn't have this resource yet, the list is empty.
func memberLister(objects dynamic.Interface) cache.ListerWatcher {
	client := objects.Resource(kube.EtcdMembersResource())
	return cache.ToListWatcherWithWatchListSemantics(&cache.ListWatch{
		ListWithContextFunc: func(ctx context.Context, options metav1.ListOptions) (runtime.Object, error) {
			options.ResourceVersion = fresh(options.ResourceVersion)
			list, err := client.List(ctx, options)
			if apierrors.IsNotFound(err) {
				return &unstructured.UnstructuredList{}, nil
			}
			return list, err
		},
		WatchFuncWithContext: func(ctx context.Context, options metav1.ListOptions) (watch.Interface, error) {
			watcher, err := client.Watch(ctx, options)
			if apierrors.IsNotFound(err) {
				return emptyWatch(ctx), nil
			}
			return watcher, err
		},
	}, withoutWatchList{})
}

// emptyWatch returns a watch without events, which ends after a while.
func emptyWatch(ctx context.Context) watch.Interface {
	fake := watch.NewFake()
	ctx, cancel := context.WithTimeout(ctx, missingKindDelay)
	context.AfterFunc(ctx, func() {
		cancel()
		fake.Stop()
	})
	return fake
}
