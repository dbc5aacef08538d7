// SPDX-License-Identifier: Apache-2.0

package outbox

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"log/slog"
	"time"

	"margay.dev/client"
	"margay.dev/client/internal/backoff"
)

const (
	pollInterval = 100 * time.Millisecond
	// busyInterval replaces pollInterval for busyFor after a round has settled a row.
	busyInterval = 5 * time.Millisecond
	busyFor      = 250 * time.Millisecond
	// restFactor limits work that may find nothing to a tenth of the time: a pause of this many times its
	// duration follows it.
	restFactor = 9
	maxBackoff = 30 * time.Second
	// maxRounds is the number of logs that are relayed concurrently, of which [maxTransactions] use the
	// database. The publishers of all rounds fit into the lanes of one connection.
	maxRounds = 128
	// idleLife is how long a log without rows keeps its publisher.
	idleLife = time.Minute
)

// Config configures a [Relay]. The zero value is valid.
type Config struct {
	// Logger receives the failures that the relay retries, and the rows that it cannot publish. The
	// default is [slog.Default].
	Logger *slog.Logger
	// Once makes the relay return as soon as no row waits. A row with an error does not wait, but one
	// for a missing or full log does.
	Once bool
	// SearchPath, if set, is the search_path in which the relay finds the table. It applies to each
	// transaction, so it also works through a pooler. The default is that of the connection.
	SearchPath string
	// State, if set, is kept up to date with the failures that the relay retries.
	State *State
}

// Relay publishes the rows of the table margay_outbox in db through c, and deletes each once its record
// is acknowledged. It polls every 100 ms, or every 5 ms while rows keep arriving, and uses up to nine of
// db's connections. Any number of relays may share a table, also through PgBouncer's transaction mode.
//
// If a row can never be published, Relay stores the reason in its column error and continues. After any
// other failure the rows wait, and Relay retries with a backoff of up to 30 s. Other logs, shards
// and keys continue.
//
// If ctx ends, Relay settles the publishes in flight and returns nil. It waits about 10 s for a database
// that does not respond. Close db and c only after that.
//
// With [Config.Once], Relay returns an error if ctx ends first, if its first poll fails, or if a privilege,
// policy, trigger or constraint keeps it from deleting rows.
func Relay(ctx context.Context, db *sql.DB, c *client.Client, cfg Config) error {
	r := &relay{
		table:  table{db, cfg.SearchPath, make(chan struct{}, maxCalls)},
		client: c, logger: cmp.Or(cfg.Logger, slog.Default()), once: cfg.Once,
		slots: newSlots(), state: cmp.Or(cfg.State, new(State)), logs: map[string]*logState{}, finished: make(chan finishedRound, maxRounds),
	}
	defer r.close(ctx)
	defer r.state.stopped()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for ctx.Err() == nil {
		r.startRounds(ctx)
		timer.Reset(time.Until(r.nextPoll()))
		select {
		case <-ctx.Done():
		case f := <-r.finished:
			r.running--
			if err := cmp.Or(f.logErr, f.rowErr); cfg.Once && needsOperator(err) {
				return fmt.Errorf("relay the outbox rows for %s: %w", f.log.name, err)
			}
			r.finish(f)
		case <-timer.C:
			if done, err := r.poll(ctx); done {
				return err
			}
		}
	}
	if cfg.Once {
		return fmt.Errorf("relay the outbox: rows may still wait: %w", ctx.Err())
	}
	return nil
}

// relay schedules the rounds of all logs. Only the goroutine of [Relay] uses its fields.
type relay struct {
	table  table
	client *client.Client
	logger *slog.Logger
	state  *State
	slots  *slots
	once   bool

	logs     map[string]*logState
	ready    []*logState // logs that await a round, oldest first
	running  int         // rounds that have not been received from finished
	finished chan finishedRound

	polled      bool          // a poll has succeeded
	polledAt    time.Time     // when the latest poll ended
	settledAt   time.Time     // when a round last settled a row
	pollTook    time.Duration // duration of the latest poll's query
	pollRest    time.Duration // least pause after slow polls
	pollBackoff time.Duration // zero unless the latest poll failed
}

// logState is a log that has recently had rows.
type logState struct {
	name      string
	publisher *client.Publisher
	scheduled bool          // the log is ready or in a round
	listed    time.Time     // when a poll last found rows
	backoff   time.Duration // zero unless the latest round failed as a whole
	retryAt   time.Time     // no round starts before this time
	scanFarAt time.Time     // from this time, a round may look beyond its first page for other keys
	held      holds
	undeleted map[identity]bool // see [round]
	limit     rowLimit          // only the log's round uses it
}

type finishedRound struct {
	log   *logState
	retry bool // no hold was in force
	outcome
}

// nextPoll returns when the next poll is due.
func (r *relay) nextPoll() time.Time {
	interval := pollInterval
	if r.polledAt.Before(r.settledAt.Add(busyFor)) {
		interval = busyInterval
	}
	return r.polledAt.Add(max(interval, r.pollRest, r.pollBackoff))
}

// poll schedules the logs that have rows. If the relay is done, poll returns its result.
func (r *relay) poll(ctx context.Context) (done bool, _ error) {
	names, took, err := r.table.waitingLogs(ctx)
	r.polledAt = time.Now()
	r.state.polled(names, err)
	switch {
	case err == nil:
	case ctx.Err() != nil:
		return false, nil //nolint:nilerr // the relay was told to stop
	case r.once && (!r.polled || needsOperator(err)): // the first poll probably fails for a wrong address
		return true, fmt.Errorf("read the table margay_outbox: %w", err)
	default:
		r.pollBackoff = doubled(r.pollBackoff)
		r.logger.Warn("cannot read the table margay_outbox; retrying", "in", r.pollBackoff, "error", err)
		return false, nil
	}
	r.schedule(names)
	r.closeIdle(ctx)
	// While a long transaction holds back vacuum, each poll walks the deleted rows. One slow poll does not
	// count, because it may only have waited for a lock.
	r.pollRest = 0
	if slow := min(took, r.pollTook); slow > busyInterval {
		r.pollRest = min(restFactor*slow, maxBackoff)
	}
	r.polled, r.pollTook, r.pollBackoff = true, took, 0
	return r.once && len(names) == 0, nil
}

// doubled returns the pause after one more failure. The previous one is zero after a success.
func doubled(previous time.Duration) time.Duration {
	return max(backoff.Doubled(previous, 1, maxBackoff), pollInterval)
}

// schedule makes the named logs ready, unless they are scheduled already or are backing off.
func (r *relay) schedule(names []string) {
	now := time.Now()
	for _, name := range names {
		l := r.logs[name]
		if l == nil {
			l = &logState{name: name, publisher: newPublisher(r.client, name), undeleted: map[identity]bool{}, limit: maxRows}
			r.logs[name] = l
		}
		l.listed = now
		if !l.scheduled && !now.Before(l.retryAt) {
			l.scheduled = true
			r.ready = append(r.ready, l)
		}
	}
}

func newPublisher(c *client.Client, log string) *client.Publisher {
	return c.Publisher(log,
		// The client's default may be a weaker ack, after which a deleted row could be lost.
		client.WithAck(client.AckDefault),
		client.WithDeliveryTimeout(deliveryTimeout))
}

func (r *relay) startRounds(ctx context.Context) {
	for r.running < maxRounds && len(r.ready) > 0 {
		l := r.ready[0]
		r.ready = r.ready[1:]
		r.running++
		now := time.Now()
		next := &round{
			table: r.table, slots: r.slots, log: l.name, publisher: l.publisher, logger: r.logger,
			held: l.held.at(now), undeleted: l.undeleted, limit: &l.limit, mayScanFar: !now.Before(l.scanFarAt),
		}
		retry := next.held.empty()
		go func() { r.finished <- finishedRound{l, retry, next.run(ctx)} }()
	}
}

// finish decides when a log gets its next round, and what that passes over.
func (r *relay) finish(f finishedRound) {
	l, now := f.log, time.Now()
	l.scheduled = false
	if f.settled > 0 {
		r.settledAt = now
	}
	if f.logErr != nil {
		l.backoff = doubled(l.backoff)
		l.retryAt = now.Add(l.backoff)
		r.state.finished(l.name, f.settled, f.logErr)
		r.logger.Warn("outbox rows wait; retrying", "log", l.name, "in", l.backoff, "error", f.logErr)
		return
	}
	l.backoff = 0
	if f.retry {
		l.held.replace(f.outcome, now)
	} else {
		l.held.add(f.outcome)
	}
	r.state.finished(l.name, f.settled, l.held.err)
	if f.retry && f.rowErr != nil {
		r.logger.Warn("outbox rows wait; retrying", "log", l.name, "in", l.held.backoff, "error", f.rowErr)
	}
	rest := restFactor * f.took
	if f.scannedFar {
		l.scanFarAt = now.Add(min(rest, maxBackoff))
	}
	switch {
	case f.settled == 0: // the search for rows that are not held must not keep the database busy
		l.retryAt = now.Add(min(rest, max(0, l.held.until.Sub(now))))
	case f.more:
		l.scheduled = true
		r.ready = append(r.ready, l) // at the end, so that a backlog does not starve other logs
	}
}

func (r *relay) closeIdle(ctx context.Context) {
	for name, l := range r.logs {
		if !l.scheduled && time.Since(l.listed) > idleLife {
			l.close(ctx)
			delete(r.logs, name)
		}
	}
}

// close waits for the rounds, and closes the publishers.
func (r *relay) close(ctx context.Context) {
	for range r.running {
		f := <-r.finished
		if err := cmp.Or(f.logErr, f.rowErr); err != nil {
			r.logger.Warn("outbox rows wait for the next relay", "log", f.log.name, "error", err)
		}
	}
	for _, l := range r.logs {
		l.close(ctx)
	}
}

func (l *logState) close(ctx context.Context) {
	// Even after ctx has ended, the publisher needs a moment to free its entries in the shards.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	_ = l.publisher.Close(ctx) // the rows of unacknowledged records are still in the table
}
