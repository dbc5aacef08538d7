// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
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
// WithLock waits through outages until ctx ends; see [NoWait]. If it wins the key after that, the client
// releases it in the background. A client's callers are served in the order of their calls. Clients
// race, until one has been passed over for half a second and reserves the next turn. A lock is not
// reentrant.
//
// The log must be a cache on disk, with fsync always and ack quorum, which are the defaults.
// Otherwise the error is [ErrBadRequest]. The client needs the grants to write and to watch the key.
func (k *Cache) WithLock(ctx context.Context, key string, fn func(ctx context.Context, fence LockFence) error, opts ...LockOption) error {
	l := &lock{k: k, key: key, ttl: defaultLockTTL, holder: hostAndPID()}
	for _, o := range opts {
		o.applyLock(&l.lockOptions)
	}
	if err := cmp.Or(checkKey(k.name, key), l.checkTTL()); err != nil {
		return err
	}
	if fn == nil {
		return code.New(code.BadRequest, "%s: the function is nil", l)
	}
	if err := l.acquire(ctx); err != nil {
		return err
	}
	return l.hold(ctx, fn)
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
	// releaseWait is how long a caller waits for its release. It covers a failover.
	releaseWait = 5 * time.Second
	// abandonWait replaces releaseWait if the caller has stopped waiting, or the lock is lost.
	abandonWait = time.Second
	// attemptHeader holds [lock.attempt] in each put of a lock's key.
	attemptHeader = "margay-lock"
)

// lock is one call of [Cache.WithLock]. It takes these steps:
//
//  1. Wait in the client's [lockQueue].
//  2. Put the key if it is absent. The queue does that, and passes the result to its first caller.
//  3. Call the function, and put the key again after each fifth of the TTL.
//  4. Delete the key.
//
// Invariants:
//
//   - Each write after the first is conditional on the previous one, so it never changes the key of
//     another holder. At most one write is therefore in flight.
//   - Each write names the log, because versions and generations repeat in a recreated cache.
//   - The function's context ends before the last acknowledged write can expire; see [tenure.remaining].
//   - Each put that may have been stored is followed by a release, also if the caller has left.
//
// One goroutine uses a lock at a time: the queue's, the caller's, or the renewer while the function runs.
type lock struct {
	lockOptions
	k   *Cache
	key string
	log *batch.LogID // the cache whose settings were checked; nil if it must be looked up

	attempt  string     // a random id of the put that takes the key, which its renewals repeat
	fence    LockFence  // set once that put has won
	inFlight *lockWrite // a put whose outcome has not been read
	last     *lockWrite // the attempt's last acknowledged put, or nil
	doubtful bool       // the attempt's last put has an unknown outcome
}

// lockWrite is a put of a lock's key.
type lockWrite struct {
	// sent is taken before the put is queued, so the key's TTL begins later. sentWall is the same
	// moment on the wall clock.
	sent, sentWall time.Time
	result         Future
	ack            Ack
}

// age returns the time since w was sent, by the clock that has advanced further. The monotonic clock
// stops while the machine is suspended, and the wall clock can be set back.
func (l *lock) age(w *lockWrite) time.Duration {
	return max(time.Since(w.sent), l.k.c.wall().Sub(w.sentWall))
}

// wall returns the time without a reading of the monotonic clock.
func (c *Client) wall() time.Time { return c.cfg.now().Round(0) }

func (l *lock) String() string { return fmt.Sprintf("lock %.200q of %s", l.key, l.k.name) }

// acquire returns once the key is held, with at least half of its TTL left.
func (l *lock) acquire(ctx context.Context) *Error {
	if !l.noWait {
		return l.waitInQueue(ctx)
	}
	if err := l.lookUp(ctx); err != nil {
		return err
	}
	return l.try(ctx)
}

// lookAhead is [lock.lookUp], and reads the key's reservation in the same round trip.
func (l *lock) lookAhead(ctx context.Context) (next lockReservation, err *Error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var reading sync.WaitGroup
	reading.Go(func() { next = l.k.readReservation(ctx, l.key) })
	if err = l.lookUp(ctx); err != nil {
		cancel()
	}
	reading.Wait()
	return next, err
}

// abandoned returns the error for a ctx that ended before the function was called. last is the
// error of the queue's cancelled request, or nil.
func (l *lock) abandoned(ctx context.Context, last *Error) *Error {
	err := ended(ctx, Refused, "wait for %s", l)
	if last != nil && !strings.HasSuffix(last.Message, context.Canceled.Error()) { // it names an obstacle
		err.Message += "; last error: " + last.Message
	}
	return err
}

// try makes one attempt to take the key.
func (l *lock) try(ctx context.Context) *Error {
	err := l.take(ctx)
	if err != nil {
		l.release(abandonWait) // a put may have won although the attempt failed
	}
	return err
}

func (l *lock) take(ctx context.Context) *Error {
	// The release of an earlier attempt may still be looking for that attempt's id.
	l.attempt = strconv.FormatUint(l.k.c.rng.Uint64(), 16)
	err := l.put(ctx, l.k, IfAbsent())
	if err != nil && err.Code == code.Conflict {
		held := code.New(code.Conflict, "%s is held", l)
		held.Details = err.Details
		return held
	}
	if err != nil {
		return err
	}
	l.fence = LockFence{Generation: l.last.ack.Generation, Version: l.last.ack.Version()}
	if l.halfSpent() {
		// The key may even have expired, and have another holder. Only a renewal can tell.
		if err := l.renew(ctx); err != nil {
			return err
		}
	}
	switch {
	case ctx.Err() != nil:
		return l.abandoned(ctx, nil)
	case l.halfSpent():
		return code.New(code.Timeout, "%s: writes take more than half of its TTL of %v", l, l.ttl).WithClass(Refused)
	}
	return nil
}

func (l *lock) halfSpent() bool { return l.age(l.last) > l.ttl/2 }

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
	l.k.pub.dropUnless(info.Log)
	l.k.forRenewals().pub.prepare(info)
	l.log = &info.Log
	return nil
}

// dropUnless forgets the route if it leads to another log than the given one, which has replaced it.
func (p *Publisher) dropUnless(log batch.LogID) {
	if r := p.route.Load(); r != nil && r.info.Log != log {
		p.drop(r)
	}
}

// prepare gives the publisher a route, so that its first record needs no lookup. Later records may
// overtake those of an earlier route.
func (p *Publisher) prepare(info *wire.LogInfo) {
	p.dropUnless(info.Log)
	select {
	case p.gate <- struct{}{}:
		defer func() { <-p.gate }()
	default: // a lookup is in progress
		return
	}
	if p.route.Load() == nil {
		_, _ = p.adopt(info) // if the publisher is closed, its first record reports that
	}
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

// put writes the key through a handle of the cache, and waits for the outcome. If ctx ends first, the
// write stays in l.inFlight.
func (l *lock) put(ctx context.Context, through *Cache, only Condition) *Error {
	l.inFlight = &lockWrite{sent: time.Now(), sentWall: l.k.c.wall()}
	attempt := Headers(Header{Key: attemptHeader, Value: []byte(l.attempt)})
	// PutAsync would make Close and automatic commits wait for this write.
	rec, o := putRecord(l.key, []byte(l.holder), []PutOption{only, IfCacheID(*l.log), TTL(l.ttl), attempt})
	l.inFlight.result = through.write(ctx, &rec, o)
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
		l.doubtful = code.From(err).Class == Unknown
		return code.From(err)
	}
	w.ack = ack
	l.last = w
	return nil
}

// unchanged is the condition that the key still has the last acknowledged put.
func (l *lock) unchanged() Condition { return IfVersionOf(l.last.ack.Version(), l.last.ack.Generation) }

func (l *lock) renew(ctx context.Context) *Error { return l.put(ctx, l.k.forRenewals(), l.unchanged()) }

// release ends the attempt, and deletes the key if the attempt has won it. It waits for at most
// patience. The deletion then continues in the background.
func (l *lock) release(patience time.Duration) {
	if l.inFlight == nil && l.last == nil && !l.doubtful {
		return
	}
	attempt := *l
	l.inFlight, l.last, l.doubtful = nil, nil, false
	done := l.k.c.inBackground(attempt.remove)
	wait.SleepOrWake(l.k.c.ctx, patience, done)
}

// remove deletes the key if this attempt has it. It repeats that through an outage, until the key
// must have expired.
func (l *lock) remove(ctx context.Context) {
	if l.inFlight != nil { // the delete must name that put's version
		_ = l.awaitPut(ctx) // the delivery timeout bounds the wait
	}
	if l.last == nil && !l.doubtful {
		return
	}
	// A doubtful put may still be in transit, so its TTL may begin later.
	limit := time.Now().Add(l.ttl).Add(DefaultDeliveryTimeout)
	for retry := l.k.c.backoff(); time.Now().Before(limit); {
		err := code.From(l.deleteOwn(ctx))
		if err == nil || err.Class == Fatal || err.Code == code.Closed {
			return // the key is absent or another's, or no further request can succeed
		}
		if !wait.Sleep(ctx, max(retry.Next(), err.RetryAfter)) {
			return
		}
	}
}

// deleteOwn makes one attempt of [lock.remove].
func (l *lock) deleteOwn(ctx context.Context) error {
	// Even without a version, a delete comes first. It follows a doubtful put on its lane, whereas a
	// read could overtake that put.
	expected := IfAbsent()
	if l.last != nil {
		expected = l.unchanged()
	}
	_, err := l.k.Delete(ctx, l.key, expected, IfCacheID(*l.log))
	if !l.doubtful || !errors.Is(err, ErrConflict) {
		return err
	}
	e, err := l.k.Get(ctx, l.key)
	if err != nil {
		return err
	}
	if headerOf(&e, attemptHeader) != l.attempt {
		return nil // the key is another holder's
	}
	_, err = l.k.Delete(ctx, l.key, IfVersionOf(e.Version, e.Generation), IfCacheID(*l.log))
	return err
}

// headerOf returns the value of an entry's header, or "" if it has none of that name.
func headerOf(e *Entry, name string) string {
	for _, h := range e.Headers {
		if h.Key == name {
			return string(h.Value)
		}
	}
	return ""
}

// inBackground starts f with the client's context, unless the client is closed. [Client.Close] waits
// for f. The channel is closed once f is not running.
func (c *Client) inBackground(f func(context.Context)) <-chan struct{} {
	done := make(chan struct{})
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		close(done)
		return done
	}
	c.background.Go(func() {
		defer close(done)
		f(c.ctx)
	})
	return done
}
