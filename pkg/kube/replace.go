package kube

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"
)

// evictionInterval is the time between two attempts to evict a pod, or to find its replacement.
const evictionInterval = time.Second

// startingTime is how long the first eviction waits for pods that aren't ready. An interrupted run may just have evicted one.
const startingTime = time.Minute

// ReplacePods evicts pods with the same owner, a tenth at a time, and waits until as many are ready as before. Evictions
// respect PodDisruptionBudgets. The timeout applies to each batch. While it waits, it calls waiting with the reason.
func (c *Cluster) ReplacePods(ctx context.Context, pods []OutdatedPod, timeout time.Duration, waiting func(string)) error {
	c.awaitSiblings(ctx, pods[0])
	for batch := range slices.Chunk(pods, max(1, len(pods)/10)) {
		if err := c.replaceBatch(ctx, batch, timeout, waiting); err != nil {
			return fmt.Errorf("restarting the pod %s: %w", batch[0], err)
		}
	}
	return nil
}

// awaitSiblings has no error, because a pod that never becomes ready must not block the others.
func (c *Cluster) awaitSiblings(ctx context.Context, p OutdatedPod) {
	_ = wait.PollUntilContextTimeout(ctx, evictionInterval, startingTime, true, func(ctx context.Context) (bool, error) {
		_, problem, err := c.siblings(ctx, p)
		return err == nil && problem == "", nil
	})
}

func (c *Cluster) replaceBatch(ctx context.Context, batch []OutdatedPod, timeout time.Duration, waiting func(string)) error {
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("timed out after %s", timeout))
	defer cancel()
	await := func(p OutdatedPod, condition func(context.Context) error) error {
		return Wait(ctx, evictionInterval, func(ctx context.Context) error {
			err := condition(ctx)
			if err != nil {
				waiting(p.Name + ": " + err.Error())
			}
			return err
		})
	}
	before, _, err := c.siblings(ctx, batch[0])
	if err != nil {
		return err
	}
	for _, p := range batch {
		eviction := &policyv1.Eviction{ObjectMeta: metav1.ObjectMeta{Namespace: p.Namespace, Name: p.Name}}
		if err := await(p, func(ctx context.Context) error {
			if err := c.Client.CoreV1().Pods(p.Namespace).EvictV1(ctx, eviction); !apierrors.IsNotFound(err) {
				return err
			}
			return nil
		}); err != nil {
			return err
		}
	}
	return await(batch[0], func(ctx context.Context) error {
		ready, problem, err := c.siblings(ctx, batch[0])
		if err == nil && ready < before {
			err = errors.New("its replacement isn't ready" + problem)
		}
		return err
	})
}

// siblings counts the ready pods with the same owner. It also returns why one of the others isn't ready, after a colon.
func (c *Cluster) siblings(ctx context.Context, p OutdatedPod) (ready int, problem string, err error) {
	list, err := c.Client.CoreV1().Pods(p.Namespace).List(ctx, metav1.ListOptions{})
	if err != nil {
		return 0, "", err
	}
	for _, pod := range list.Items {
		if owner := metav1.GetControllerOf(&pod); owner == nil || owner.UID != p.Owner || pod.DeletionTimestamp != nil {
			continue
		}
		if reason := PodProblem(&pod, nil); reason != "" {
			problem = ": " + reason
		} else if pod.Status.Phase == corev1.PodRunning {
			ready++
		}
	}
	return ready, problem, nil
}
