// SPDX-License-Identifier: Apache-2.0

package sweep

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"margay.dev/client"
	"margay.dev/internal/tap"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

const (
	pollInterval = 100 * time.Millisecond
	// quiet is how long the applications must show no activity before a trial ends.
	quiet = time.Second
	// horizon is how soon a delayed message must be due for a trial to wait for it. It is also how long a
	// reader has to commit, which is twice the interval of Kafka's clients.
	horizon = 10 * time.Second
	// restlessLimit ends the wait for applications that are never quiet, if they have no backlog.
	restlessLimit = 15 * time.Second
	// maxDelayed bounds the delayed messages of a group that a poll examines.
	maxDelayed = 1000
)

// pulse is the state of a trial's applications at one moment.
type pulse struct {
	holding  bool // the fault is in progress, or the time for recovery has not passed
	starting bool // a process is starting, or awaits a rebalance
	activity time.Time
	// readers holds the readers whose lag counts.
	readers []tap.Reader
}

func (in *injector) pulse() (p pulse) {
	in.mu.Lock()
	defer in.mu.Unlock()
	p.holding = in.holding || time.Now().Before(in.recovery)
	p.starting = in.busy > 0 || slices.ContainsFunc(in.observers, (*observer).starting)
	p.activity = in.activity
	readers := maps.Clone(in.seen.readers)
	if in.known != nil {
		maps.Copy(readers, in.known.readers)
	}
	for r, commits := range readers {
		// An application that has finished leaves its backlog for the check to judge.
		finished := slices.ContainsFunc(in.observers, func(o *observer) bool { return o.readers[r] && o.finished })
		running := slices.ContainsFunc(in.observers, func(o *observer) bool { return o.readers[r] && !o.finished })
		if commits && (running || !finished) {
			p.readers = append(p.readers, r)
		}
	}
	return p
}

// awaitStart waits until the applications can see what the test does.
func (t *trial) awaitStart(ctx context.Context) error {
	limit := firstConnectLimit + quiet // an application that keeps failing never completes its start
	if t.known != nil {
		limit = connectLimit + quiet
	}
	for end := time.Now().Add(limit); time.Now().Before(end); {
		p := t.injector.pulse()
		if p.holding { // the fault has hit the start
			end = time.Now().Add(limit)
		} else if !p.starting {
			break
		}
		if !wait.Sleep(ctx, pollInterval/10) {
			break
		}
	}
	return ctx.Err()
}

// backlog is the work that the readers have left.
type backlog struct {
	messages int64      // messages that are ready or in flight
	group    tap.Reader // a group that has some of them
	dueSoon  int        // delayed messages that are due within the horizon
	parked   int        // failed messages that are due later
	offsets  int64      // offsets after the commits of subscriptions and Kafka groups
	behind   []tap.Reader
}

// awaitRest waits until the applications have done all their work. It returns a [failure] if they are stuck.
func (t *trial) awaitRest(ctx context.Context) error {
	if len(t.apps) == 0 {
		return nil
	}
	api, err := control.NewClient(t.context.Client())
	if err != nil {
		return err
	}
	defer api.Close()
	c, err := client.Connect(ctx, "", client.WithContext(t.context))
	if err != nil {
		return err
	}
	defer c.Close()
	least, progress := int64(math.MaxInt64), time.Now()
	for ; ; wait.Sleep(ctx, pollInterval) {
		// Activity during the measurement must count, so the pulse is taken again after it.
		b, err := measure(ctx, api, c, t.injector.pulse().readers)
		if err != nil {
			return fmt.Errorf("measure the lag: %w", err)
		}
		p := t.injector.pulse()
		if left := b.messages + b.offsets; left < least || p.holding {
			least, progress = left, time.Now()
		}
		idle, stalled := time.Since(p.activity), time.Since(progress)
		switch {
		case p.holding:
		case b.messages > 0 && stalled > patience:
			reason := fmt.Sprintf("the group %s of %s still had %d messages after %v", b.group.Name, b.group.Log, b.messages, patience)
			return &failure{reason: reason, timedOut: true}
		case b.messages > 0:
		case p.starting && stalled < connectLimit:
		case (idle < quiet || b.dueSoon > 0) && stalled < restlessLimit:
		case len(b.behind) > 0 && idle < horizon && stalled < patience:
			// A reader may never commit its last records, so only the check can judge this lag.
		default:
			t.injector.noteRest(b)
			return nil
		}
	}
}

// noteRest records what remained at the end of a trial.
func (in *injector) noteRest(b backlog) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.seen.parked = b.parked
	for _, r := range b.behind {
		in.seen.readers[r] = false
	}
}

// measure returns the backlog of some readers.
func measure(ctx context.Context, api *control.Client, c *client.Client, readers []tap.Reader) (b backlog, err error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var rows []control.ConsumerLag
	for cursor, more := "", true; more; more = cursor != "" {
		page, err := api.Consumers(ctx, control.UsageQuery{}, cursor)
		if err != nil {
			return b, err
		}
		rows, cursor = append(rows, page.Items...), page.Next
	}
	for _, r := range readers {
		var listed bool
		var offsets int64
		for _, row := range rows {
			inLog := r.Log == "" || r.Log == tap.ShortName(row.Log) || r.Log == row.KafkaName
			if row.Kind != r.Kind || row.Name != r.Name || !inLog || row.Paused {
				continue
			}
			listed = true
			if r.Kind != control.ConsumerGroup {
				offsets += row.Lag + row.Uncommitted
			} else if err := b.addGroup(ctx, c, r, row); err != nil {
				return b, err
			}
		}
		b.offsets += offsets
		// A Kafka group is listed only once it has committed.
		if offsets > 0 || !listed && r.Kind == control.ConsumerKafka {
			b.behind = append(b.behind, r)
		}
	}
	return b, nil
}

func (b *backlog) addGroup(ctx context.Context, c *client.Client, r tap.Reader, row control.ConsumerLag) error {
	if due := row.Lag - row.Delayed; due > 0 {
		b.messages += due
		b.group = cmp.Or(b.group, r)
	}
	if row.Delayed == 0 {
		return nil
	}
	var found int64
	for m, err := range c.Queue(row.Log).Find(ctx, client.OfGroup(row.Name), client.InState(client.Delayed)) {
		switch {
		case err != nil:
			return err
		case time.Until(m.Due) < horizon:
			b.dueSoon++
		case m.Attempts > 0:
			b.parked++
		}
		if found++; found == maxDelayed {
			return nil
		}
	}
	if found < row.Delayed { // the others have just become due
		b.dueSoon++
	}
	return nil
}
