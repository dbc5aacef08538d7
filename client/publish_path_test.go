// SPDX-License-Identifier: Apache-2.0

package client_test

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"margay.dev/client"
	"margay.dev/client/internal/fakebroker"
	"margay.dev/router/hash"
	"margay.dev/wire/await"
	"margay.dev/wire/code"
)

// sharded is a publisher that has stored one record in each shard, so that their batches count in its waves.
type sharded struct {
	*client.Publisher
	broker *fakebroker.Broker
	log    *fakebroker.Log
	keys   [][]byte // by shard
}

func newSharded(t *testing.T, shards int, opts ...client.Option) *sharded {
	t.Helper()
	b := fakebroker.New(t)
	return shardedOf(t, b, connect(t, b, opts...), shards)
}

func shardedOf(t *testing.T, b *fakebroker.Broker, c *client.Client, shards int) *sharded {
	t.Helper()
	s := &sharded{broker: b, log: b.AddLog(stream, shards), keys: make([][]byte, shards)}
	s.Publisher = c.Publisher("orders")
	for i, left := 0, shards; left > 0; i++ {
		key := fmt.Append(nil, i)
		if shard := hash.Shard(key, shards); s.keys[shard] == nil {
			s.keys[shard], left = key, left-1
			s.store(t, int(shard), "first")
		}
	}
	return s
}

func (s *sharded) send(t *testing.T, shard int, value string) client.Future {
	t.Helper()
	return s.PublishAsync(t.Context(), client.Record{Key: s.keys[shard], Value: []byte(value)})
}

func (s *sharded) store(t *testing.T, shard int, value string) {
	t.Helper()
	if _, err := s.send(t, shard, value).Wait(within(t)); err != nil {
		t.Fatal(err)
	}
}

func TestShardsOfOneBrokerShareALane(t *testing.T) {
	if n := newSharded(t, 50).broker.Lanes(); n > 8 {
		t.Errorf("publishing to 50 shards opened %d lanes", n)
	}
}

func TestIdlePublisherSendsEachRecordAtOnce(t *testing.T) {
	s := newSharded(t, 20)
	hold := make(chan struct{})
	defer close(hold)
	s.broker.Script(func(x *fakebroker.Script) {
		x.Publish = func(fakebroker.Publish) fakebroker.Verdict { return fakebroker.Verdict{Hold: hold} }
	})
	for shard := range 4 {
		s.send(t, shard, "alone")
		await.True(t, "a lone record to be sent", func() bool {
			return len(s.broker.Values(s.log, shard)) == 2
		})
	}
}

func TestStalledShardsDoNotHoldUpTheOthers(t *testing.T) {
	const shards, stalled = 40, 39 // their batches hold any wave
	s := newSharded(t, shards)
	hold := make(chan struct{})
	s.broker.Script(func(x *fakebroker.Script) {
		x.Publish = func(p fakebroker.Publish) fakebroker.Verdict {
			if p.Shard < stalled {
				return fakebroker.Verdict{Hold: hold}
			}
			return fakebroker.Verdict{}
		}
	})
	for i := range 10 {
		for shard := range stalled {
			s.send(t, shard, value(i))
		}
		s.store(t, stalled, value(i))
	}
	close(hold)
	if err := s.Flush(within(t)); err != nil {
		t.Fatal(err)
	}
	for shard := range shards {
		if got := s.broker.Values(s.log, shard); len(got) != 11 || !slices.IsSorted(got) {
			t.Errorf("shard %d holds %v", shard, got)
		}
	}
}

func TestLargeBatchesStayOnTheSharedLane(t *testing.T) {
	for name, codec := range map[string]client.Compression{"plain": client.NoCompression, "compressed": client.Zstd} {
		t.Run(name, func(t *testing.T) {
			const shards = 4
			s := newSharded(t, shards, client.WithoutIdempotence(), client.WithCompression(codec))
			want := []string{"first"}
			for round := range 2 {
				before := s.broker.Lanes()
				for i := range 10 {
					want = append(want, value(len(want))+strings.Repeat("x", i%2*600<<10))
					for shard := range shards {
						s.send(t, shard, want[len(want)-1])
					}
				}
				if err := s.Flush(within(t)); err != nil {
					t.Fatal(err)
				}
				if n := s.broker.Lanes() - before; round > 0 && n > 1 { // one may open late, on the bulk connection
					t.Errorf("a burst of large records has opened %d lanes", n)
				}
			}
			for shard := range shards {
				if !slices.Equal(s.broker.Values(s.log, shard), want) {
					t.Errorf("shard %d: records were lost, repeated or reordered", shard)
				}
			}
		})
	}
}

func TestOverloadedShardLeavesAndRejoinsTheSharedLane(t *testing.T) {
	s := newSharded(t, 2)
	var refused atomic.Bool
	s.broker.Script(func(x *fakebroker.Script) {
		x.Publish = func(fakebroker.Publish) fakebroker.Verdict {
			if refused.Swap(true) {
				return fakebroker.Verdict{}
			}
			return fakebroker.Verdict{Err: code.New(code.Overloaded, "the queue is full")}
		}
	})
	want := []string{"first"}
	for round := range 2 { // a shard that had not returned would open no lane in the second
		before := s.broker.Lanes()
		refused.Store(false)
		for range 100 {
			want = append(want, value(len(want)))
			s.store(t, 0, want[len(want)-1])
		}
		if s.broker.Lanes() == before { // the count includes lanes that do not publish, so it may rise further
			t.Errorf("refusal %d has opened no lane", round+1)
		}
	}
	if !slices.Equal(s.broker.Values(s.log, 0), want) {
		t.Error("records were lost, repeated or reordered")
	}
}

func TestSharedLaneResendsAllShardsAfterALostConnection(t *testing.T) {
	const shards, each = 8, 50
	s := newSharded(t, shards)
	var publishes atomic.Int64
	s.broker.Script(func(x *fakebroker.Script) {
		x.Publish = func(fakebroker.Publish) fakebroker.Verdict {
			return fakebroker.Verdict{Kill: publishes.Add(1) == shards/2}
		}
	})
	for i := range shards * each {
		s.send(t, i%shards, value(i))
	}
	if err := s.Flush(within(t)); err != nil {
		t.Fatal(err)
	}
	for shard := range shards {
		if got := s.broker.Values(s.log, shard); len(got) != each+1 || !slices.IsSorted(got) {
			t.Errorf("shard %d holds %v", shard, got)
		}
	}
}
