// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/process"
)

func TestReleasedBinaryKeepsLocks(t *testing.T) {
	needReleased(t)
	old := process.Start(t, process.Config{Binary: *released})
	runSteps(t, *released, old, "margay", []step{{command: "cache create locks"}})
	ctx, locks := within(t), old.Connect().Cache("locks")
	dead, err := locks.Put(ctx, "k", []byte("a crashed holder"), client.TTL(500*time.Millisecond))
	must(t, err)

	var first client.LockFence
	err = locks.WithLock(ctx, "k", func(held context.Context, fence client.LockFence) error {
		first = fence
		runSteps(t, process.Binary(t), old, "margay", []step{{command: "lock locks k --no-wait -- /bin/echo held", code: 4}})
		_, err := locks.Get(held, "k", client.AtLeast(fence.Version+1)) // waits for a renewal
		must(t, err)
		_, err = locks.Delete(held, "k")
		must(t, err)
		<-held.Done()
		return nil
	}, client.LockTTL(10*time.Second))
	if !errors.Is(err, client.ErrNoLongerOwner) || first.Version <= dead {
		t.Errorf("got %v with the fence %v, want a loss and a version above %d", err, first, dead)
	}

	must(t, locks.WithLock(ctx, "k", func(_ context.Context, fence client.LockFence) error {
		if fence.Compare(first) <= 0 {
			t.Errorf("fence %v follows %v", fence, first)
		}
		return nil
	}))
	runSteps(t, process.Binary(t), old, "margay", []step{{command: "lock locks k --no-wait -- /bin/echo free", want: "free"}})
}
