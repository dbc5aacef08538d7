// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"time"

	"margay.dev/client"
	"margay.dev/client/outbox"
	"margay.dev/cluster/load"
	"margay.dev/wire/control"
)

// rates compares the relay with pipelined pushes. The backlog fits the default limit of dedup ids, which
// would bound a longer run.
func (b *bench) rates(ctx context.Context) error {
	for _, way := range []struct {
		queue, label string
		move         func(ctx context.Context, queue string) (time.Duration, error)
	}{
		{"pushed", "direct", func(ctx context.Context, q string) (time.Duration, error) { return b.push(ctx, q, false) }},
		{"deduplicated", "direct with dedup ids", func(ctx context.Context, q string) (time.Duration, error) { return b.push(ctx, q, true) }},
		{"relayed", "outbox", func(ctx context.Context, q string) (time.Duration, error) { return b.drain(ctx, q, b.rows) }},
	} {
		if err := b.node.Queue(ctx, way.queue); err != nil {
			return err
		}
		took, err := way.move(ctx, way.queue)
		if err != nil {
			return err
		}
		b.report("rate, %s: %s jobs a second", way.label, load.Thousands(int64(float64(b.rows)/took.Seconds())))
	}
	return nil
}

func (b *bench) push(ctx context.Context, queue string, withIDs bool) (time.Duration, error) {
	q, rec := b.node.Client.Queue(queue), client.Record{Value: make([]byte, valueBytes)}
	began := time.Now()
	for i := range b.rows {
		if withIDs {
			rec.DedupID = fmt.Sprintf("%036d", i) // as long as a UUID
		}
		q.PushAsync(ctx, rec) // Flush and expectStored report a failure
	}
	if err := q.Flush(ctx); err != nil {
		return 0, err
	}
	return time.Since(began), b.expectStored(ctx, queue, b.rows)
}

// drain commits a backlog to an empty table, and returns the time in which a relay publishes it.
func (b *bench) drain(ctx context.Context, queue string, rows int) (time.Duration, error) {
	if _, err := b.db.ExecContext(ctx, "TRUNCATE margay_outbox; ANALYZE margay_outbox"); err != nil {
		return 0, err
	}
	const fill = `INSERT INTO margay_outbox (log, value) SELECT $1, $2 FROM generate_series(1, $3::int)`
	if _, err := b.db.ExecContext(ctx, fill, queue, make([]byte, valueBytes), rows); err != nil {
		return 0, err
	}
	began := time.Now()
	if err := outbox.Relay(ctx, b.db, b.node.Client, outbox.Config{Once: true}); err != nil {
		return 0, err
	}
	return time.Since(began), b.expectStored(ctx, queue, rows)
}

func (b *bench) expectStored(ctx context.Context, queue string, want int) error {
	shards, err := b.node.Client.Offsets(ctx, queue)
	if err != nil {
		return err
	}
	if shards[0].Latest != uint64(want) {
		return fmt.Errorf("%s has %d jobs, want %d", queue, shards[0].Latest, want)
	}
	return nil
}

// backlogs compares the times for two backlogs, of which the second is ten times as large.
func (b *bench) backlogs(ctx context.Context) error {
	var times []float64
	for _, rows := range []int{b.rows, 10 * b.rows} {
		queue := fmt.Sprint("backlog-", rows)
		err := b.node.Run(ctx, nil, io.Discard, "queue", "create", queue, "--max-dedup-ids", strconv.Itoa(control.MaxMaxDedupIDs))
		if err != nil {
			return err
		}
		took, err := b.drain(ctx, queue, rows)
		if err != nil {
			return err
		}
		times = append(times, took.Seconds())
		b.report("draining %s rows: %.2f s", load.Thousands(int64(rows)), took.Seconds())
	}
	b.report("ten times the rows take %.1f times as long", times[1]/times[0])
	return nil
}
