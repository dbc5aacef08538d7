// SPDX-License-Identifier: Apache-2.0

package queue_test

import (
	"slices"
	"testing"
	"time"

	"margay.dev/broker/host"
	"margay.dev/broker/internal/delivery/queue"
	"margay.dev/broker/shard"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// counting is a shard that counts the visits to its loop, and notes the batches that are read.
type counting struct {
	*host.Shard
	visits  int
	batches map[uint64]bool
}

func (s *counting) Post(e shard.Event, to host.Waiter) *code.Error {
	s.visits++
	return s.Shard.Post(e, to)
}

func (s *counting) SharedBatch(sequence uint64) (*host.Shared, error) {
	s.batches[sequence] = true
	return s.Shard.SharedBatch(sequence)
}

func (s *counting) KeptBatch(sequence uint64) *host.Shared {
	s.batches[sequence] = true
	return s.Shard.KeptBatch(sequence)
}

// Shard 0 has a million ready messages and shard 1 a million delayed ones, in a thousand batches each. The
// messages of the other kind come last.
func TestPageOfAStateReadsLittleBesideAMillionMessages(t *testing.T) {
	const perBatch, million = 1000, 1_000_000
	ready, delayed := batch.Record{}, batch.Record{Delay: time.Hour}
	onHost(t, func(t *testing.T, r *onDisk) {
		push := func(n uint32, record batch.Record, count int) {
			for ; count > 0; count -= perBatch {
				if err := r.push(n, nil, slices.Repeat([]batch.Record{record}, min(count, perBatch))...); err != nil {
					t.Fatal(err)
				}
			}
		}
		push(1, delayed, million)
		push(0, ready, million)
		push(0, delayed, 3)
		x := r.consume(4)
		held := len(x.poll())
		x.lane.Flow(&wire.Flow{}) // so that no delivery replaces the dead letter
		x.settle(wire.SettleReject, x.poll()[0])
		push(1, ready, 3)

		for name, c := range map[string]struct {
			shard uint32
			ask   wire.Browse
			count int
			first uint64
		}{
			"delayed after ready": {0, wire.Browse{States: wire.MessageDelayed}, 3, million},
			"ready after delayed": {1, wire.Browse{States: wire.MessageReady}, 3, million},
			"ready, far in":       {0, wire.Browse{States: wire.MessageReady, HasAfter: true, After: 900_000}, 25, 900_001},
			"delayed, far in":     {1, wire.Browse{States: wire.MessageDelayed, HasAfter: true, After: 900_000}, 25, 900_001},
			"in flight":           {0, wire.Browse{States: wire.MessageInFlight, LongestFirst: true}, held - 1, 1},
			"dead":                {0, wire.Browse{States: wire.MessageDead}, 1, 0},
		} {
			s := &counting{Shard: r.shard(c.shard), batches: map[uint64]bool{}}
			c.ask.Group, c.ask.Limit = "workers", 25
			page, err := queue.Browse(t.Context(), s, &c.ask)
			if err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			if len(page.Messages) != c.count || page.Messages[0].Offset != c.first {
				t.Errorf("%s: got %+v, want %d messages from offset %d", name, page.Messages, c.count, c.first)
			}
			if s.visits > 1 || len(s.batches) > 2 {
				t.Errorf("%s: the page took %d visits to the shard's loop, and %d batches", name, s.visits, len(s.batches))
			}
		}
	})
}
