// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

// This file keeps the clients of a lock from starving. The client nearest to the broker wins every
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
