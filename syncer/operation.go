package syncer

import (
	"context"
	"sync"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
	coordinationv1client "k8s.io/client-go/kubernetes/typed/coordination/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

// operation watches the Lease that a kubectl command holds while it changes the control plane. Meanwhile, the syncer
// doesn't change HAProxy.
type operation struct {
	now     func() time.Time
	changed func()

	mu     sync.Mutex
	synced bool
	holder string
	// renewal is the Lease's latest renewal time. seen is when we noticed it according to our own clock, because the
	// clocks may differ.
	renewal metav1.MicroTime
	seen    time.Time
}

func newOperation(changed func()) *operation {
	return &operation{now: time.Now, changed: changed}
}

// run watches the Lease until ctx ends.
func (o *operation) run(ctx context.Context, leases coordinationv1client.LeaseInterface) {
	selector := fields.OneTermEqualSelector("metadata.name", kube.OperationLease).String()
	lister := cache.ToListWatcherWithWatchListSemantics(&cache.ListWatch{
		ListWithContextFunc: func(ctx context.Context, options metav1.ListOptions) (runtime.Object, error) {
			options.FieldSelector = selector
			return leases.List(ctx, options)
		},
		WatchFuncWithContext: func(ctx context.Context, options metav1.ListOptions) (watch.Interface, error) {
			options.FieldSelector = selector
			return leases.Watch(ctx, options)
		},
	}, withoutWatchList{})
	newReflector("Lease", lister, &coordinationv1.Lease{}, o).RunWithContext(ctx)
}

// held returns the holder of the Lease, or an empty string if there's none or it has expired.
func (o *operation) held() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.holder == "" || o.now().Sub(o.seen) > kube.OperationHold {
		return ""
	}
	return o.holder
}

// known says whether the Lease has been read.
func (o *operation) known() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.synced
}

// Add, Update, Delete, Replace and Resync implement cache.ReflectorStore.
func (o *operation) Add(object any) error { return o.Update(object) }

// Update records the Lease.
func (o *operation) Update(object any) error {
	lease, ok := object.(*coordinationv1.Lease)
	if !ok || lease.Name != kube.OperationLease {
		return nil
	}
	var holder string
	var renewal metav1.MicroTime
	if lease.Spec.HolderIdentity != nil {
		holder = *lease.Spec.HolderIdentity
	}
	if lease.Spec.RenewTime != nil {
		renewal = *lease.Spec.RenewTime
	}
	o.record(holder, renewal)
	return nil
}

// Delete records that there's no Lease.
func (o *operation) Delete(any) error {
	o.record("", metav1.MicroTime{})
	return nil
}

// Replace records the Lease, if there is one.
func (o *operation) Replace(objects []any, _ string) error {
	for _, object := range objects {
		if lease, ok := object.(*coordinationv1.Lease); ok && lease.Name == kube.OperationLease {
			return o.Update(object)
		}
	}
	return o.Delete(nil)
}

// Resync does nothing.
func (o *operation) Resync() error { return nil }

func (o *operation) record(holder string, renewal metav1.MicroTime) {
	o.mu.Lock()
	differs := holder != o.holder || !o.synced
	o.synced = true
	if differs || !renewal.Equal(&o.renewal) {
		o.holder, o.renewal, o.seen = holder, renewal, o.now()
	}
	o.mu.Unlock()
	if differs {
		o.changed()
	}
}
