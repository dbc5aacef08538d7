// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"fmt"
	"strings"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

const (
	// releaseWait is how long a release waits for each response. It covers a failover.
	releaseWait = 5 * time.Second
	// abandonWait replaces releaseWait if the caller has stopped waiting, or the lock is lost.
	abandonWait = time.Second
)

// lock is one call of [Cache.WithLock]. It takes these steps:
//
//  1. Put the key if it is absent. If it exists, watch it until it is absent, and try again.
//  2. Call the function, and put the key again after each fifth of the TTL.
//  3. Delete the key.
//
// Invariants:
//
//   - Each write after the first is conditional on the previous one, so it never changes the key of
//     another holder. At most one write is therefore in flight.
//   - Each write names the log, because versions and generations repeat in a recreated cache.
//   - The function's context ends before the last acknowledged write can expire; see [lock.safeUntil].
//
// One goroutine uses a lock at a time: the renewer while the function runs, and otherwise the caller's.
type lock struct {
	lockOptions
	k   *Cache
	key string
	log *batch.LogID // the cache whose settings were checked; nil if it must be looked up

	inFlight *lockWrite // a put whose outcome has not been read
	last     *lockWrite // the last acknowledged put; nil if there is no key to release
}

// lockWrite is a put of a lock's key.
type lockWrite struct {
	sent   time.Time // taken before the put was queued, so the key's TTL begins later
	result Future
	ack    Ack
}

func (l *lock) String() string { return fmt.Sprintf("lock %.200q of %s", l.key, l.k.name) }

// acquire returns once the key is held, with at least half of its TTL left.
func (l *lock) acquire(ctx context.Context) (LockFence, *Error) {
	for retry := l.k.c.backoff(); ; {
		fence, err := l.try(ctx)
		if err == nil {
			return fence, nil
		}
		l.release(ctx, abandonWait) // a put may have won although the attempt failed
		if l.noWait {
			return LockFence{}, err
		}
		if err.Code == code.Conflict || err.Class == Unknown {
			err = l.awaitAbsence(ctx)
		}
		switch {
		case ctx.Err() != nil:
			return LockFence{}, l.abandoned(ctx, err)
		case err == nil: // the key is absent
			continue
		case logGone(err) && l.log != nil: // the next lookup tells whether the cache was recreated
		case err.Code == code.ReadOnly: // an outage, although atLimit counts it
		case err.Class == Fatal, err.Code == code.Closed, atLimit(err):
			return LockFence{}, err
		}
		l.log = nil
		wait.Sleep(ctx, max(retry.Next(), err.RetryAfter))
	}
}

// abandoned returns the error for a ctx that ended before the function was called. last may be nil.
func (l *lock) abandoned(ctx context.Context, last *Error) *Error {
	err := ended(ctx, Refused, "wait for %s", l)
	if last != nil && !strings.HasSuffix(last.Message, ctx.Err().Error()) { // it names an obstacle
		err.Message += "; last error: " + last.Message
	}
	return err
}

// try makes one attempt to take the key.
func (l *lock) try(ctx context.Context) (LockFence, *Error) {
	if err := l.lookUp(ctx); err != nil {
		return LockFence{}, err
	}
	err := l.put(ctx, IfAbsent())
	if err != nil && err.Code == code.Conflict {
		held := code.New(code.Conflict, "%s is held", l)
		held.Details = err.Details
		return LockFence{}, held
	}
	if err != nil {
		return LockFence{}, err
	}
	fence := LockFence{Generation: l.last.ack.Generation, Version: l.last.ack.Version()}
	if l.halfSpent() {
		// The key may even have expired, and have another holder. Only a renewal can tell.
		if err := l.renew(ctx); err != nil {
			return LockFence{}, err
		}
	}
	switch {
	case ctx.Err() != nil:
		return LockFence{}, l.abandoned(ctx, nil)
	case l.halfSpent():
		return LockFence{}, code.New(code.Timeout, "%s: writes take more than half of its TTL of %v", l, l.ttl).WithClass(Refused)
	}
	return fence, nil
}

func (l *lock) halfSpent() bool { return time.Since(l.last.sent) > l.ttl/2 }

// lookUp sets l.log, and refuses a log that cannot keep a lock. It does not use the publisher's route,
// which keeps the settings of its first lookup.
func (l *lock) lookUp(ctx context.Context) *Error {
	if l.log != nil {
		return nil
	}
	info, err := l.k.c.lookup(ctx, l.k.name)
	if err != nil {
		return err
	}
	if reason := unfitForLocks(info); reason != "" {
		return code.New(code.BadRequest, "%s: %s; use a cache with the default settings", l, reason)
	}
	if r := l.k.pub.route.Load(); r != nil && r.info.Log != info.Log {
		l.k.pub.drop(r) // the cache was recreated
	}
	l.log = &info.Log
	return nil
}

// unfitForLocks returns why a log cannot keep a lock, or "" if it can.
func unfitForLocks(info *wire.LogInfo) string {
	switch {
	case info.Keep != wire.KeepNewest:
		return "the log is not a cache, so it reports no expiry"
	case info.Storage != wire.StorageDisk:
		return "the cache is in memory, so a restart could lose the key"
	case info.Fsync != wire.FsyncAlways:
		return "the cache's fsync is not always, so a power cut could lose the key"
	case info.Ack != wire.AckQuorum:
		return "the cache's ack is not quorum, so a failover could lose the key"
	}
	return ""
}

// awaitAbsence returns nil once the key is absent. Each call takes a new snapshot, because no change
// follows a put that was not stored.
func (l *lock) awaitAbsence(ctx context.Context) *Error {
	w, err := l.k.Watch(ctx, Key(l.key), WithSnapshot(), Conflate())
	if err != nil {
		return code.From(err)
	}
	defer w.Close()
	exists := false
	for {
		var ch Change
		if err := w.next(ctx, &ch, nil); err != nil {
			return err
		}
		switch ch.Kind {
		case Put:
			exists = true
		case Reset:
			exists = false
		case Deleted, Expired:
			return nil
		case SnapshotComplete:
			if !exists {
				return nil
			}
		}
	}
}

// put writes the key and waits for the outcome. If ctx ends first, the write stays in l.inFlight.
func (l *lock) put(ctx context.Context, only Condition) *Error {
	l.inFlight = &lockWrite{sent: time.Now()}
	// PutAsync would make Close and automatic commits wait for this write.
	rec, o := putRecord(l.key, []byte(l.holder), []PutOption{only, IfCacheID(*l.log), TTL(l.ttl)})
	l.inFlight.result = l.k.write(ctx, &rec, o)
	return l.awaitPut(ctx)
}

func (l *lock) awaitPut(ctx context.Context) *Error {
	w := l.inFlight
	ack, err := w.result.Wait(ctx)
	if err != nil && ctx.Err() != nil {
		return code.From(err)
	}
	l.inFlight = nil
	if err != nil {
		return code.From(err)
	}
	w.ack = ack
	l.last = w
	return nil
}

// unchanged is the condition that the key still has the last acknowledged put.
func (l *lock) unchanged() Condition { return IfVersionOf(l.last.ack.Version(), l.last.ack.Generation) }

func (l *lock) renew(ctx context.Context) *Error { return l.put(ctx, l.unchanged()) }

// release deletes the key if this lock has it, even if ctx has ended. It ignores failures, because
// the key expires.
func (l *lock) release(ctx context.Context, patience time.Duration) {
	ctx = context.WithoutCancel(ctx)
	if l.inFlight != nil { // the delete must name that put's version
		putting, cancel := context.WithTimeout(ctx, patience)
		defer cancel()
		_ = l.awaitPut(putting)
	}
	if l.inFlight == nil && l.last != nil {
		deleting, cancel := context.WithTimeout(ctx, patience)
		defer cancel()
		_, _ = l.k.Delete(deleting, l.key, l.unchanged(), IfCacheID(*l.log))
	}
	l.inFlight, l.last = nil, nil
}
