package syncer

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/version"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/tools/cache"

	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// upgradeTimeout is how long an upgrade can drain a controller. Downloading k0s and restarting take a minute or two. If
// an upgrade gets stuck, the controller receives traffic again once its API server is ready.
const upgradeTimeout = 5 * time.Minute

// upgrades watches the ControlNodes. On them, k0s's autopilot announces which controller it upgrades next, before it
// stops k0s there.
type upgrades struct {
	now     func() time.Time
	changed func()

	mu    sync.Mutex
	since map[string]time.Time // when we noticed each upgrade, by the controller's name
}

func newUpgrades(changed func()) *upgrades {
	return &upgrades{now: time.Now, changed: changed, since: map[string]time.Time{}}
}

// run watches the ControlNodes until ctx ends.
func (u *upgrades) run(
	ctx context.Context, objects dynamic.Interface, serverVersion func(context.Context) (string, error),
) {
	lister := controlNodeLister(objects, serverVersion)
	newReflector("ControlNode", lister, &unstructured.Unstructured{}, u).RunWithContext(ctx)
}

// drain marks the controller that's being upgraded as leaving. It never marks more than one, or the only one.
func (u *upgrades) drain(controllers []Controller) []Controller {
	u.mu.Lock()
	defer u.mu.Unlock()
	marked := slices.Clone(controllers)
	for i, c := range marked {
		began, upgrading := u.since[strings.ToLower(c.Name)]
		remains := func(other Controller) bool { return other.Name != c.Name && !other.Leaving }
		others := slices.ContainsFunc(marked, remains)
		if upgrading && u.now().Sub(began) < upgradeTimeout && others && !c.Leaving {
			marked[i].Leaving, marked[i].Upgrading = true, true
			break
		}
	}
	return marked
}

// Add, Update, Delete, Replace and Resync implement cache.ReflectorStore.
func (u *upgrades) Add(object any) error { return u.Update(object) }

// Update records whether a controller is being upgraded.
func (u *upgrades) Update(object any) error {
	o, ok := object.(*unstructured.Unstructured)
	if !ok {
		return fmt.Errorf("got a %T instead of a ControlNode", object)
	}
	node := kube.ControlNodeOf(o)
	u.change(func(since map[string]time.Time) { u.record(since, node) })
	return nil
}

// Delete forgets a controller.
func (u *upgrades) Delete(object any) error {
	if o, ok := object.(*unstructured.Unstructured); ok {
		u.change(func(since map[string]time.Time) { delete(since, strings.ToLower(o.GetName())) })
	}
	return nil
}

// Replace records all controllers.
func (u *upgrades) Replace(objects []any, _ string) error {
	var nodes []kube.ControlNode
	for _, object := range objects {
		if o, ok := object.(*unstructured.Unstructured); ok {
			nodes = append(nodes, kube.ControlNodeOf(o))
		}
	}
	u.change(func(since map[string]time.Time) {
		maps.DeleteFunc(since, func(name string, _ time.Time) bool {
			return !slices.ContainsFunc(nodes, func(n kube.ControlNode) bool { return strings.EqualFold(n.Name, name) })
		})
		for _, n := range nodes {
			u.record(since, n)
		}
	})
	return nil
}

// Resync does nothing.
func (u *upgrades) Resync() error { return nil }

func (u *upgrades) record(since map[string]time.Time, node kube.ControlNode) {
	name := strings.ToLower(node.Name)
	if _, known := since[name]; !node.Upgrading {
		delete(since, name)
	} else if !known {
		since[name] = u.now()
	}
}

// change makes a change. If other controllers are being upgraded afterwards, it calls changed.
func (u *upgrades) change(change func(map[string]time.Time)) {
	u.mu.Lock()
	before := maps.Clone(u.since)
	change(u.since)
	differs := !maps.Equal(before, u.since)
	u.mu.Unlock()
	if differs {
		u.changed()
	}
}

// trustedSince is the first Kubernetes version with which only controllers can write ControlNodes. Before k0s v1.35.1,
// every kubelet could.
const trustedSince = "1.35.1"

// controlNodeLister lists and watches ControlNodes. If the cluster doesn't have this resource, or if workers can write
// it, the list is empty.
func controlNodeLister(
	objects dynamic.Interface, serverVersion func(context.Context) (string, error),
) cache.ListerWatcher {
	client := objects.Resource(kube.ControlNodesResource())
	trusted := false
	return cache.ToListWatcherWithWatchListSemantics(&cache.ListWatch{
		ListWithContextFunc: func(ctx context.Context, options metav1.ListOptions) (runtime.Object, error) {
			text, err := serverVersion(ctx)
			if err != nil {
				return nil, err
			}
			running, err := version.ParseGeneric(text)
			if err != nil {
				return nil, fmt.Errorf("getting the API server's version: %w", err)
			}
			trusted = running.AtLeast(version.MustParseGeneric(trustedSince))
			list, err := client.List(ctx, options)
			if !trusted || apierrors.IsNotFound(err) {
				trusted = false
				return &unstructured.UnstructuredList{}, nil
			}
			return list, err
		},
		WatchFuncWithContext: func(ctx context.Context, options metav1.ListOptions) (watch.Interface, error) {
			if !trusted {
				return emptyWatch(ctx), nil
			}
			return client.Watch(ctx, options)
		},
	}, withoutWatchList{})
}
