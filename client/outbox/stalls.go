// SPDX-License-Identifier: Apache-2.0

package outbox

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"margay.dev/client"
)

// This file keeps the rounds that wait for a broker from holding all connections to the database.

const (
	// maxTransactions is the number of rounds that may have a transaction. Each takes a connection.
	maxTransactions = 8
	// stallAfter is how long a round waits for a record before it leaves its connection to another log.
	stallAfter = 100 * time.Millisecond
)

// slots admits the transactions of a relay's rounds, in the order of their arrival.
type slots struct {
	taken   chan struct{} // one element for each transaction
	waiting atomic.Int32  // rounds that wait in acquire
}

func newSlots() *slots { return &slots{taken: make(chan struct{}, maxTransactions)} }

// acquire waits for a slot. It fails if ctx ends first, or has ended.
func (s *slots) acquire(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	s.waiting.Add(1)
	defer s.waiting.Add(-1)
	select {
	case s.taken <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s *slots) release() { <-s.taken }

// mustYield waits until done is closed or ctx ends. It returns true instead if that takes long, and another
// round waits for a slot.
func (s *slots) mustYield(ctx context.Context, done <-chan struct{}) bool {
	for {
		select {
		case <-done:
			return false
		case <-ctx.Done():
			return false
		case <-time.After(stallAfter):
		}
		if s.waiting.Load() > 0 {
			return true
		}
	}
}

// settleLate awaits the publishes that have outlasted the round's transaction, and settles their rows in
// another. Otherwise a slow broker would get the same rows in every round.
//
// It also does that if ctx has ended. The next relay might repeat the rows after the dedup window.
func (r *round) settleLate(ctx context.Context) error {
	finished := r.awaitInFlight(context.WithoutCancel(ctx))
	if len(finished) == 0 {
		return nil
	}
	settled, err := r.settleFinished(ctx, finished)
	for _, row := range finished {
		if err == nil && slices.Contains(settled, row) {
			continue
		}
		if row.state == acknowledged {
			r.undeleted[row.identity()] = true
		}
		row.state, row.err = waiting, nil
	}
	return err
}

// awaitInFlight concludes the rows that are in flight, and returns those that no longer wait, in order.
func (r *round) awaitInFlight(ctx context.Context) (finished []*row) {
	ctx, cancel := r.untilDelivered(ctx)
	defer cancel()
	for _, row := range r.rows { // many rounds may wait here, so each keeps only the identities
		row.record = client.Record{Timestamp: row.record.Timestamp, DedupID: row.record.DedupID}
	}
	for _, row := range r.rows {
		if row.inFlight == nil {
			continue
		}
		_, err := row.inFlight.Wait(ctx)
		row.conclude(err)
		if row.state != waiting {
			finished = append(finished, row)
		}
	}
	slices.SortFunc(finished, func(a, b *row) int { return cmp.Compare(a.id, b.id) })
	return finished
}

// settleFinished is the round's second transaction. It returns the rows that it has settled. Another relay
// may have taken or deleted the others.
func (r *round) settleFinished(ctx context.Context, finished []*row) (settled []*row, _ error) {
	if r.slots.acquire(ctx) != nil { // the relay is stopping, and must not wait long for a hung database
		grace, cancel := context.WithTimeout(context.WithoutCancel(ctx), stepTimeout)
		defer cancel()
		if err := r.slots.acquire(grace); err != nil {
			return nil, fmt.Errorf("delete published rows: wait for a connection: %w", err)
		}
	}
	defer r.slots.release()
	err := r.table.transact(context.WithoutCancel(ctx), func(ctx context.Context, tx transaction) error {
		locked, err := tx.tryLock(ctx, r.log)
		if err != nil {
			return fmt.Errorf("lock the log's rows: %w", err)
		}
		if !locked {
			return nil
		}
		contents, err := tx.read(ctx, r.log, finished)
		if err != nil {
			return fmt.Errorf("read rows: %w", err)
		}
		// An id alone does not do: a restored database may have given it to an unpublished row.
		present := map[identity]bool{}
		for i := range contents {
			present[contents[i].identity()] = true
		}
		settled = slices.DeleteFunc(slices.Clone(finished), func(row *row) bool { return !present[row.identity()] })
		if err := tx.deleteTentatively(ctx, r.log, settled); err != nil {
			return fmt.Errorf("delete published rows: %w", err)
		}
		return tx.settle(ctx, r.log, settled)
	})
	return settled, err
}
