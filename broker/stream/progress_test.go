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
)

// The filter selects nothing, so the subscriber learns its position only from Progress frames.
func TestQuietSubscriptionReportsOnlyChanges(t *testing.T) {
	for quiet, want := range map[bool][]uint64{false: {0, 0, 0, 2, 2, 2}, true: {0, 2}} {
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
			if quiet {
				sub.OmitRepeatedProgress()
			}
			go func() { r.end <- sub.Serve(ctx) }()
			time.Sleep(3*stream.ProgressEvery + time.Second)
			b.publish(2)
			time.Sleep(3 * stream.ProgressEvery)
			var got []uint64
			for _, x := range r.finish() {
				got = append(got, x.To)
			}
			if !slices.Equal(got, want) {
				t.Errorf("quiet %v: got the positions %v, want %v", quiet, got, want)
			}
		})
	}
}
