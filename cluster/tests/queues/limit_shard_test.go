// SPDX-License-Identifier: Apache-2.0

package queues_test

import (
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"syscall"
	"time"

	"margay.dev/broker/group"
	"margay.dev/broker/shard"
	"margay.dev/client"
	"margay.dev/node"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

const guardedMemory = 2 << 30

func shardLimits() []limitCase {
	groups := func(l group.Limits) func(*node.Config) { return func(c *node.Config) { c.ShardLimits.Groups = l } }
	guarded := func(c *node.Config) { c.MemoryLimit = guardedMemory }
	quiet := func(c *node.Config) { c.Logger = slog.New(slog.DiscardHandler) }
	return []limitCase{
		{"maxInbox", code.Overloaded, "is full", nil, reachInbox(16<<10, 1)},
		{"maxInboxBytes", code.Overloaded, "is full", nil, reachInbox(31, 1<<20)},
		{"ProducerWindow", code.OutOfOrder, "producer sequence 1 ", nil, func(w *world) (error, error) {
			r := w.raw()
			l := r.lane()
			for i := range uint64(shard.ProducerWindow + 1) {
				w.must(roundTrip(l, r.publish(1, i+1), nil))
			}
			return r.call(r.publish(1, 1)), r.call(r.publish(1, 2))
		}},
		{"defaultReserve", code.StorageFull, "full", nil, func(w *world) (error, error) {
			r := w.raw()
			publishWith := func(free int64) error {
				w.n.Disk().SetCapacity(w.n.Disk().Used() + free)
				w.must(errOf(w.n.API().Status(w.promptly()))) // measures the free space
				time.Sleep(soon)
				return r.call(r.publish(1, 0))
			}
			return publishWith(8<<20 - 1), publishWith(32 << 20)
		}},
		{"DefaultMemoryBytes", code.OutOfRange, "outside the log", nil, func(w *world) (error, error) {
			w.skipIfShort()
			w.must(w.tryCreate(control.StreamSpec{Storage: new(control.StorageMemory)}))
			w.publishMiB("s", 65)
			return w.readOne("s", client.FromOffset(0, 0)), w.readOne("s", client.FromEarliest())
		}},
		{"MaxKeyBytes", code.TooMany, "134217728 bytes", nil, reachKeyBytes},
		{"MaxGenerations", errEnforced, "", quiet, reachGenerations},
		{"CursorIdle", code.NotFound, "no cursor", func(c *node.Config) { c.ShardLimits.Cursors = 1 }, reachCursorLifetime},
		{"maxResponse", errEnforced, "", nil, reachResponseSize},
		{"DefaultLimits", code.SlowConsumer, "queue is full", nil, reachSubscriptionQueue(func(w *world) { w.publishMiB("q", 16) })},
		{"DefaultLimits", code.SlowConsumer, "queue is full", nil, reachSubscriptionQueue(func(w *world) {
			for range 80 { // too few bytes to fill the queue
				w.must(w.tryPush(make([]client.Record, batch.MaxRecords)...))
			}
		})},
		{"DefaultBufferBytes", code.BufferFull, "67108864", nil, reachClientBuffer},
		{"publishPercent", code.TooMany, "memory limit", guarded, reachMemory(55, func(w *world) error { return w.tryPush(client.Record{}) })},
		{"clientPercent", code.TooMany, "memory limit", guarded, reachMemory(70, func(w *world) error { return w.trySubscribe(client.FromLatest()) })},
		{"MaxSettled", batch.ErrSettlement, "10000", nil, func(*world) (error, error) {
			settle := func(n int) error {
				tokens := slices.Repeat([]batch.SettledToken{{HandOut: 1}}, n)
				return batch.NewBuilder(batch.Limits{}).SetSettlement(batch.Settlement{Group: 1, Generation: 1, Tokens: tokens})
			}
			return settle(batch.MaxSettled + 1), settle(batch.MaxSettled)
		}},
		{"MaxRanges", errEnforced, "", groups(group.Limits{Ranges: 4}), func(w *world) (error, error) {
			k := w.consume("a")
			var unsettled []*client.Message
			for range 5 { // the fifth pair is beyond the limit
				w.push("unsettled")
				w.push("acked")
				if m := k.take(soon); m != nil {
					unsettled = append(unsettled, m)
					w.ack(k.next())
				}
			}
			held := w.heldBy(client.HeldRanges)
			w.ack(unsettled...)
			return held, k.drains(2)
		}},
		{"MaxParked", errEnforced, "", groups(group.Limits{Parked: 4}), func(w *world) (error, error) {
			k := w.consume("a", client.MaxInFlight(1))
			w.pushN(10)
			for range 4 {
				w.nack(k.next(), 10*time.Second)
			}
			return w.heldBy(client.HeldParked), k.drains(10)
		}},
		{"LookAhead", errEnforced, "", groups(group.Limits{LookAhead: 8}), reachLookAhead(8)},
		{"defaultGroupBytes minLookAhead", errEnforced, "", func(c *node.Config) { c.GroupBytes = 1 }, reachLookAhead(256)},
		{"maxUnwritten", errEnforced, "", nil, func(w *world) (error, error) {
			w.skipIfShort()
			r := w.raw()
			w.must(r.call(r.consume(1000))) // and never read
			w.publishMiB("q", 60)
			held := int(w.info().InFlight)
			w.must(r.Close(0, ""))
			return enforcedIf(held >= 8 && held <= 20, held), w.consume("a").drains(60)
		}},
	}
}

func (w *world) heldBy(reason client.Held) error {
	s := w.info().Shards[0]
	return enforcedIf(s.Held == reason, s)
}

func (w *world) publishMiB(log string, n int) {
	p := w.c.Publisher(log)
	for range n {
		w.must(errOf(p.Publish(w.promptly(), client.Record{Value: make([]byte, 1<<20)})))
	}
}

// blockShard leaves the shard of q waiting in a flush until release is called.
func (w *world) blockShard() (release func()) {
	release = w.blockFlushes()
	w.q.PushAsync(w.t.Context(), client.Record{})
	time.Sleep(soon)
	return release
}

func reachInbox(fit, size int) func(*world) (error, error) {
	return func(w *world) (error, error) {
		w.skipIfShort()
		r := w.raw()
		l, publish, release := r.lane(), r.publish(size, 0), w.blockShard()
		w.must(sendCopies(l, fit, publish))
		w.must(roundTrip(l, lookupOf("q"), nil))
		refused := r.call(publish)
		release()
		for range fit {
			w.must(nextResponse(l, nil))
		}
		return refused, r.call(publish)
	}
}

func reachKeyBytes(w *world) (refused, resumed error) {
	w.skipIfShort()
	p := w.c.Publisher("q")
	for i := range shard.MaxKeyBytes/batch.MaxKey + 1 {
		p.PublishAsync(w.t.Context(), client.Record{Key: fmt.Appendf(nil, "%4096d", i), Value: []byte("v")})
	}
	w.must(p.Flush(w.t.Context()))
	_, refused = w.c.Cache("q").Count(w.promptly())
	w.must(errOf(w.c.Trim(w.promptly(), "q", client.TrimBeforeOffset(0, 30_000))))
	time.Sleep(time.Minute)
	return refused, errOf(w.c.Cache("q").Count(w.promptly()))
}

// reachGenerations opens a generation per record by failing flushes. A reader must still be able to
// resume from a generation that the shard has forgotten.
func reachGenerations(w *world) (reached, resumed error) {
	w.skipIfShort()
	w.push("first")
	s, err := w.c.Subscribe(w.promptly(), "q", client.FromEarliest(), client.UntilMark())
	w.must(err)
	for _, err := range s.Records(w.promptly()) {
		w.must(err)
	}
	generations := map[uint64]bool{}
	for range shard.MaxGenerations + 1 {
		w.n.Faults().Clear()
		w.n.Faults().Add(&faultfs.Rule{Ops: []faultfs.Op{faultfs.Sync}, Max: 1, Err: syscall.EIO})
		ack, err := w.q.Push(w.t.Context(), client.Record{})
		w.must(err)
		generations[ack.Generation] = true
	}
	return enforcedIf(len(generations) > shard.MaxGenerations, len(generations)), w.readOne("q", client.FromPosition(s.Position()))
}

func reachCursorLifetime(w *world) (refused, resumed error) {
	w.must(w.trySubscribe(client.Durable("d")))
	w.c.Close()
	w.n.Stop()
	time.Sleep(shard.CursorIdle + time.Hour)
	w.n.Boot()
	w.c = w.n.Connect()
	resumed = w.trySubscribe(client.Durable("new"))
	return w.c.DeleteCursor(w.promptly(), "q", "d"), resumed
}

func reachResponseSize(w *world) (shortened, resumed error) {
	w.skipIfShort()
	r, keys := w.raw(), numbers(1, 4)
	get := &wire.Get{Log: r.log.Log}
	for _, key := range keys {
		w.pushRecord(client.Record{Key: []byte(key), Value: make([]byte, 1<<20)}, client.IfAbsent())
		get.Keys = append(get.Keys, []byte(key))
	}
	var got wire.Got
	w.must(roundTrip(r.lane(), get, &got))
	all, err := w.c.Cache("q").GetMany(w.promptly(), keys...)
	if len(all) != len(keys) {
		err = errors.Join(err, fmt.Errorf("GetMany returned %d keys", len(all)))
	}
	return enforcedIf(len(got.Entries) == 3, len(got.Entries)), err
}

func reachSubscriptionQueue(publish func(*world)) func(*world) (error, error) {
	return func(w *world) (error, error) {
		w.skipIfShort()
		s, err := w.c.Subscribe(w.promptly(), "q", client.Overflow(client.PolicyDisconnect), client.ReceiveBuffer(1))
		w.must(err)
		publish(w)
		for _, last := range s.Records(w.promptly()) {
			err = last
		}
		return err, w.readOne("q", client.FromPosition(s.Position()))
	}
}

func reachClientBuffer(w *world) (refused, resumed error) {
	w.skipIfShort()
	p, record := w.c.Publisher("q", client.FailWhenFull()), client.Record{Value: make([]byte, 1<<20)}
	release := w.blockFlushes()
	first := p.PublishAsync(w.t.Context(), record)
	for range 62 {
		p.PublishAsync(w.t.Context(), record)
	}
	_, refused = p.Publish(w.promptly(), record)
	release()
	w.must(errOf(first.Wait(w.promptly())))
	return refused, errOf(p.Publish(w.t.Context(), record))
}

// reachMemory grows the heap, which the test shares with the node, to either side of a percentage.
func reachMemory(percent uint64, call func(*world) error) func(*world) (error, error) {
	return func(w *world) (error, error) {
		w.skipIfShort()
		w.must(call(w)) // opens the connection
		at := func(percent uint64) error {
			var stats runtime.MemStats
			runtime.GC()
			runtime.GC() // empties the pools
			runtime.ReadMemStats(&stats)
			defer runtime.KeepAlive(make([]byte, guardedMemory*percent/100-stats.HeapAlloc))
			runtime.GC()
			time.Sleep(3 * time.Second)
			return call(w)
		}
		return at(percent + 3), at(percent - 3)
	}
}

// reachLookAhead hides a deliverable message after more than limit that wait for their key.
func reachLookAhead(limit int) func(*world) (error, error) {
	return func(w *world) (error, error) {
		w.must(w.g.Update(w.promptly(), client.GroupConfig{OrderByKey: true}))
		for range limit + 4 {
			w.pushRecord(client.Record{Key: []byte("a")})
		}
		w.pushRecord(client.Record{Key: []byte("b")})
		k := w.consume("a")
		first := k.next()
		hidden := enforcedIf(k.take(soon) == nil, "the other key was delivered")
		w.ack(first)
		return hidden, k.drains(limit + 4)
	}
}
