// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"context"
	"errors"
	"net/netip"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/wire/control"
)

const (
	lockTTL = 10 * time.Second
	// lockRenewal is the time between renewals, and lockDeadline that from a write to the loss of its lock.
	lockRenewal, lockDeadline = 2 * time.Second, 8500 * time.Millisecond
	// promptly covers a few round trips.
	promptly = 100 * time.Millisecond
)

// startLockNode starts a node with the cache "s".
func startLockNode(t *testing.T, b *Bubble) *Node {
	n := b.Start()
	b.Network.SetWeather(Weather{Delay: time.Millisecond})
	createLockCache(t, n)
	return n
}

func createLockCache(t *testing.T, n *Node) {
	must(n.API().CreateCache(t.Context(), "default", "default", control.CacheSpec{Name: "s"}))(t)
}

// stallNextFlush delays the acknowledgement of the next write, but not the start of its TTL.
func stallNextFlush(n *Node, d time.Duration) {
	n.Faults().Add(&faultfs.Rule{Ops: []faultfs.Op{faultfs.Sync}, Max: 1, Hook: func(faultfs.Call) { time.Sleep(d) }})
}

// contender is a client on a host of its own that calls WithLock for the key "k" of "s". Its function
// ignores its context, as a paused process does, until leave is called.
type contender struct {
	t      *testing.T
	host   netip.Addr
	conn   *client.Client
	cache  *client.Cache
	cancel context.CancelFunc // ends the caller's context

	started, ended, leaving, returned chan struct{}
	// Each of these is set before one of the channels is closed.
	fence              client.LockFence
	startedAt, endedAt time.Time
	cause, err         error
}

func newContender(t *testing.T, n *Node, opts ...client.Option) *contender {
	c := &contender{
		t: t, host: n.b.Network.NewHost(),
		started: make(chan struct{}), ended: make(chan struct{}), leaving: make(chan struct{}), returned: make(chan struct{}),
	}
	c.conn = n.ConnectFrom(c.host, opts...)
	c.cache = c.conn.Cache("s")
	return c
}

// contend calls WithLock in the background.
func (c *contender) contend(opts ...client.LockOption) *contender {
	ctx, cancel := context.WithCancel(context.Background())
	c.cancel = cancel
	go func() {
		defer close(c.returned)
		c.err = c.cache.WithLock(ctx, "k", c.work, append([]client.LockOption{client.LockTTL(lockTTL)}, opts...)...)
	}()
	c.t.Cleanup(func() {
		cancel()
		_ = c.leave()
	})
	return c
}

func (c *contender) work(ctx context.Context, fence client.LockFence) error {
	c.fence, c.startedAt = fence, time.Now()
	context.AfterFunc(ctx, func() {
		c.cause, c.endedAt = context.Cause(ctx), time.Now()
		close(c.ended)
	})
	close(c.started)
	<-c.leaving
	return nil
}

// holderAndWaiter returns a contender that has just taken the lock, and one that is starting to wait.
func holderAndWaiter(t *testing.T, n *Node, opts ...client.Option) (holder, waiter *contender) {
	holder, waiter = newContender(t, n, opts...), newContender(t, n)
	holder.contend().awaitStart()
	return holder, waiter.contend()
}

func closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func (c *contender) await(event <-chan struct{}, what string) {
	c.t.Helper()
	select {
	case <-event:
	case <-time.After(time.Minute):
		c.t.Fatalf("%s within a minute", what)
	}
}

func (c *contender) awaitStart() *contender {
	c.t.Helper()
	c.await(c.started, "the function was not called")
	return c
}

// leave lets the function return, and returns the error of WithLock.
func (c *contender) leave() error {
	c.t.Helper()
	if !closed(c.leaving) {
		close(c.leaving)
	}
	c.await(c.returned, "WithLock did not return")
	return c.err
}

// wantLoss checks that the context ends for a loss, in a range of times after the function's start.
func (c *contender) wantLoss(earliest, latest time.Duration) {
	c.t.Helper()
	c.await(c.ended, "the context did not end")
	if after := c.endedAt.Sub(c.startedAt); after < earliest || after > latest || !errors.Is(c.cause, client.ErrNoLongerOwner) {
		c.t.Errorf("the context ended after %v with %v, want no_longer_owner after %v to %v", after, c.cause, earliest, latest)
	}
}

// leaveAfterLoss is leave for a lost lock.
func (c *contender) leaveAfterLoss() {
	c.t.Helper()
	if err := c.leave(); !errors.Is(err, client.ErrNoLongerOwner) || errors.Is(err, client.ErrConflict) {
		c.t.Errorf("WithLock returned %v, want only no_longer_owner", err)
	}
}

// wantFenceAbove waits for the lock, and checks C8.
func (c *contender) wantFenceAbove(previous *contender) {
	c.t.Helper()
	if c.awaitStart(); c.fence.Compare(previous.fence) <= 0 {
		c.t.Errorf("fence %v follows %v", c.fence, previous.fence)
	}
}

// wantToSucceed waits for the lock, and checks C8 and C9.
func (c *contender) wantToSucceed(previous *contender) {
	c.t.Helper()
	c.wantFenceAbove(previous)
	if !closed(previous.ended) || !previous.endedAt.Before(c.startedAt) {
		c.t.Error("the next holder started before the previous one's context had ended")
	}
}

// wantToKeep checks that the lock is still held after two TTLs.
func (c *contender) wantToKeep() {
	c.t.Helper()
	time.Sleep(2 * lockTTL)
	if closed(c.ended) {
		c.t.Errorf("the holder's context ended: %v", c.cause)
	}
}
