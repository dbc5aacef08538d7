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
	maxBackoff   = 30 * time.Second
	// maxRounds is the number of logs that are relayed concurrently. Each takes a database connection.
	maxRounds = 8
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
// is acknowledged. It polls every 100 ms, and uses up to nine of db's connections. Any number of
// relays may share a table, also through PgBouncer's transaction mode.
//
// If a row can never be published, Relay stores the reason in its column error and continues. After any
// other failure the rows wait, and Relay retries with a backoff of up to 30 s for each log.
//
// If ctx ends, Relay settles the publishes in flight and returns nil. Close db and c only after that.
// With [Config.Once], it returns an error if ctx ends first, or if its first poll fails.
func Relay(ctx context.Context, db *sql.DB, c *client.Client, cfg Config) error {
	r := &relay{
		table: table{db, cfg.SearchPath}, client: c, logger: cmp.Or(cfg.Logger, slog.Default()), once: cfg.Once,
		state: cmp.Or(cfg.State, new(State)), logs: map[string]*logState{}, finished: make(chan finishedRound, maxRounds),
	}
	defer r.close(ctx)
	defer r.state.stopped()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for ctx.Err() == nil {
		r.startRounds(ctx)
		select {
		case <-ctx.Done():
		case f := <-r.finished:
			r.finish(f)
		case <-timer.C:
			pause, done, err := r.poll(ctx)
			if done {
				return err
			}
			timer.Reset(pause)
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
	once   bool

	logs     map[string]*logState
	ready    []*logState // logs that await a round, oldest first
	running  int         // rounds that have not been received from finished
	finished chan finishedRound

	polled      bool          // a poll has succeeded
	pollTook    time.Duration // duration of the latest poll's query
	pollBackoff time.Duration // zero unless the latest poll failed
}

// logState is a log that has recently had rows.
type logState struct {
	name      string
	publisher *client.Publisher
	scheduled bool      // the log is ready or in a round
	listed    time.Time // when a poll last found rows
	backoff   time.Duration
	retryAt   time.Time // the end of the backoff
}

type finishedRound struct {
	log *logState
	outcome
}

// poll schedules the logs that have rows. It returns the time until the next poll, or done and the
// relay's result.
func (r *relay) poll(ctx context.Context) (pause time.Duration, done bool, _ error) {
	names, took, err := r.table.waitingLogs(ctx)
	r.state.polled(names, err)
	switch {
	case err == nil:
	case ctx.Err() != nil:
		return 0, false, nil //nolint:nilerr // the relay was told to stop
	case r.once && !r.polled: // probably a wrong address or a missing table, which no retry corrects
		return 0, true, fmt.Errorf("read the table margay_outbox: %w", err)
	default:
		r.pollBackoff = doubled(r.pollBackoff)
		r.logger.Warn("cannot read the table margay_outbox; retrying", "in", r.pollBackoff, "error", err)
		return r.pollBackoff, false, nil
	}
	r.schedule(names)
	r.closeIdle(ctx)
	// While a long transaction holds back vacuum, each poll walks the deleted rows. Polls then take at most
	// a tenth of the time. One slow poll does not count, because it may only have waited for a lock.
	pause = min(max(pollInterval, 9*min(took, r.pollTook)), maxBackoff)
	r.polled, r.pollTook, r.pollBackoff = true, took, 0
	return pause, r.once && len(names) == 0, nil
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
			l = &logState{name: name, publisher: newPublisher(r.client, name)}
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
		client.WithDeliveryTimeout(deliveryTimeout),
		// The dedup ids make a repetition safe. With sequences too, a shard would refuse the records that
		// follow a duplicate. Each repeated row would take a round trip, and the last ones could miss the
		// dedup window.
		client.WithoutIdempotence())
}

func (r *relay) startRounds(ctx context.Context) {
	for r.running < maxRounds && len(r.ready) > 0 {
		l := r.ready[0]
		r.ready = r.ready[1:]
		r.running++
		next := &round{table: r.table, log: l.name, publisher: l.publisher, logger: r.logger}
		go func() { r.finished <- finishedRound{l, next.run(ctx)} }()
	}
}

// finish decides when a log gets its next round.
func (r *relay) finish(f finishedRound) {
	r.running--
	l := f.log
	r.state.finished(l.name, f.outcome)
	if f.err == nil || f.settled > 0 { // if only some keys or shards fail, the others must not slow down
		l.backoff = 0
	}
	switch {
	case f.err != nil:
		l.scheduled = false
		l.backoff = doubled(l.backoff)
		l.retryAt = time.Now().Add(l.backoff)
		r.logger.Warn("outbox rows wait; retrying", "log", l.name, "in", l.backoff, "error", f.err)
	case f.more:
		r.ready = append(r.ready, l) // at the end, so that a backlog does not starve other logs
	default:
		l.scheduled = false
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
		if f := <-r.finished; f.err != nil {
			r.logger.Warn("outbox rows wait for the next relay", "log", f.log.name, "error", f.err)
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
