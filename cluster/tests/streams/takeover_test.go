// SPDX-License-Identifier: Apache-2.0

package streams_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"margay.dev/client"
	"margay.dev/cluster/internal/scenario"
	"margay.dev/cluster/internal/trio"
	"margay.dev/cluster/margaytest"
	"margay.dev/wire"
	"margay.dev/wire/await"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
)

// One subscription holds a name. A newer one takes over all shards, the older one is notified, and
// its later commits change nothing.
func TestTakeover(t *testing.T) { scenario.Run(t, testTakeover) }

func testTakeover(t *testing.T) {
	n := margaytest.Start(t)
	create(t, n, control.StreamSpec{Name: "orders", Shards: new(3)})
	fill(t, n.Connect(), "orders", 0, 30)
	first := subscribe(t, n.Connect(), "orders", client.Durable("ears"), client.FromEarliest(), client.ManualCommit())
	take(t, first, 10)
	if err := first.Commit(within(t)); err != nil {
		t.Fatal(err)
	}
	take(t, first, 1) // a commit of the stored position would succeed without a request
	second := subscribe(t, n.Connect(), "orders", client.Durable("ears"))
	if !second.Resumed() {
		t.Error("Resumed = false for the second subscription")
	}
	var err error
	for _, e := range first.Records(within(t)) {
		if err = e; err != nil {
			break
		}
	}
	if !errors.Is(err, client.ErrTakenOver) {
		t.Fatalf("the first subscription ended with %v, want ErrTakenOver", err)
	}
	if err := first.Commit(within(t)); !errors.Is(err, client.ErrTakenOver) {
		t.Errorf("Commit after the takeover = %v, want ErrTakenOver", err)
	}
	first.Close()
	take(t, second, 20)
	if err := second.Commit(within(t)); err != nil {
		t.Errorf("Commit of the second subscription: %v", err)
	}
}

// An earlier holder's commit that was in flight on an open lane is refused.
func TestLateCommitIsRefused(t *testing.T) { scenario.Run(t, testLateCommitIsRefused) }

func testLateCommitIsRefused(t *testing.T) {
	n := margaytest.Start(t)
	create(t, n, control.StreamSpec{Name: "orders"})
	c := n.Connect()
	fill(t, c, "orders", 0, 20)
	info, err := c.Info(within(t), "orders")
	if err != nil {
		t.Fatal(err)
	}
	r := dial(t, n).authenticate(n)
	open := &wire.Subscribe{Log: info.ID, Shards: []wire.Start{{Kind: wire.StartLatest}}, Durable: "ears"}
	old, newer := r.lane(), r.lane()
	if h, _ := r.ask(old, open); h.Type != wire.TypeSubscribed || h.Flags&wire.FlagDurable == 0 {
		t.Fatalf("got %v with flags %x, want Subscribed with the durable flag", h.Type, h.Flags)
	}
	r.ask(newer, open)
	if h, body := r.ask(newer, &wire.Commit{Shards: []wire.Committing{{Offset: 20}}}); h.Type != wire.TypeCommitted {
		t.Fatalf("the newer holder's commit: %v %x", h.Type, body)
	}
	// The old holder's commit finds its subscription ended or is refused. It is never applied.
	_ = old.Write(wire.AppendFrame(nil, 78, &wire.Commit{Shards: []wire.Committing{{Offset: 5}}}))
	var told []wire.Type
	for {
		h, body, err := read(old)
		if err != nil {
			break
		}
		told = append(told, h.Type)
		var end wire.End
		if h.Type == wire.TypeEnd && (end.Parse(body) != nil || end.Code != code.TakenOver) {
			t.Errorf("the old holder's subscription ended with %+v, want TakenOver", end)
		}
	}
	if len(told) == 0 || told[len(told)-1] != wire.TypeEnd || slices.Contains(told, wire.TypeCommitted) {
		t.Errorf("the old holder got frames %v, want End last and no Committed", told)
	}
	for _, bad := range []*wire.Commit{{Shards: []wire.Committing{{Shard: 1, Offset: 3}}}, {Shards: []wire.Committing{{Offset: 21}}}} {
		if h, _ := r.ask(newer, bad); h.Type != wire.TypeError {
			t.Errorf("a commit of %+v got %v, want an error", bad.Shards, h.Type)
		}
	}
	if all := cursors(t, c, "orders"); all[0].Offset != 20 || !all[0].Held {
		t.Errorf("cursors %+v", all)
	}
	plain := r.lane()
	r.ask(plain, &wire.Subscribe{Log: info.ID, Shards: []wire.Start{{Kind: wire.StartLatest}}})
	if h, _ := r.ask(plain, &wire.Commit{Shards: []wire.Committing{{Offset: 3}}}); h.Type != wire.TypeError {
		t.Errorf("a commit without a durable name got %v, want an error", h.Type)
	}
}

// If several clients open a name concurrently, one of them ends up holding all of its shards.
func TestTakeoversAtTheSameTime(t *testing.T) { scenario.Run(t, testTakeoversAtTheSameTime) }

func testTakeoversAtTheSameTime(t *testing.T) {
	n := margaytest.Start(t)
	create(t, n, control.StreamSpec{Name: "orders", Shards: new(4)})
	c := n.Connect()
	const many = 12
	subs := make([]*client.Subscription, many)
	var all sync.WaitGroup
	for i := range subs {
		all.Go(func() {
			s, err := c.Subscribe(within(t), "orders", client.Durable("ears"))
			if errors.Is(err, client.ErrTakenOver) { // before it was ready
				return
			}
			if err != nil {
				t.Error(err)
			}
			subs[i] = s
		})
	}
	all.Wait()
	ctx, cancel := context.WithCancel(within(t))
	var over, alive atomic.Int32
	for _, s := range subs {
		if s == nil {
			over.Add(1)
			continue
		}
		defer s.Close()
		all.Go(func() {
			for _, err := range s.Records(ctx) {
				if errors.Is(err, client.ErrTakenOver) {
					over.Add(1)
				} else if err != nil {
					alive.Add(1)
				}
			}
		})
	}
	await.True(t, "all but one to be taken over", func() bool { return over.Load() == many-1 })
	if held := cursors(t, c, "orders"); len(held) != 4 || !held[0].Held || !held[3].Held {
		t.Errorf("cursors %+v", held)
	}
	cancel()
	all.Wait()
	if alive.Load() != 1 {
		t.Errorf("%d subscriptions are still active, want 1", alive.Load())
	}
}

// Two clients that list the shards in opposite orders do not evict each other. One opens after the
// other.
func TestTakeoversInOppositeOrders(t *testing.T) { scenario.Run(t, testTakeoversInOppositeOrders) }

func testTakeoversInOppositeOrders(t *testing.T) {
	trio.Skip(t, "sends raw frames for several shards to one broker")
	n := margaytest.Start(t)
	create(t, n, control.StreamSpec{Name: "orders", Shards: new(8)})
	id := idOf(t, n.Connect(), "orders")
	starts := make([]wire.Start, 8)
	for i := range starts {
		starts[i].Shard = uint32(i)
	}
	peers := []*raw{dial(t, n).authenticate(n), dial(t, n).authenticate(n)}
	for range 10 {
		over := make(chan int, 2)
		lanes := make([]*session.Lane, 2)
		told := make([]chan wire.Type, 2)
		for i, r := range peers {
			slices.Reverse(starts)
			lanes[i], told[i] = r.lane(), make(chan wire.Type, 16)
			ask := wire.AppendFrame(nil, 77, &wire.Subscribe{Log: id, Shards: slices.Clone(starts), Durable: "ears"})
			go func() {
				_ = lanes[i].Write(ask)
				for {
					h, _, err := read(lanes[i])
					if err != nil || h.Type == wire.TypeEnd || h.Type == wire.TypeError {
						over <- i
						return
					}
					if h.Corr == 78 {
						told[i] <- h.Type
					}
				}
			}()
		}
		loser := <-over
		_ = lanes[1-loser].Write(wire.AppendFrame(nil, 78, &wire.Commit{Shards: []wire.Committing{{Shard: 0}, {Shard: 7}}}))
		select {
		case got := <-told[1-loser]:
			if got != wire.TypeCommitted {
				t.Fatalf("the winner's commit got %v, want Committed", got)
			}
		case <-over:
			t.Fatal("both were taken over")
		case <-within(t).Done():
			t.Fatal("the winner's commit got no response")
		}
		lanes[1-loser].Reset(code.Cancelled)
		<-over
	}
}
