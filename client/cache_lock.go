// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

const (
	defaultLockTTL = 15 * time.Second
	// minLockTTL leaves a renewal 0.9 s between its start and the holder's deadline.
	minLockTTL = 2 * time.Second
)

// LockFence identifies one holding of a lock. It is the generation and the version of the put that
// won the key, and is higher than the fence of each earlier holder of that key. That also holds if
// the cache is created again, unless the server's clock has gone back.
type LockFence struct {
	// Generation is compared first, because versions repeat after a forced promotion.
	Generation uint64
	Version    uint64
}

// Compare returns -1 if f is lower than other, 0 if they are equal, and +1 if f is higher.
func (f LockFence) Compare(other LockFence) int {
	return cmp.Or(cmp.Compare(f.Generation, other.Generation), cmp.Compare(f.Version, other.Version))
}

// String returns the generation and the version as 20 digits each, joined by a hyphen. These
// strings sort in the order of [LockFence.Compare], so a database can compare them as text.
func (f LockFence) String() string { return fmt.Sprintf("%020d-%020d", f.Generation, f.Version) }

// LockOption configures [Cache.WithLock].
type LockOption interface{ applyLock(o *lockOptions) }

type lockOptions struct {
	ttl    time.Duration
	holder string
	noWait bool
}

type lockOption func(o *lockOptions)

func (f lockOption) applyLock(o *lockOptions) { f(o) }

// LockTTL sets how long a crashed holder keeps the lock. The default is 15 s, and the minimum 2 s.
// Below 5 s, a broker's failover can cost the lock.
func LockTTL(d time.Duration) LockOption { return lockOption(func(o *lockOptions) { o.ttl = d }) }

// LockHolder sets the key's value, which [Cache.Get] and [Cache.Watch] show. The default is
// HOST/PID. It is only a label: two holders with the same name still exclude each other.
func LockHolder(name string) LockOption { return lockOption(func(o *lockOptions) { o.holder = name }) }

// NoWait makes [Cache.WithLock] try once, and return [ErrConflict] if the key is held.
func NoWait() LockOption { return lockOption(func(o *lockOptions) { o.noWait = true }) }

// WithLock waits until it holds a key, and calls fn. It renews the key in the background, and
// releases it when fn returns or panics. A leader is a holder whose fn does not return.
//
//	err := c.Cache("locks").WithLock(ctx, "reports", func(ctx context.Context, fence client.LockFence) error {
//		return writeReports(ctx, fence)
//	})
//
// Only the fence makes an effect safe. A process that was paused resumes its work after another has
// taken the lock, so the store that fn writes to must reject a fence lower than one it has seen.
//
// The context of fn ends if ctx does, or if the lock is lost. If no broker responds, it ends before
// the key can expire. After a loss, its cause is [ErrNoLongerOwner], and WithLock returns that error
// joined with the error of fn. Otherwise WithLock returns the error of fn. The end of ctx does not
// release the lock: renewals continue until fn returns. Closing or draining the client loses it.
//
// WithLock waits through outages until ctx ends; see [NoWait]. Waiters are served in no particular
// order. A lock is not reentrant, and two goroutines contend like two processes.
//
// The log must be a cache on disk, with fsync always and ack quorum, which are the defaults.
// Otherwise the error is [ErrBadRequest]. The client needs the grants to write and to watch the key.
func (k *Cache) WithLock(ctx context.Context, key string, fn func(ctx context.Context, fence LockFence) error, opts ...LockOption) error {
	l := &lock{k: k, key: key, lockOptions: lockOptions{ttl: defaultLockTTL, holder: hostAndPID()}}
	for _, o := range opts {
		o.applyLock(&l.lockOptions)
	}
	if err := cmp.Or(checkKey(k.name, key), l.checkTTL()); err != nil {
		return err
	}
	if fn == nil {
		return code.New(code.BadRequest, "%s: the function is nil", l)
	}
	fence, err := l.acquire(ctx)
	if err != nil {
		return err
	}
	return l.hold(ctx, fence, fn)
}

func (l *lock) checkTTL() *Error {
	if l.ttl < minLockTTL {
		return code.New(code.BadRequest, "%s: TTL %v: want at least %v", l, l.ttl, minLockTTL)
	}
	return checkTTL(l.ttl)
}

func hostAndPID() string {
	host, err := os.Hostname()
	if err != nil {
		host = "host"
	}
	return fmt.Sprintf("%s/%d", host, os.Getpid())
}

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

const (
	renewalsPerTTL = 5
	// lockClockTolerance is how far the time of a shard's next leader may be ahead of the one that
	// stored the key. It is the brokers' timekeeper.Tolerance.
	lockClockTolerance = 500 * time.Millisecond
)

// safeUntil returns the time until which the last acknowledged put has certainly not expired. It counts
// from the sending, because the acknowledgement may have been delayed for any time. A tenth of the TTL
// allows for clocks whose rates differ (F3).
func (l *lock) safeUntil() time.Time {
	return l.last.sent.Add(l.ttl - l.ttl/10 - lockClockTolerance)
}

// tenure is the time in which a lock's function runs.
type tenure struct {
	*lock
	// deadline is when the lock is lost without a further renewal. A late renewal does not move it.
	deadline time.Time
	timer    *time.Timer // fires at the deadline
	// end ends the renewals and the function's context. The first call wins, so a lost lock stays lost.
	// Its cause is nil if the function has returned.
	end func(cause error)
}

// hold calls fn while it renews the key, and then releases the key.
func (l *lock) hold(ctx context.Context, fence LockFence, fn func(context.Context, LockFence) error) (err error) {
	working, endWork := context.WithCancelCause(ctx)
	// Renewals outlast ctx, because a function that is shutting down is still working.
	renewing, endRenewals := context.WithCancelCause(context.WithoutCancel(ctx))
	h := &tenure{lock: l, deadline: l.safeUntil(), end: func(cause error) {
		endRenewals(cause)
		endWork(context.Cause(renewing))
	}}
	h.timer = time.AfterFunc(time.Until(h.deadline), func() { h.end(h.overdue()) })
	defer h.timer.Stop()
	defer context.AfterFunc(l.k.c.ctx, func() { h.end(h.lost("the client is closed")) })()
	var renewer sync.WaitGroup
	renewer.Go(func() { h.keepRenewing(renewing) })

	defer func() {
		returned := time.Now()
		h.end(nil) // before the release, so that goroutines of fn stop before the next holder starts
		renewer.Wait()
		loss := AsError(context.Cause(renewing))
		if loss == nil && !returned.Before(h.deadline) { // after a pause, fn may return before the timer fires
			loss = h.overdue()
		}
		if loss == nil {
			l.release(ctx, releaseWait)
			return
		}
		l.release(ctx, abandonWait)
		if !errors.Is(err, loss) { // fn may have returned its context's cause
			err = errors.Join(loss, err)
		}
	}()
	return fn(working, fence)
}

// keepRenewing renews the key until ctx ends or the lock is lost.
func (h *tenure) keepRenewing(ctx context.Context) {
	interval := h.ttl / renewalsPerTTL
	retry := h.k.c.backoff()
	retry.Cap = min(retry.Cap, interval)
	for next := h.last.sent.Add(interval); ; {
		wait.Sleep(ctx, time.Until(next))
		if ctx.Err() != nil {
			return
		}
		if h.endIfOverdue() { // a renewal would only keep the next holder waiting
			return
		}
		err := h.renew(ctx)
		switch {
		case ctx.Err() != nil:
			return
		case err == nil:
			h.extend()
			retry.Reset()
			next = h.last.sent.Add(interval)
		case err.Code == code.Conflict:
			h.end(h.lost("its key has expired, or was deleted or overwritten"))
		case err.Class == Unknown, err.Code == code.Closed, logGone(err):
			// After an unknown outcome, the next renewal would not know which version to expect.
			h.end(h.lost("a renewal failed: " + err.Message))
		default:
			next = time.Now().Add(retry.Next())
		}
	}
}

// extend moves the deadline after a renewal, unless it has passed.
func (h *tenure) extend() {
	if h.endIfOverdue() {
		return
	}
	h.deadline = h.safeUntil()
	h.timer.Reset(time.Until(h.deadline))
}

// endIfOverdue does the timer's work if that is late, as it is when a paused process resumes.
func (h *tenure) endIfOverdue() (ended bool) {
	if time.Now().Before(h.deadline) {
		return false
	}
	h.end(h.overdue())
	return true
}

func (h *tenure) overdue() *Error { return h.lost("no renewal was acknowledged in time") }

// lost returns the error of a loss. It wraps no cause, because a caller takes [ErrConflict] to mean that
// the function was not called.
func (h *tenure) lost(reason string) *Error {
	return code.New(code.NoLongerOwner, "%s was lost: %s", h.lock, reason)
}
