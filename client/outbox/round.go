// SPDX-License-Identifier: Apache-2.0

package outbox

import (
	"context"
	"database/sql"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"margay.dev/client"
)

const (
	// startWithin and deliveryTimeout bound the time for which a round publishes. Together they stay well
	// below the 15 s after which Postgres takes the round's lock.
	startWithin     = 2 * time.Second
	deliveryTimeout = 5 * time.Second
)

// round moves the first rows of one log, in one transaction:
//
//  1. Take the log's lock, or leave the log to the relay that has it.
//  2. Read the first rows by id. There is no cursor: ids are taken before the commit, so a cursor would
//     skip the rows of a slow transaction.
//  3. Publish them. A key's next row starts only after the previous one has finished, because a refusal
//     does not stop the records that were sent after it.
//  4. Delete the acknowledged and expired rows, store the errors of the rejected ones, and commit.
//
// If the round fails after step 3, a later one repeats its rows, and the shards drop them by their dedup ids.
type round struct {
	table     table
	log       string
	publisher *client.Publisher
	logger    *slog.Logger

	stop      <-chan struct{} // closed when the relay ends
	startBy   time.Time       // no publish starts after this time
	lookupErr error           // the failure to find the log, which applies to all rows
}

// outcome is the result of a round.
type outcome struct {
	settled int   // rows that no longer wait
	more    bool  // a limit of the round may have left rows waiting
	err     error // the first failure that left a row waiting
}

// run performs the round. If ctx ends, it starts no further publish, but still settles those in flight.
// The next relay might otherwise repeat them after the dedup window.
func (r *round) run(ctx context.Context) outcome {
	r.stop = ctx.Done()
	var rows []*row
	var full bool
	err := r.table.transact(context.WithoutCancel(ctx), func(ctx context.Context, tx *sql.Tx) error {
		locked, err := tryLock(ctx, tx, r.log)
		if err != nil {
			return err
		}
		if !locked {
			return nil
		}
		if rows, full, err = readRows(ctx, tx, r.log); err != nil {
			return err
		}
		r.publish(ctx, rows)
		return settleRows(ctx, tx, r.log, rows)
	})
	if err != nil {
		return outcome{err: err}
	}
	return r.report(rows, full)
}

// report logs the rejected rows of a committed round, and returns its outcome.
func (r *round) report(rows []*row, full bool) outcome {
	o := outcome{more: full}
	for _, row := range rows {
		switch {
		case row.state == rejected:
			r.logger.Error("outbox row cannot be published; correct it and clear its error, or delete it",
				"log", r.log, "id", row.id, "error", row.err)
			o.settled++
		case row.state != waiting:
			o.settled++
		case row.err == nil:
			o.more = true
		case o.err == nil:
			o.err = fmt.Errorf("publish row %d: %w", row.id, row.err)
		}
	}
	return o
}

// publish tries the waiting rows, and sets their states.
func (r *round) publish(ctx context.Context, rows []*row) {
	chains := chainsOf(rows)
	if len(chains) == 0 {
		return
	}
	r.startBy = time.Now().Add(startWithin)
	ctx, cancel := context.WithDeadline(ctx, r.startBy.Add(deliveryTimeout))
	defer cancel()
	// Each row would otherwise repeat a failed lookup.
	_, r.lookupErr = r.publisher.ShardOf(ctx, client.Record{Key: []byte{}})
	// Each shard has its own window, so that one that is down does not hold up the others.
	shards := r.byShard(ctx, chains)
	var senders sync.WaitGroup
	for _, chains := range shards {
		senders.Go(func() { r.publishChains(ctx, chains, newWindow(initialWindow/len(shards))) })
	}
	senders.Wait()
}

// byShard groups chains by their shard, in order.
func (r *round) byShard(ctx context.Context, chains [][]*row) map[uint32][][]*row {
	if r.lookupErr != nil {
		return map[uint32][][]*row{0: chains}
	}
	shards := map[uint32][][]*row{}
	for _, chain := range chains {
		shard, _ := r.publisher.ShardOf(ctx, chain[0].record) // a wrong shard costs only speed
		shards[shard] = append(shards[shard], chain)
	}
	return shards
}

func (r *round) publishChains(ctx context.Context, chains [][]*row, w *window) {
	var followers sync.WaitGroup
	for _, chain := range chains {
		// The first rows start on this goroutine, so that unrelated rows usually keep their order too.
		w.reserve(chain[0])
		first := r.start(ctx, chain[0])
		followers.Go(func() { r.follow(ctx, chain, first, w) })
	}
	followers.Wait()
}

// chainsOf groups the waiting rows by key, in order. A row without a key is a chain of its own.
func chainsOf(rows []*row) (chains [][]*row) {
	byKey := map[string]int{}
	for _, r := range rows {
		if r.state != waiting {
			continue
		}
		key := r.record.Key
		if i, seen := byKey[string(key)]; seen && key != nil {
			chains[i] = append(chains[i], r)
			continue
		}
		if key != nil {
			byKey[string(key)] = len(chains)
		}
		chains = append(chains, []*row{r})
	}
	return chains
}

// follow publishes a chain's rows one at a time. pending is the result of starting the first one.
func (r *round) follow(ctx context.Context, chain []*row, pending *client.Future, w *window) {
	for i, row := range chain {
		if i > 0 {
			w.reserve(row)
			pending = r.start(ctx, row)
		}
		if pending != nil {
			_, err := pending.Wait(ctx)
			row.conclude(err)
		}
		w.release(row)
		if row.state == waiting { // the key's later rows would overtake this one
			return
		}
	}
}

// start begins to publish a row. It returns nil if it has sent nothing.
func (r *round) start(ctx context.Context, row *row) *client.Future {
	now := time.Now()
	rec, alive := row.recordAt(now)
	switch {
	case !alive:
		row.state = expired
	case r.lookupErr != nil:
		row.conclude(r.lookupErr)
	case now.After(r.startBy) || ctx.Err() != nil || r.stopping():
		// The row waits for the next round. A relay that was frozen may have lost its lock by now.
	default:
		return new(r.publisher.PublishAsync(ctx, rec))
	}
	return nil
}

func (r *round) stopping() bool {
	select {
	case <-r.stop:
		return true
	default:
		return false
	}
}
