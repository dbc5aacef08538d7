// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"context"
	"errors"
	"net/netip"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
)

func idle(context.Context, client.LockFence) error { return nil }

func TestLockIsHeldUntilItsFunctionReturns(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := startLockNode(t, b)
		first := newContender(t, n).contend(client.LockHolder("ann")).awaitStart()
		next := newContender(t, n).contend()
		e := must(next.cache.Get(soon(t), "k"))(t)
		if want := (client.LockFence{Generation: e.Generation, Version: e.Version}); string(e.Value) != "ann" || first.fence != want {
			t.Errorf("the key is %+v, want ann with the fence %v", e, first.fence)
		}
		if err := first.cache.WithLock(soon(t), "k", idle, client.NoWait()); !errors.Is(err, client.ErrConflict) {
			t.Errorf("the holder's own client got %v, want a conflict", err)
		}
		if err := next.cache.WithLock(soon(t), "k", idle); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a waiter with a deadline got %v", err)
		}
		first.wantToKeep()

		first.cancel()
		first.await(first.ended, "the context did not end")
		time.Sleep(2 * lockTTL)
		if !errors.Is(first.cause, context.Canceled) || closed(next.started) {
			t.Fatalf("during a shutdown, the cause is %v, and the next holder has started: %t", first.cause, closed(next.started))
		}
		left := time.Now()
		must(0, first.leave())(t)
		if next.wantToSucceed(first); next.startedAt.Sub(left) > promptly {
			t.Errorf("the handover took %v", next.startedAt.Sub(left))
		}
	})
}

func TestLockIsReleasedAfterAnErrorOrAPanic(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		c := startLockNode(t, b).Connect()
		k, failure := c.Cache("s"), errors.New("failure")
		if err := k.WithLock(soon(t), "k", func(context.Context, client.LockFence) error { return failure }); !errors.Is(err, failure) {
			t.Errorf("got %v, want the function's error", err)
		}
		func() {
			defer func() {
				if got := recover(); got != "panic" {
					t.Errorf("recovered %v, want the function's panic", got)
				}
			}()
			_ = k.WithLock(soon(t), "k", func(context.Context, client.LockFence) error { panic("panic") }, client.NoWait())
		}()
		must(0, k.WithLock(soon(t), "k", idle, client.NoWait()))(t)
		if writes := must(c.Offsets(soon(t), "s"))(t)[0].Latest; writes != 6 {
			t.Errorf("three free locks took %d writes, want 6", writes)
		}
	})
}

func TestLockRefusesALogThatCouldLoseIt(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := startLockNode(t, b)
		c, caches := n.Connect(), n.API().Logs(control.PresetCache)
		wantRefusal := func(log, reason string, opts ...client.LockOption) {
			t.Helper()
			if err := c.Cache(log).WithLock(soon(t), "k", idle, opts...); !errors.Is(err, client.ErrBadRequest) || !strings.Contains(err.Error(), reason) {
				t.Errorf("%s: got %v, want a refusal for %q", log, err, reason)
			}
		}
		n.Create(control.StreamSpec{Name: "stream"})
		wantRefusal("stream", "not a cache")
		must(caches.Create(soon(t), "default", "default", control.LogSpec{Name: "memory", Storage: new(control.StorageMemory)}))(t)
		wantRefusal("memory", "is in memory")
		must(caches.Create(soon(t), "default", "default", control.LogSpec{Name: "leader", Ack: new("leader")}))(t)
		wantRefusal("leader", "ack is not quorum")
		wantRefusal("s", "at least 2s", client.LockTTL(2*time.Second-1))
		if err := c.Cache("missing").WithLock(soon(t), "k", idle); !errors.Is(err, client.ErrNotFound) {
			t.Errorf("got %v, want not_found", err)
		}

		must(0, c.Cache("s").WithLock(soon(t), "k", idle))(t)
		must(caches.Update(soon(t), "default", "default", "s", 0, control.LogPatch{Fsync: new(control.FsyncInterval)}))(t)
		time.Sleep(time.Second)
		wantRefusal("s", "fsync is not always")
	})
}

func TestLockThatIsWonAfterItsCallerLeftIsReleased(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := startLockNode(t, b)
		c := newContender(t, n)
		must(0, c.cache.WithLock(soon(t), "k", idle))(t)
		stallNextFlush(n, 500*time.Millisecond)
		c.contend()
		time.Sleep(promptly)
		c.cancel()
		if err := c.leave(); !errors.Is(err, context.Canceled) || closed(c.started) {
			t.Errorf("got %v, want the context's error and no call", err)
		}
		must(0, c.cache.WithLock(soon(t), "k", idle, client.NoWait()))(t)
	})
}

func TestLockIsReleasedAfterTheRenewalInFlight(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := startLockNode(t, b)
		first := newContender(t, n).contend().awaitStart()
		time.Sleep(lockRenewal - promptly)
		stallNextFlush(n, 2*time.Second)
		time.Sleep(2 * promptly)
		must(0, first.leave())(t)
		must(0, first.cache.WithLock(soon(t), "k", idle, client.NoWait()))(t)
	})
}

func TestLockIsRenewedBeforeTheCallIfItsPutWasSlow(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := startLockNode(t, b)
		c := newContender(t, n)
		must(0, c.cache.WithLock(soon(t), "k", idle))(t)
		stallNextFlush(n, 1500*time.Millisecond) // beyond the deadline, but within the TTL
		c.contend(client.LockTTL(2 * time.Second)).awaitStart().wantToKeep()
		if c.fence.Version != 3 {
			t.Errorf("the fence is %v, want that of the slow put", c.fence)
		}
	})
}

// The put wins, but its response arrives after the key has expired and gone to another holder.
func TestLockIsNotTakenOnAnOutdatedResponse(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := startLockNode(t, b)
		late, other := newContender(t, n), newContender(t, n)
		must(0, late.cache.WithLock(soon(t), "k", idle))(t)
		stallNextFlush(n, 2*promptly)
		late.contend()
		time.Sleep(promptly)
		b.Network.Cut(netip.Addr{}, late.host)
		if other.contend().awaitStart(); other.fence.Version <= 3 {
			t.Fatalf("the fence is %v, so the first put has not won", other.fence)
		}
		b.Network.Heal()
		if other.wantToKeep(); closed(late.started) {
			t.Fatal("both have the lock")
		}
		must(0, other.leave())(t)
		late.wantToSucceed(other)
	})
}

func TestLockIsLostWithItsClient(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		first, next := holderAndWaiter(t, startLockNode(t, b))
		time.Sleep(promptly)
		next.conn.Close()
		first.conn.Close()
		first.wantLoss(promptly, lockRenewal-promptly)
		first.leaveAfterLoss()
		if err := next.leave(); !errors.Is(err, client.ErrClosed) {
			t.Errorf("the waiter got %v, want closed", err)
		}
	})
}

func TestLockIsLostAtAnUnknownOutcome(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		first, next := holderAndWaiter(t, startLockNode(t, b), client.WithDeliveryTimeout(time.Second))
		b.Network.Cut(netip.Addr{}, first.host)
		first.wantLoss(lockRenewal, lockDeadline-time.Second)
		first.leaveAfterLoss()
		next.wantToSucceed(first)
	})
}
