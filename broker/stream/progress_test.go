// SPDX-License-Identifier: Apache-2.0

package stream_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"margay.dev/broker/internal/hosttest"
	"margay.dev/broker/stream"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// The filter selects nothing, so the subscriber learns its position only from Progress frames.
func TestQuietSubscriptionReportsOnlyChanges(t *testing.T) {
	inBubble(t, func(t *testing.T, b *bench) {
		start := wire.Start{Kind: wire.StartLatest}
		req := &wire.Subscribe{Log: b.log.ID, Shards: []wire.Start{start}, Filters: []wire.Filter{{Kind: wire.FilterExact, Value: "none"}}}
		ctx, stop := context.WithCancel(t.Context())
		r := &reader{t: t, lane: &hosttest.Lane{}, stop: stop, end: make(chan *wire.End, 1)}
		sub, _, err := stream.Open(ctx, r.lane, req, []stream.Part{{Start: start, Shard: b.shard}}, time.Now(), stream.Durable{})
		if err != nil {
			t.Fatal(err)
		}
		defer sub.Close()
		go func() { r.end <- sub.Serve(ctx) }()
		time.Sleep(3*stream.ProgressEvery + time.Second)
		b.publish(2)
		time.Sleep(3 * stream.ProgressEvery)
		var got []uint64
		for _, x := range r.finish() {
			got = append(got, x.To)
		}
		if want := []uint64{0, 2}; !slices.Equal(got, want) {
			t.Errorf("got the positions %v, want %v", got, want)
		}
	})
}

// One shard fills the queue. The other then continues from the log, but not from before the records that its
// filter has passed while it was live.
func TestCatchUpStartsAtTheReportedPosition(t *testing.T) {
	inBubbleWith(t, func(l *control.Log) { l.Shards = 2 }, func(t *testing.T, busy *bench) {
		quiet := &bench{t: t, shard: busy.rig.Shard(busy.log.ID, 1), lane: hosttest.NewAnswers()}
		req := &wire.Subscribe{
			Log: busy.log.ID, Policy: wire.PolicyCatchUp, QueueRecords: 1, Filters: []wire.Filter{{Kind: wire.FilterExact, Value: "k0"}},
		}
		parts := []stream.Part{{Shard: busy.shard}, {Start: wire.Start{Shard: 1}, Shard: quiet.shard}}
		sub, _, err := stream.Open(t.Context(), &hosttest.Lane{}, req, parts, time.Now(), stream.Durable{})
		if err != nil {
			t.Fatal(err)
		}
		defer sub.Close()
		var stats stream.Stats
		sub.CountIn(&stats)
		for range 10 { // each of these would take a step to read again
			quiet.submit([]batch.Record{{Value: make([]byte, 200<<10)}})
		}
		sub.Idle(time.Now())
		busy.publish(1)
		quiet.publish(1)
		steps := 0
		for more := true; more; steps++ {
			more, _, _ = sub.Step(t.Context())
		}
		if records, catchUps := stats.Records.Load(), stats.CatchUps.Load(); records != 2 || catchUps != 1 || steps > 4 {
			t.Errorf("%d records after %d catch-ups and %d steps, want 2 after 1 and at most 4", records, catchUps, steps)
		}
	})
}
