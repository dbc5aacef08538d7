// SPDX-License-Identifier: Apache-2.0

package client

import (
	"container/list"
	"context"
	"fmt"
	"strconv"
	"sync"
	"time"

	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

// lockSilence is how long a waiter trusts a watch that reports nothing. No change follows a write that
// a forced promotion has lost before the watch saw it.
const lockSilence = time.Minute

// locksOf is the state that a client's locks in one cache share.
type locksOf struct {
	start    sync.Once
	renewals *Cache // see [Cache.forRenewals]

	mu     sync.Mutex
	queues map[string]*lockQueue // by key; only those with callers
}

// lockQueue holds a client's callers that wait for one key. One goroutine contends for all of them, so the
// broker's work for a turn depends on the number of clients, and not on that of callers. Its requests
// outlast a caller that gives up: in a long queue, the first caller is always close to its deadline.
//
// A caller leaves when its function starts, so a holder that ignores its loss blocks nobody. The queue ends
// with its last caller.
type lockQueue struct {
	k       *Cache
	key     string
	waiters list.List // of *lockWaiter, the oldest first; guarded by locksOf.mu
	stop    context.CancelFunc
	done    <-chan struct{} // closed when serve has returned
	// obstacle is the error of the request that stop has cancelled, or nil. It is valid once done is closed.
	obstacle *Error

	// The rest is owned by serve.
	cacheFound bool   // a lookup has succeeded, and no later request has found the cache gone
	watch      *Watch // nil until the key has to be waited for
	exists     bool   // the watch's latest report of the key is a put
	// taken is set if a put would be useless before the watch reports the key as absent. Whatever sets it
	// must be certain of such a report: the key has existed since the last one, or a snapshot will follow.
	taken bool

	// ticket ranks the client among those that wait; a lower one has waited longer. It is empty until the
	// client has seen a version of the key, and each turn replaces it.
	ticket      string
	ticketTime  time.Time          // when the ticket was drawn
	reserving   <-chan struct{}    // closed when the client no longer keeps a reservation; nil if it never did
	unreserving context.CancelFunc // withdraws the reservation
}

// lockWaiter is a caller in a [lockQueue]. locksOf.mu guards it until served is closed.
type lockWaiter struct {
	lock   *lock
	place  *list.Element // nil once it has left the queue
	served chan struct{} // closed when lock has the key, or err is set
	err    *Error
}

// waitInQueue is [lock.acquire] for a caller that waits.
func (l *lock) waitInQueue(ctx context.Context) *Error {
	w := &lockWaiter{lock: l, served: make(chan struct{})}
	q := l.k.enqueueForLock(w)
	select {
	case <-w.served:
	case <-ctx.Done():
	case <-q.done:
	}
	served, last := q.leave(w)
	switch {
	case ctx.Err() != nil && last:
		<-q.done // a program may exit next, so a put in flight gets abandonWait to be released
		return l.abandoned(ctx, q.obstacle)
	case ctx.Err() != nil:
		l.release(abandonWait) // it may have been served meanwhile
		return l.abandoned(ctx, nil)
	case !served:
		return errClosed("the client")
	}
	return w.err
}

// enqueueForLock adds a waiter to its key's queue, which it starts if necessary.
func (k *Cache) enqueueForLock(w *lockWaiter) *lockQueue {
	k.locks.mu.Lock()
	defer k.locks.mu.Unlock()
	q := k.locks.queues[w.lock.key]
	if q == nil {
		if k.locks.queues == nil {
			k.locks.queues = map[string]*lockQueue{}
		}
		ctx, stop := context.WithCancel(k.c.ctx)
		q = &lockQueue{k: k, key: w.lock.key, stop: stop}
		q.done = k.c.inBackground(func(context.Context) { q.serve(ctx) })
		k.locks.queues[q.key] = q
	}
	w.place = q.waiters.PushBack(w)
	return q
}

// leave removes a waiter, unless it has been served. It reports whether that has ended the queue.
func (q *lockQueue) leave(w *lockWaiter) (served, last bool) {
	q.k.locks.mu.Lock()
	defer q.k.locks.mu.Unlock()
	if w.place == nil {
		return true, false
	}
	q.remove(w)
	return false, q.waiters.Len() == 0
}

// remove is called with locksOf.mu held.
func (q *lockQueue) remove(w *lockWaiter) {
	q.waiters.Remove(w.place)
	w.place = nil
	if q.waiters.Len() == 0 {
		delete(q.k.locks.queues, q.key)
		q.stop()
	}
}

// first returns the oldest waiter, or nil. The caller holds locksOf.mu.
func (q *lockQueue) first() *lockWaiter {
	if q.waiters.Len() == 0 {
		return nil
	}
	w, _ := q.waiters.Front().Value.(*lockWaiter)
	return w
}

// adoptOptions gives l the TTL and the label of the oldest waiter.
func (q *lockQueue) adoptOptions(l *lock) {
	q.k.locks.mu.Lock()
	defer q.k.locks.mu.Unlock()
	if w := q.first(); w != nil {
		l.lockOptions = w.lock.lockOptions
	}
}

// deliver passes the outcome of l to the oldest waiter: the key, or else err. It reports false if there
// is no waiter, or l has the options of one that has left.
func (q *lockQueue) deliver(l *lock, err *Error) (delivered bool) {
	q.k.locks.mu.Lock()
	defer q.k.locks.mu.Unlock()
	w := q.first()
	if w == nil || w.lock.lockOptions != l.lockOptions {
		return false
	}
	*w.lock, w.err = *l, err
	q.remove(w)
	close(w.served)
	return true
}

// serve takes the key for one waiter after another, until ctx ends.
func (q *lockQueue) serve(ctx context.Context) {
	defer q.forgetKey()
	for retry := q.k.c.backoff(); ctx.Err() == nil; {
		l := &lock{k: q.k, key: q.key}
		err := q.contend(ctx, l)
		switch {
		case err == nil:
			retry.Reset()
			if delivered := q.deliver(l, nil); !delivered {
				l.release(abandonWait)
			}
		case ctx.Err() != nil:
			q.obstacle = err
		case q.endsWait(err):
			q.forgetKey()
			for more := true; more; {
				more = q.deliver(l, err) // callers with other options may fare better
			}
		default:
			q.cacheFound = q.cacheFound && !logGone(err)
			q.forgetKey()
			wait.Sleep(ctx, max(retry.Next(), err.RetryAfter))
		}
	}
}

// endsWait reports whether callers get err, instead of waiting through it.
func (q *lockQueue) endsWait(err *Error) bool {
	switch {
	case logGone(err) && q.cacheFound: // the next lookup tells whether the cache was recreated
		return false
	case err.Code == code.ReadOnly: // an outage, although atLimit counts it
		return false
	default:
		return err.Class == Fatal || err.Code == code.Closed || atLimit(err)
	}
}

// contend returns when l has the key, or at an error other than a conflict.
func (q *lockQueue) contend(ctx context.Context, l *lock) *Error {
	q.adoptOptions(l) // for the delivery of an error
	for {
		if err := q.awaitAbsence(ctx); err != nil {
			return err
		}
		next, err := l.lookAhead(ctx)
		if err != nil {
			return err
		}
		q.cacheFound = true
		if next.precedes(q.ticket) {
			if err := q.yield(ctx); err != nil {
				return err
			}
			continue
		}
		q.adoptOptions(l)
		err = l.try(ctx)
		if err == nil {
			q.won(l.fence.Version)
			return nil
		}
		if err.Code != code.Conflict {
			return err
		}
		version, _, _ := CurrentVersion(err) // it only ranks the client among the waiters
		q.lost(version, l.holder)
	}
}

func (q *lockQueue) closeWatch() {
	if q.watch != nil {
		q.watch.Close()
		q.watch = nil
	}
}

// forgetKey discards what the queue knows of the key. It also drops the ticket, because a client whose
// requests fail must not keep others waiting, and versions may start again in a new cache.
func (q *lockQueue) forgetKey() {
	q.closeWatch()
	q.taken = false
	q.dropTicket()
}

// awaitAbsence returns nil once the key may be absent.
func (q *lockQueue) awaitAbsence(ctx context.Context) *Error {
	for q.taken {
		if q.watch == nil {
			w, err := q.k.Watch(ctx, Key(q.key), WithSnapshot(), Conflate())
			if err != nil {
				return code.From(err)
			}
			q.watch, q.exists = w, false
		}
		silent, err := q.observe(ctx, lockSilence)
		if err != nil {
			return err
		}
		if silent {
			q.closeWatch()
		}
	}
	return nil
}

// observe applies the watch's next change, unless none arrives within patience.
func (q *lockQueue) observe(ctx context.Context, patience time.Duration) (silent bool, err *Error) {
	waiting, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var ch Change
	if err := q.watch.next(waiting, &ch, nil); err != nil {
		if ctx.Err() == nil && waiting.Err() != nil {
			return true, nil
		}
		return false, err
	}
	switch ch.Kind {
	case Put, Deleted, Expired:
		q.exists = ch.Kind == Put
		q.taken = q.exists
		q.drawTicket(ch.Entry.Version)
	case Reset:
		q.exists = false
	case SnapshotComplete:
		q.taken = q.exists
	}
	return false, nil
}

// won notes that the client has the key. Its next caller waits like a new client.
func (q *lockQueue) won(version uint64) {
	q.taken = true
	q.dropTicket()
	q.drawTicket(version)
}

// lost notes a conflict with the given version of the key. holder labels a reservation.
func (q *lockQueue) lost(version uint64, holder string) {
	q.taken = true
	q.drawTicket(version)
	if time.Since(q.ticketTime) >= reserveAfter {
		q.reserve(holder)
	}
}

// Reservations keep the clients of a lock from starving. The client nearest to the broker wins every
// race for a released key, so:
//
//  1. A client that loses a race after it has waited for reserveAfter writes its ticket to a second key,
//     the reservation, unless that has a lower ticket.
//  2. Before each put, a client reads the reservation. It yields to a lower ticket than its own.
//  3. The owner renews its reservation while it waits, and then deletes it.
//
// Exclusion does not depend on reservations, so a client that cannot read or write one just races.

const (
	reserveAfter = 500 * time.Millisecond
	// reservationTTL is how long a waiter that has crashed can delay the others.
	reservationTTL     = 3 * time.Second
	reservationRenewal = reservationTTL / 3
	// reservationPoll is how often a client that yields checks whether the reservation has ended.
	reservationPoll = 100 * time.Millisecond
	ticketHeader    = "margay-lock-ticket"
)

// drawTicket gives the client a ticket if it has none. Versions rise, so they order the waiters without
// a common clock. The random part breaks ties.
func (q *lockQueue) drawTicket(version uint64) {
	if q.ticket == "" {
		q.ticket, q.ticketTime = fmt.Sprintf("%020d-%016x", version, q.k.c.rng.Uint64()), time.Now()
	}
}

// dropTicket also withdraws the ticket's reservation, in the background.
func (q *lockQueue) dropTicket() {
	if q.reserving != nil {
		q.unreserving()
	}
	q.ticket, q.reserving = "", nil
}

// lockReservation is the state of a lock's second key.
type lockReservation struct {
	key    string // empty if the client cannot use it
	ticket string // empty if there is no reservation
}

// precedes reports whether a client with the given ticket, which may be empty, must yield to r.
func (r lockReservation) precedes(ticket string) bool {
	return r.ticket != "" && (ticket == "" || r.ticket < ticket)
}

// reservationKey returns the name of a lock's second key. It is in the lock's own shard, so that the
// lock depends on no other.
func (r *route) reservationKey(key string) string {
	shard := r.shardOf(key)
	for n := 0; ; n++ {
		if name := key + "/margay-next-" + strconv.Itoa(n); r.shardOf(name) == shard {
			return name
		}
	}
}

func (k *Cache) readReservation(ctx context.Context, lockKey string) lockReservation {
	r, refusal := k.resolve(ctx)
	if refusal != nil {
		return lockReservation{}
	}
	key := r.reservationKey(lockKey)
	e, err := k.Get(ctx, key)
	ticket := headerOf(&e, ticketHeader)
	switch {
	case err == nil && ticket != "":
		return lockReservation{key: key, ticket: ticket}
	case err != nil && code.From(err).Code == code.NotFound:
		return lockReservation{key: key}
	default: // the key is the application's own, or too long, or beyond the client's grants
		return lockReservation{}
	}
}

// yield is step 2. It returns when the key or its reservation may have changed.
func (q *lockQueue) yield(ctx context.Context) *Error {
	if q.watch == nil {
		q.taken = true // a snapshot will tell
		return nil
	}
	_, err := q.observe(ctx, reservationPoll)
	return err
}

// reserve starts step 1, unless the client keeps a reservation already.
func (q *lockQueue) reserve(holder string) {
	if q.reserving != nil {
		select {
		case <-q.reserving:
			q.unreserving()
		default:
			return
		}
	}
	k, key, ticket := q.k, q.key, q.ticket
	waiting, cancel := context.WithCancel(k.c.ctx)
	q.unreserving = cancel
	q.reserving = k.c.inBackground(func(ctx context.Context) { k.keepReserved(ctx, waiting, key, ticket, holder) })
}

// keepReserved is steps 1 and 3. It returns when waiting ends, a lower ticket appears, or a request
// fails. Its writes outlast waiting, because the deletion needs their version.
func (k *Cache) keepReserved(ctx, waiting context.Context, lockKey, ticket, holder string) {
	var key string
	var version uint64
	for {
		current := k.readReservation(waiting, lockKey)
		if current.key == "" || current.precedes(ticket) {
			break
		}
		// With a condition, this put would be another race that a distant client loses.
		stored, err := k.Put(ctx, current.key, []byte(holder), TTL(reservationTTL), Headers(Header{Key: ticketHeader, Value: []byte(ticket)}))
		if err != nil {
			break
		}
		key, version = current.key, stored
		if !wait.Sleep(waiting, reservationRenewal) {
			break
		}
	}
	if version != 0 {
		_, _ = k.Delete(ctx, key, IfVersion(version)) // otherwise it expires, or has another owner
	}
}
