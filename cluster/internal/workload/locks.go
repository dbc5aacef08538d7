// SPDX-License-Identifier: Apache-2.0

package workload

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/client"
)

const (
	// LockTTL is the TTL of the locks of [Locks]. It is so short that faults often cost a lock.
	LockTTL = 3 * time.Second
	// leaderTerm is how long a leader stays, so that most faults find one in office.
	leaderTerm = 3 * LockTTL

	turnKey, leaderKey = "turn", "leader"
)

// Locks is a set of clients that contend for two locks. They hold one briefly, and the other through
// many renewals. Each new holder checks C8 and C9 against its predecessor, which is in the same process.
// An operation is one turn at the brief lock.
type Locks struct {
	*clients
	clocksStep atomic.Bool
	losses     atomic.Int64

	holdersMu sync.Mutex
	holders   map[string]holder // each key's latest holder
}

type holder struct {
	fence client.LockFence
	ended <-chan struct{} // closed once its context has ended
}

// StartLocks starts n clients, each of which contends for both locks. cfg.Log is a cache.
func StartLocks(cfg Config, n int) *Locks {
	l := &Locks{clients: newClients(cfg), holders: map[string]holder{}}
	for range n {
		k := cfg.Connect().Cache(cfg.Log)
		l.repeat(func() {
			began := l.starting()
			l.ended(began, l.hold(l.ctx, k, turnKey, cfg.Pause/2))
		})
		l.repeat(func() {
			if err := l.hold(l.ctx, k, leaderKey, leaderTerm); err != nil {
				l.violate("the wait for the lock %s of %s ended: %w", leaderKey, l.Log, err)
			}
		})
	}
	return l
}

// SetClocksStep declares whether most brokers' clocks may step, which C9 excludes.
func (l *Locks) SetClocksStep(may bool) { l.clocksStep.Store(may) }

// Losses returns how many holders have lost their lock.
func (l *Locks) Losses() int64 { return l.losses.Load() }

// hold takes a lock and keeps it for d. A loss is no error.
func (l *Locks) hold(ctx context.Context, k *client.Cache, key string, d time.Duration) error {
	err := k.WithLock(ctx, key, func(ctx context.Context, fence client.LockFence) error {
		l.succeed(key, holder{fence, ctx.Done()})
		select {
		case <-ctx.Done():
		case <-l.stop:
		case <-time.After(d):
		}
		return nil
	}, client.LockTTL(LockTTL))
	if errors.Is(err, client.ErrNoLongerOwner) {
		l.losses.Add(1)
		return nil
	}
	return err
}

// succeed makes next the holder of key.
func (l *Locks) succeed(key string, next holder) {
	l.holdersMu.Lock()
	defer l.holdersMu.Unlock()
	previous, exists := l.holders[key]
	l.holders[key] = next
	if !exists {
		return
	}
	// Holders that overlap may also start in either order.
	mayOverlap := l.clocksStep.Load()
	if next.fence == previous.fence || (!mayOverlap && next.fence.String() < previous.fence.String()) {
		l.violate("C8 fence not higher: the lock %s of %s has %v after %v", key, l.Log, next.fence, previous.fence)
	}
	select {
	case <-previous.ended:
	default:
		if !mayOverlap {
			l.violate("C9 two holders: the lock %s of %s went to %v before the context of %v had ended", key, l.Log, next.fence, previous.fence)
		}
	}
}

// Progress implements [Workload]. It asks for two turns at most, because they cannot run concurrently.
func (l *Locks) Progress(ctx context.Context, n int64) error {
	return l.clients.Progress(ctx, min(n, 2))
}

// Check implements [Workload]. Both locks must become free.
func (l *Locks) Check(ctx context.Context) []error {
	audit := func(ctx context.Context) error {
		k := l.Connect().Cache(l.Log)
		return errors.Join(l.hold(ctx, k, turnKey, 0), l.hold(ctx, k, leaderKey, 0))
	}
	return finish(ctx, l.clients, audit, func() []fmt.Stringer { return nil })
}
