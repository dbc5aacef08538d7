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
)

// sharded is a publisher that has stored one record in each shard, so that its window applies.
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
	const shards, stalled = 40, 39 // their batches exceed any window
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

func TestOrderHoldsWhenAShardLeavesAndRejoinsTheSharedLane(t *testing.T) {
	b := fakebroker.New(t)
	c := connect(t, b, client.WithoutIdempotence())
	s := shardedOf(t, b, c, 2)
	want := []string{"first"}
	for round := range 3 {
		before := b.Lanes()
		for i := range 20 { // enough to fill the shared lane's queue
			want = append(want, value(len(want))+strings.Repeat("x", i%2*600<<10))
			s.send(t, 0, want[len(want)-1])
		}
		for range 100 {
			want = append(want, value(len(want)))
			s.store(t, 0, want[len(want)-1])
		}
		// The first burst also opens the bulk connection. In each, the shard opens its own lane and returns.
		if n := b.Lanes() - before; round > 0 && (n < 1 || n > 2) {
			t.Errorf("burst %d of large records has opened %d lanes", round+1, n)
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
