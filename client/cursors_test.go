// SPDX-License-Identifier: Apache-2.0

package client_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/client/internal/fakebroker"
	"margay.dev/wire"
	"margay.dev/wire/code"
)

// A failover truncates the log between the cursor and the position while the commit is in flight.
func TestCommitCursorStopsAtATruncationDuringTheCommit(t *testing.T) {
	const cursor, cut, end = 1, 3, 5
	b := fakebroker.New(t)
	l := b.AddLog(stream, 1)
	feed(t, b, l, 0, end, 1)
	c := connect(t, b)
	reader := subscribe(t, c, client.FromEarliest())
	take(t, reader, end)
	position := reader.Position()
	reader.Close()

	shard := l.Shards[0]
	b.Change(func() { shard.Cursor, shard.Batches = cursor, nil }) // no delivery precedes the failover
	var failedOver atomic.Bool
	var committed atomic.Uint64
	b.Script(func(s *fakebroker.Script) {
		s.Commit = func(f *wire.Commit) error {
			if failedOver.Swap(true) {
				committed.Store(f.Shards[0].Offset)
				return nil
			}
			b.Change(func() { shard.Cut(cut) })
			b.KillConnections()
			return code.New(code.Unavailable, "the leader has failed")
		}
	})
	if err := c.CommitCursor(within(t), "orders", "reports", position); err != nil {
		t.Fatal(err)
	}
	if got := committed.Load(); got != cut {
		t.Errorf("committed offset %d, want %d", got, cut)
	}
}

// Concurrent commits take the name from each other. If each needs longer than the pause between ordinary
// retries, none ends until the others wait for longer than that.
func TestCommitCursorOutwaitsSlowRivals(t *testing.T) {
	const rival = 1200 * time.Millisecond
	b := fakebroker.New(t)
	feed(t, b, b.AddLog(stream, 1), 0, 1, 1)
	c := connect(t, b)
	reader := subscribe(t, c, client.FromEarliest())
	take(t, reader, 1)
	position := reader.Position()
	reader.Close()

	var last atomic.Pointer[time.Time]
	b.Script(func(s *fakebroker.Script) {
		s.Commit = func(*wire.Commit) error {
			if before := last.Swap(new(time.Now())); before != nil && time.Since(*before) > rival {
				return nil
			}
			return code.New(code.TakenOver, "the rival has begun again")
		}
	})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := c.CommitCursor(ctx, "orders", "reports", position); err != nil {
		t.Fatal(err)
	}
}
