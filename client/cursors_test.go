// SPDX-License-Identifier: Apache-2.0

package client_test

import (
	"sync/atomic"
	"testing"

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
