// SPDX-License-Identifier: Apache-2.0

package outbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"margay.dev/client"
)

// maxUndeleted bounds the rows that a log remembers as acknowledged. Another relay may have deleted them.
const maxUndeleted = 10 * maxRows

var errLocked = errors.New("another transaction has locked or changed it")

// round moves the first rows of one log, in one transaction:
//
//  1. Take the log's lock, or leave the log to the relay that has it.
//  2. Choose rows by id, always from the first. Ids are taken before the commit, so a stored position would
//     skip the rows of a slow transaction.
//  3. Lock, read and delete them. Whatever keeps a row in the table thus shows before the row is published.
//  4. Publish them. A key's next row starts only after the previous one has finished, because a refusal
//     does not stop the records that were sent after it.
//  5. Restore the rows that are neither acknowledged nor expired, store the errors of the rejected ones,
//     and commit.
//
// If a shard stalls in step 4 and another log needs the connection, the round commits with those rows restored.
// It then awaits their outcome, and settles them in a second transaction; see [round.settleLate].
//
// If the round fails after step 4, this relay's next rounds delete the acknowledged rows without a publish.
// Another relay repeats them, and the shards drop them by their dedup ids.
type round struct {
	table      table
	slots      *slots
	log        string
	publisher  *client.Publisher // the log's own, which outlives the round
	logger     *slog.Logger
	held       holds             // the work to pass over
	undeleted  map[identity]bool // acknowledged rows of the log's failed rounds; the round updates it
	limit      *rowLimit         // the log's own; the round updates it
	mayScanFar bool              // the round may look beyond a page that has given it rows

	stop      <-chan struct{} // closed when the relay ends
	startBy   time.Time       // no publish starts after this time
	lookupErr error           // the failure to find the log, which applies to all rows
	outcome
}

// outcome is the result of a round.
type outcome struct {
	rows       []*row        // the rows that were tried or found locked
	settled    int           // rows that no longer wait
	more       bool          // a limit of the round may have left rows waiting
	scannedFar bool          // the round has examined more than one page of rows
	took       time.Duration // time for choosing, reading and deleting the rows
	logErr     error         // a failure that concerns all rows of the log
	rowErr     error         // the first other failure that left a row waiting
}

// run performs the round. If ctx ends, it starts no further publish, but still settles those in flight.
// The next relay might otherwise repeat them after the dedup window.
func (r *round) run(ctx context.Context) outcome {
	r.stop = ctx.Done()
	r.shardOf(ctx, []byte{}) // a slow lookup should hold no lock
	if r.slots.acquire(ctx) != nil {
		return outcome{}
	}
	err := r.table.transact(context.WithoutCancel(ctx), r.move)
	r.slots.release()
	r.remember(err == nil)
	err = cmp.Or(err, r.settleLate(ctx))
	if err != nil {
		return outcome{logErr: err}
	}
	r.report()
	return r.outcome
}

// shardOf returns the shard of a key. It looks the log up only until that has failed once.
func (r *round) shardOf(ctx context.Context, key []byte) (shard uint32) {
	if r.lookupErr == nil {
		shard, r.lookupErr = r.publisher.ShardOf(ctx, client.Record{Key: key})
	}
	return shard
}

// move is the round's transaction.
func (r *round) move(ctx context.Context, tx transaction) error {
	locked, err := tx.tryLock(ctx, r.log)
	if err != nil {
		return fmt.Errorf("lock the log's rows: %w", err)
	}
	if !locked {
		return nil
	}
	began := time.Now()
	taken, err := r.take(ctx, tx)
	r.took = time.Since(began)
	if err != nil {
		return err
	}
	r.publish(ctx, taken)
	return tx.settle(ctx, r.log, taken)
}

// take chooses, locks, reads and deletes the rows to publish.
func (r *round) take(ctx context.Context, tx transaction) ([]*row, error) {
	rows, err := r.choose(ctx, tx)
	if err != nil {
		return nil, fmt.Errorf("list rows: %w", err)
	}
	if len(rows) == 0 {
		return nil, nil
	}
	contents, err := tx.read(ctx, r.log, rows)
	if err != nil {
		return nil, fmt.Errorf("read rows: %w", err)
	}
	taken := r.fill(rows, contents)
	if err := r.deleteTentatively(ctx, tx, taken, len(rows)); err != nil {
		return nil, fmt.Errorf("delete rows: %w", err)
	}
	return taken, nil
}

// deleteTentatively deletes the taken rows, and fits the log's limit to the time that this takes.
func (r *round) deleteTentatively(ctx context.Context, tx transaction, taken []*row, chosenRows int) error {
	began := time.Now()
	err := tx.deleteTentatively(ctx, r.log, taken)
	switch {
	case err == nil:
		r.limit.deleted(chosenRows, time.Since(began))
	case outOfTime(ctx, err):
		r.limit.timedOut(len(taken))
		return fmt.Errorf("%w; a trigger, or a foreign key without an index, may make that slow, "+
			"so the next round takes at most %d rows", err, *r.limit)
	}
	return err
}

// fill gives the chosen rows their contents, and returns those that may be published. A row that has
// no contents is locked.
func (r *round) fill(rows []*row, contents []columns) (taken []*row) {
	lockedKeys := map[uint64]bool{}
	for _, row := range rows {
		if len(contents) == 0 || contents[0].id != row.id {
			row.err = errLocked
			lockedKeys[row.key] = true
			r.rows = append(r.rows, row)
			r.more = true // other rows can take its place
			continue
		}
		c := &contents[0]
		contents = contents[1:]
		if !c.fits {
			r.more = true
			break
		}
		if row.key != noKey && lockedKeys[row.key] { // it would overtake the locked row
			continue
		}
		c.fill(row)
		if row.state == waiting && r.undeleted[row.identity()] {
			row.state = acknowledged
		}
		taken = append(taken, row)
	}
	r.rows = append(r.rows, taken...)
	return taken
}

// remember keeps the acknowledged rows until their deletion has committed.
func (r *round) remember(committed bool) {
	if len(r.undeleted) > maxUndeleted {
		clear(r.undeleted)
	}
	for _, row := range r.rows {
		switch {
		case row.state != acknowledged:
		case committed:
			delete(r.undeleted, row.identity())
		default:
			r.undeleted[row.identity()] = true
		}
	}
}

// report logs the rejected rows of a committed round, and completes its outcome.
func (r *round) report() {
	for _, row := range r.rows {
		switch {
		case row.state == rejected:
			r.logger.Error("outbox row cannot be published; correct it and clear its error, or delete it",
				"log", r.log, "id", row.id, "error", row.err)
			r.settled++
		case row.state != waiting:
			r.settled++
		case row.err == nil:
			r.more = true
		case r.rowErr == nil:
			r.rowErr = fmt.Errorf("publish row %d: %w", row.id, row.err)
		}
	}
	if r.lookupErr != nil && !belongsToRow(r.lookupErr) { // an invalid name is stored as each row's error
		r.logErr = fmt.Errorf("find the log: %w", r.lookupErr)
	}
}

// quickDeletion is the time below which a round may delete twice as many rows, and still end well
// within [stepTimeout].
const quickDeletion = time.Second

// rowLimit is the number of rows that a log's round may take: 1 to [maxRows].
//
// A trigger, or a foreign key without an index, can make each row's deletion slow. With a fixed number,
// every round would then time out at the same rows.
type rowLimit int

// timedOut lowers the limit after a deletion of the given number of rows has timed out.
func (l *rowLimit) timedOut(rows int) { *l = rowLimit(max(1, rows/10)) }

// deleted raises the limit if a round has chosen that many rows, and its deletion was quick. Locked rows
// count as chosen, or they could fill every round of a low limit.
func (l *rowLimit) deleted(chosenRows int, took time.Duration) {
	if chosenRows == int(*l) && took < quickDeletion {
		*l = rowLimit(min(2*chosenRows, maxRows))
	}
}

// outOfTime reports whether a statement has failed by [stepTimeout], or by the database's statement_timeout.
func outOfTime(ctx context.Context, err error) bool {
	const queryCanceled = "57014"
	var server interface{ SQLState() string }
	if errors.As(err, &server) && server.SQLState() == queryCanceled {
		return true
	}
	return ctx.Err() != nil
}
