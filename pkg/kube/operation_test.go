package kube

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"
)

// neverAbandoned is for LockOperation, if no holder was killed.
func neverAbandoned(string) bool { return false }

func holderOf(t *testing.T, c *Cluster) string {
	t.Helper()
	lease, err := c.Client.CoordinationV1().Leases("kube-system").Get(t.Context(), OperationLease, metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if lease.Spec.HolderIdentity == nil {
		return ""
	}
	return *lease.Spec.HolderIdentity
}

func leaseHeldBy(holder string, renewed time.Time) *coordinationv1.Lease {
	at := metav1.NewMicroTime(renewed)
	seconds := int32(OperationHold / time.Second)
	return &coordinationv1.Lease{
		ObjectMeta: metav1.ObjectMeta{Namespace: "kube-system", Name: OperationLease},
		Spec:       coordinationv1.LeaseSpec{HolderIdentity: &holder, AcquireTime: &at, RenewTime: &at, LeaseDurationSeconds: &seconds},
	}
}

func TestOneOperationAtATime(t *testing.T) {
	c := &Cluster{Client: fake.NewClientset()}
	locked, release, err := c.LockOperation(t.Context(), "me", neverAbandoned)
	if err != nil {
		t.Fatal(err)
	}
	if got := holderOf(t, c); got != "me" || locked.Err() != nil {
		t.Errorf("got holder %q, context error %v", got, locked.Err())
	}
	_, _, err = c.LockOperation(t.Context(), "you", neverAbandoned)
	var held *OperationHeldError
	if !errors.As(err, &held) || held.Holder != "me" || time.Since(held.Since) > time.Minute {
		t.Fatalf("a second operation: %v", err)
	}
	for _, want := range []string{"me, since 20", "delete lease kubectl-ha", "1m0s"} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("%q doesn't contain %q", err, want)
		}
	}
	release()
	if got := holderOf(t, c); got != "" || locked.Err() == nil {
		t.Errorf("after the release: holder %q, context error %v", got, locked.Err())
	}
	_, release, err = c.LockOperation(t.Context(), "you", neverAbandoned)
	if err != nil {
		t.Fatal(err)
	}
	release()
}

func TestLockOperationTakesAbandonedLockImmediately(t *testing.T) {
	c := &Cluster{Client: fake.NewClientset(leaseHeldBy("killed", time.Now()))}
	began := time.Now()
	_, release, err := c.LockOperation(t.Context(), "me", func(holder string) bool { return holder == "killed" })
	if err != nil {
		t.Fatal(err)
	}
	defer release()
	if got := holderOf(t, c); got != "me" || time.Since(began) > OperationHold/2 {
		t.Errorf("the holder is %q after %s", got, time.Since(began))
	}
}

func TestLockOperationFailsFastIfLeaseCannotBeWritten(t *testing.T) {
	for name, c := range map[string]struct {
		err   error
		alarm bool
	}{
		"NOSPACE":   {apierrors.NewInternalError(errors.New("etcdserver: mvcc: database space exceeded")), true},
		"CORRUPT":   {apierrors.NewInternalError(errors.New("etcdserver: corrupt cluster")), true},
		"forbidden": {apierrors.NewForbidden(coordinationv1.Resource("leases"), OperationLease, errors.New("no")), false},
	} {
		client := fake.NewClientset()
		client.PrependReactor("create", "leases", func(clienttesting.Action) (bool, runtime.Object, error) { return true, nil, c.err })
		_, _, err := (&Cluster{Client: client}).LockOperation(t.Context(), "me", neverAbandoned)
		if !errors.Is(err, c.err) || errors.Is(err, ErrAlarm) != c.alarm {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestLosingTheLeaseEndsTheContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := fake.NewClientset()
		var stolen atomic.Bool
		// A real API refuses an update with an old resourceVersion. The fake one doesn't, so this does.
		client.PrependReactor("update", "leases", func(action clienttesting.Action) (bool, runtime.Object, error) {
			lease, ok := action.(clienttesting.UpdateAction).GetObject().(*coordinationv1.Lease)
			if stolen.Load() && ok && lease.Spec.HolderIdentity != nil && *lease.Spec.HolderIdentity == "me" {
				return true, nil, apierrors.NewConflict(coordinationv1.Resource("leases"), OperationLease, errors.New("the object was changed"))
			}
			return false, nil, nil
		})
		c := &Cluster{Client: client}
		locked, release, err := c.LockOperation(t.Context(), "me", neverAbandoned)
		if err != nil {
			t.Fatal(err)
		}
		stolen.Store(true)
		leases := c.Client.CoordinationV1().Leases("kube-system")
		if _, err := leases.Update(t.Context(), leaseHeldBy("thief", time.Now()), metav1.UpdateOptions{}); err != nil {
			t.Fatal(err)
		}
		select {
		case <-locked.Done():
		case <-time.After(time.Minute):
			t.Fatal("the context hasn't ended")
		}
		if cause := context.Cause(locked); !errors.Is(cause, errLeaseLost) {
			t.Errorf("the context ended with %v", cause)
		}
		release()
		if got := holderOf(t, c); got != "thief" {
			t.Errorf("after the release, the holder is %q", got)
		}
	})
}

func TestReleaseOutlastsAConflict(t *testing.T) {
	client := fake.NewClientset()
	var refused atomic.Bool
	client.PrependReactor("update", "leases", func(action clienttesting.Action) (bool, runtime.Object, error) {
		lease, ok := action.(clienttesting.UpdateAction).GetObject().(*coordinationv1.Lease)
		if ok && *lease.Spec.HolderIdentity == "" && !refused.Swap(true) {
			return true, nil, apierrors.NewConflict(coordinationv1.Resource("leases"), OperationLease, errors.New("it was renewed"))
		}
		return false, nil, nil
	})
	c := &Cluster{Client: client}
	_, release, err := c.LockOperation(t.Context(), "me", neverAbandoned)
	if err != nil {
		t.Fatal(err)
	}
	release()
	if got := holderOf(t, c); got != "" {
		t.Errorf("after the release, the holder is %q", got)
	}
}

func TestTheLeaseOutlastsAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := fake.NewClientset()
		var down atomic.Bool
		client.PrependReactor("*", "leases", func(clienttesting.Action) (bool, runtime.Object, error) {
			return down.Load(), &coordinationv1.Lease{}, errors.New("connection refused")
		})
		c := &Cluster{Client: client}
		locked, release, err := c.LockOperation(t.Context(), "me", neverAbandoned)
		if err != nil {
			t.Fatal(err)
		}
		defer release()
		down.Store(true)
		time.Sleep(10 * time.Minute)
		down.Store(false)
		time.Sleep(10 * time.Second)
		if lease, err := c.Operation(t.Context(), neverAbandoned); err != nil || lease.Held == nil || locked.Err() != nil {
			t.Errorf("got %+v, %v, and the context error %v", lease, err, locked.Err())
		}
	})
}

func TestExpired(t *testing.T) {
	now := time.Now()
	for age, want := range map[time.Duration]bool{0: false, OperationHold: false, OperationHold + time.Second: true, -time.Hour: false} {
		if got := expired(leaseHeldBy("x", now.Add(-age)), now); got != want {
			t.Errorf("renewed %s ago: got %v", age, got)
		}
	}
	if !expired(&coordinationv1.Lease{}, now) {
		t.Error("a Lease that was never renewed isn't expired")
	}
}

func TestOperation(t *testing.T) {
	abandoned := func(holder string) bool { return holder == "killed" }
	for name, c := range map[string]struct {
		lease *coordinationv1.Lease
		held  bool
	}{
		"no Lease":  {nil, false},
		"released":  {leaseHeldBy("", time.Now()), false},
		"held":      {leaseHeldBy("anna", time.Now()), true},
		"expired":   {leaseHeldBy("anna", time.Now().Add(-time.Hour)), false},
		"abandoned": {leaseHeldBy("killed", time.Now()), false},
	} {
		t.Run(name, func(t *testing.T) {
			cluster := &Cluster{Client: fake.NewClientset()}
			if c.lease != nil {
				cluster.Client = fake.NewClientset(c.lease)
			}
			got, err := cluster.Operation(t.Context(), abandoned)
			if err != nil || (got.Held != nil) != c.held || c.held && got.Held.Holder != "anna" {
				t.Errorf("got %+v, %v", got, err)
			}
		})
	}
}
