// SPDX-License-Identifier: Apache-2.0

package stream_test

import (
	"context"
	"runtime"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/broker/internal/hosttest"
	"margay.dev/broker/stream"
	"margay.dev/wire"
	"margay.dev/wire/control"
)

// largeSegments lets one read return a whole chunk, which is written before the step ends.
func largeSegments(l *control.Log) { l.SegmentBytes = 1 << 20 }

// publishHistory stores more than a subscription may read without a permit of the history pool.
func (b *bench) publishHistory() {
	b.t.Helper()
	for range 60 {
		b.publishBatch(1000)
	}
}

// received returns the number of records that a lane has got from a shard.
func received(t *testing.T, lane *hosttest.Lane, shard uint32) (n uint64) {
	t.Helper()
	synctest.Wait()
	for _, x := range lane.Told(t) {
		if x.Shard == shard {
			n += uint64(len(x.Values))
		}
	}
	return n
}

func TestOnlyHistoryWaitsForThePool(t *testing.T) {
	inBubble(t, func(t *testing.T, b *bench) {
		b.publishHistory()
		free := b.rig.FillHistory()
		replay := b.subscribe(&wire.Subscribe{}, wire.Start{Kind: wire.StartEarliest}, false)
		tail := b.subscribe(&wire.Subscribe{}, wire.Start{Kind: wire.StartOffset, At: b.next - 1000}, false)
		b.publish(5)
		if got := received(t, tail.lane, 0); got != 1005 {
			t.Errorf("a subscriber near the tail got %d of 1005 records from a full pool", got)
		}
		tail.finish()
		if got := received(t, replay.lane, 0); got == b.next {
			t.Error("the replay has ended without a permit")
		}
		free()
		if got, gaps := offsets(t, replay.finish()); !slices.Equal(got, upTo(0, b.next)) || len(gaps) > 0 {
			t.Errorf("the replay got %d of %d records, and gaps %v", len(got), b.next, gaps)
		}
	})
}

func TestLiveShardDeliversWhileAnotherWaitsForThePool(t *testing.T) {
	inBubbleWith(t, func(l *control.Log) { l.Shards = 2 }, func(t *testing.T, b *bench) {
		b.publishHistory()
		free := b.rig.FillHistory()
		live := &bench{t: t, shard: b.rig.Shard(b.log.ID, 1), lane: hosttest.NewAnswers()}
		parts := []stream.Part{
			{Start: wire.Start{Shard: 0, Kind: wire.StartEarliest}, Shard: b.shard},
			{Start: wire.Start{Shard: 1, Kind: wire.StartLatest}, Shard: live.shard},
		}
		lane := &hosttest.Lane{}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		sub, _, err := stream.Open(ctx, lane, &wire.Subscribe{Log: b.log.ID}, parts, time.Now(), stream.Durable{})
		if err != nil {
			t.Fatal(err)
		}
		go sub.Serve(ctx)
		synctest.Wait()
		live.publish(5)
		if old, fresh := received(t, lane, 0), received(t, lane, 1); old == b.next || fresh != 5 {
			t.Errorf("with a full pool: %d of %d old records, and %d of 5 live ones", old, b.next, fresh)
		}
		free()
		if got := received(t, lane, 0); got != b.next {
			t.Errorf("the replay got %d of %d records", got, b.next)
		}
	})
}

// No time passes in this test, so the pool takes no permit away from a job.
func TestSubscribersThatStopReadingHoldNoSlot(t *testing.T) {
	inBubbleWith(t, largeSegments, func(t *testing.T, b *bench) {
		b.publishHistory()
		pool := b.rig.Host.History()
		for range runtime.GOMAXPROCS(0) {
			slow := b.subscribe(&wire.Subscribe{}, wire.Start{Kind: wire.StartEarliest}, true)
			defer slow.finish()
			defer close(slow.lane.Gate)
			for before := pool.Granted(); pool.Granted() == before; synctest.Wait() { // until it needs permits
				slow.lane.Gate <- struct{}{}
			}
		}
		replay := b.subscribe(&wire.Subscribe{}, wire.Start{Kind: wire.StartEarliest}, false)
		if got, _ := offsets(t, replay.finish()); len(got) != int(b.next) {
			t.Errorf("the replay got %d of %d records", len(got), b.next)
		}
	})
}

// A filter examines only part of a chunk in one step, and the rest is read again.
func TestFilteredReplayOfSmallRecordsMissesNone(t *testing.T) {
	inBubbleWith(t, largeSegments, func(t *testing.T, b *bench) {
		b.publishHistory()
		req := &wire.Subscribe{Filters: []wire.Filter{{Kind: wire.FilterExact, Value: "k1"}}}
		var got, want []string
		for _, x := range b.subscribe(req, wire.Start{Kind: wire.StartEarliest}, false).finish() {
			got = append(got, x.Values...)
		}
		for offset := uint64(1); offset < b.next; offset += 2 {
			want = append(want, strconv.FormatUint(offset, 10))
		}
		if !slices.Equal(got, want) {
			t.Errorf("got %d records, want the %d with odd offsets", len(got), len(want))
		}
	})
}
