// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/controlplane"
	"margay.dev/node"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// These tests erase all shards of a log at once, with little disk space or memory.

const (
	crampedShards     = 8
	crampedShardBytes = 512 << 10
	crampedLag        = time.Minute
	waitingErasures   = "margay_erasures_waiting"
)

// cramped is a cluster with the log "s", which is to be erased, and the stream "other".
type cramped struct {
	*erasing
	live    map[string][]byte // the values that no erasure may lose, by key
	reserve atomic.Int64      // the most bytes of a disk's reserve that were in use
}

func startCramped(t *testing.T, b *Bubble, size int, keyMemory int64, preset string, spec control.LogSpec) *cramped {
	x := &cramped{erasing: &erasing{brokers: &brokers{t: t}}, live: map[string][]byte{}}
	x.Node, x.nodes = b.startCluster(size, func(*controlplane.InstanceConfig) {}, func(c *node.Config) {
		c.Reserve, c.KeyBytes = zonedReserve, keyMemory
	})
	x.api = x.API()
	x.Create(control.StreamSpec{Name: "other"})
	x.create(preset, spec)
	x.c = x.Connect()
	must(x.c.Publisher("other").Publish(t.Context(), client.Record{Value: []byte("first")}))(t)
	return x
}

// fillCache gives each shard about crampedShardBytes of live values, and then some garbage. With compression, only
// half of each value shrinks.
func (x *cramped) fillCache(rng *rand.Rand, compression client.Compression) {
	const noise = 2 << 10
	cache := x.Connect(client.WithCompression(compression)).Cache("s")
	for i := range crampedShards * crampedShardBytes / noise {
		value := make([]byte, noise, 2*noise)
		for i := range value {
			value[i] = byte(rng.Uint32())
		}
		if compression == client.Zstd {
			value = value[:2*noise]
		}
		key := fmt.Sprint("k", i)
		x.live[key] = value
		cache.PutAsync(x.t.Context(), key, value)
	}
	for i := range 16 * crampedShards {
		cache.PutAsync(x.t.Context(), fmt.Sprint(secret, "/", i), []byte("v"))
	}
	must(0, cache.Flush(x.t.Context()))(x.t)
	x.deleteSecrets()
}

// fillQueue pushes jobs for the group g, and cancels the last one of each shard.
func (x *cramped) fillQueue(jobs int, compression client.Compression, value func(i int) []byte) {
	queue, ctx := x.Connect(client.WithCompression(compression)).Queue("s"), x.t.Context()
	must(0, queue.Group("g").Ensure(ctx, client.GroupConfig{}))(x.t)
	var records []client.Record
	for i := range jobs {
		key := fmt.Sprint("k", i)
		x.live[key] = value(i)
		records = append(records, client.Record{Key: []byte(key), Value: x.live[key]})
		if len(records) == 500 || i == jobs-1 {
			must(queue.PushBatch(ctx, records...))(x.t)
			records = nil
		}
	}
	for i := range 4 * crampedShards {
		ack := x.push(fmt.Sprint(secret, "/", i), "v")
		must(queue.Cancel(ctx, client.MessageID{Shard: ack.Shard, Offset: ack.Offset}))(x.t)
	}
}

// leave sets the free space of each disk above its reserve.
func (x *cramped) leave(spare int64) {
	time.Sleep(5 * time.Second) // for the journals' write-backs
	for _, n := range x.nodes {
		n.disk.SetCapacity(n.disk.Used() + zonedReserve + spare)
		x.watch(n)
	}
}

// watch follows a disk's free space until its broker restarts. It also lets flushes take time, so that the shards'
// erasures overlap.
func (x *cramped) watch(n *Node) {
	disk := n.disk
	n.Faults().Add(&faultfs.Rule{Hook: func(call faultfs.Call) {
		if free, err := disk.Free(n.cfg.Dir); err == nil && zonedReserve-int64(free) > x.reserve.Load() {
			x.reserve.Store(zonedReserve - int64(free))
		}
		if call.Op == faultfs.Sync && inShards(call.Name) {
			time.Sleep(time.Millisecond)
		}
	}})
}

func (x *cramped) wantReserveUnused() {
	x.t.Helper()
	if used := x.reserve.Load(); used > 0 {
		x.t.Errorf("%d bytes of a disk's reserve of %d were used", used, zonedReserve)
	}
}

// keepWriting publishes to the other log until stop is called. Each record must be stored within a limit.
func (x *cramped) keepWriting(limit time.Duration) (stop func()) {
	ctx, cancel := context.WithCancel(x.t.Context())
	p := x.Connect().Publisher("other", client.WithDeliveryTimeout(limit))
	var wg sync.WaitGroup
	wg.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(310 * time.Millisecond) {
			if _, err := p.Publish(x.t.Context(), client.Record{Value: []byte("v")}); err != nil {
				x.t.Errorf("publish to another log: %v", err)
				return
			}
		}
	})
	stop = func() {
		cancel()
		wg.Wait()
	}
	x.t.Cleanup(stop)
	return stop
}

func (x *cramped) wantLiveValues() {
	x.t.Helper()
	found := 0
	for e, err := range x.c.Cache("s").List(x.t.Context()) {
		if e := must(e, err)(x.t); !bytes.Equal(e.Value, x.live[e.Key]) {
			x.t.Fatalf("key %s has a wrong value", e.Key)
		}
		found++
	}
	if found != len(x.live) {
		x.t.Fatalf("the cache has %d keys, want %d", found, len(x.live))
	}
}

func (x *cramped) wantLiveJobs() {
	x.t.Helper()
	found := 0
	for m, err := range x.c.Queue("s").Find(x.t.Context()) {
		if m := must(m, err)(x.t); bytes.HasPrefix(m.Key, []byte(secret)) { // it is settled, but not yet erased
			continue
		}
		if !bytes.Equal(m.Value, x.live[string(m.Key)]) {
			x.t.Fatalf("job %s has a wrong value", m.Key)
		}
		found++
	}
	if found != len(x.live) {
		x.t.Fatalf("the queue has %d jobs, want %d", found, len(x.live))
	}
}

func crampedCache(lag time.Duration) control.LogSpec {
	spec := noTombstones(crampedShards)
	spec.MaxCompactionLag = new(control.Duration(lag))
	return spec
}

// erase requests an erasure, or lets the lag pass if there is one.
func (x *cramped) erase(lag time.Duration) (err error) {
	if lag == 0 {
		_, err = x.compact()
	}
	time.Sleep(lag)
	return err
}

func eachTrigger(t *testing.T, test func(t *testing.T, b *Bubble, lag time.Duration)) {
	for name, lag := range map[string]time.Duration{"request": 0, "lag": crampedLag} {
		t.Run(name, func(t *testing.T) { Run(t, 1, func(t *testing.T, b *Bubble) { test(t, b, lag) }) })
	}
}

func TestShardsTakeTurnsToEraseOnASmallDisk(t *testing.T) {
	eachTrigger(t, func(t *testing.T, b *Bubble, lag time.Duration) {
		x := startCramped(t, b, 1, 0, control.PresetCache, crampedCache(lag))
		x.fillCache(b.Rand("values"), client.NoCompression)
		if lag > 0 { // after a long stop, the lag is due in all shards at once
			x.nodes["b1"].Stop()
			time.Sleep(lag)
			x.nodes["b1"].disk.SetCapacity(x.nodes["b1"].disk.Used() + zonedReserve + 3*crampedShardBytes)
			x.nodes["b1"].Boot()
			x.watch(x.nodes["b1"])
		} else {
			x.leave(3 * crampedShardBytes)
		}
		x.keepWriting(5 * time.Second)
		must(0, x.erase(lag))(t)
		x.wantReserveUnused()
		x.wantGone(secret)
		x.wantLiveValues()
	})
}

func TestErasureWaitsForAFollowerThatIsShortOfSpace(t *testing.T) {
	eachTrigger(t, func(t *testing.T, b *Bubble, lag time.Duration) {
		x := startCramped(t, b, 3, 0, control.PresetCache, crampedCache(lag))
		x.fillCache(b.Rand("values"), client.NoCompression)
		x.leave(100 * crampedShardBytes)
		short := x.nodes["b2"].disk
		short.SetCapacity(short.Used() + zonedReserve + crampedShardBytes/2)
		time.Sleep(2 * time.Second) // the broker measures its disk every second
		x.keepWriting(5 * time.Second)
		if err := x.erase(lag); lag == 0 && !errors.Is(err, code.StorageFull) {
			t.Errorf("the request ended with %v, want storage_full", err)
		}
		x.wantReserveUnused()
		if n := x.metricSum(waitingErasures); lag > 0 && n != crampedShards {
			t.Errorf("%v erasures are reported as waiting, want %d", n, crampedShards)
		}
		if lag > 0 {
			x.wantCondition(control.ConditionErasureWaits, "free some space")
		}

		x.leave(8 * crampedShardBytes)
		time.Sleep(2 * time.Second)
		must(0, x.erase(lag))(t)
		x.wantReserveUnused()
		x.wantGone(secret)
		x.wantLiveValues()
	})
}

// The shards that the stopped broker has led get leaders that have never had its report.
func TestErasureWaitsForAFollowerThatIsAbsent(t *testing.T) {
	eachTrigger(t, func(t *testing.T, b *Bubble, lag time.Duration) {
		x := startCramped(t, b, 3, 0, control.PresetCache, crampedCache(lag))
		x.fillCache(b.Rand("values"), client.NoCompression)
		x.leave(100 * crampedShardBytes)
		absent := x.nodes["b2"]
		absent.Stop()
		delete(x.nodes, "b2") // it serves no metrics
		absent.disk.SetCapacity(absent.disk.Used() + zonedReserve + crampedShardBytes/2)
		err := x.erase(lag)
		if lag == 0 && (!errors.Is(err, code.Unavailable) || !strings.Contains(err.Error(), "broker b2: it is down")) {
			t.Errorf("the request ended with %v, want unavailable and the broker's name", err)
		}
		if n := x.metricSum("margay_carried_records_total"); n != 0 {
			t.Errorf("%v records were relocated while a follower was absent", n)
		}
		if n := x.metricSum(waitingErasures); lag > 0 && n != crampedShards {
			t.Errorf("%v erasures are reported as waiting, want %d", n, crampedShards)
		}

		absent.Boot()
		x.nodes["b2"] = absent
		x.watch(absent)
		x.awaitOnline()
		x.keepWriting(5 * time.Second)
		time.Sleep(15 * time.Second)
		x.wantReserveUnused()

		x.leave(8 * crampedShardBytes)
		time.Sleep(2 * time.Second) // the broker measures its disk every second
		must(0, x.erase(lag))(t)
		x.wantReserveUnused()
		x.wantGone(secret)
		x.wantLiveValues()
	})
}

func TestErasureThatDoesNotFitWritesNothing(t *testing.T) {
	eachTrigger(t, func(t *testing.T, b *Bubble, lag time.Duration) {
		x := startCramped(t, b, 1, 0, control.PresetCache, crampedCache(lag))
		x.fillCache(b.Rand("values"), client.NoCompression)
		x.leave(crampedShardBytes / 2)
		written := x.segmentBytes()
		if err := x.erase(lag); lag == 0 && !errors.Is(err, code.StorageFull) {
			t.Errorf("the request ended with %v, want storage_full", err)
		}
		if more := x.segmentBytes() - written; more != 0 {
			t.Errorf("the erasure wrote %d bytes", more)
		}
		if n := x.metricSum(waitingErasures); lag > 0 && n != crampedShards {
			t.Errorf("%v erasures are reported as waiting, want %d", n, crampedShards)
		}
		x.leave(3 * crampedShardBytes)
		must(0, x.erase(lag/4))(t)
		x.wantGone(secret)
		if n := x.metricSum(waitingErasures); n != 0 {
			t.Errorf("%v erasures are still reported as waiting", n)
		}
	})
}

// eraseSlowly starts an erasure with flushes that take a while, and returns once it has relocated some of the keys.
func (x *cramped) eraseSlowly(keys int) {
	for _, n := range x.nodes {
		n.Faults().Add(&faultfs.Rule{Ops: []faultfs.Op{faultfs.Sync}, Hook: func(faultfs.Call) { time.Sleep(300 * time.Millisecond) }})
	}
	must(x.api.Compact(x.t.Context(), "default", "default", "s", control.CompactRequest{}))(x.t)
	waitUntil(x.t, "some keys are relocated", func() bool { return x.metricSum("margay_carried_records_total") > float64(keys) })
}

func TestWritersCannotTakeTheSpaceOfARunningErasure(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startCramped(t, b, 1, 0, control.PresetCache, noTombstones(1))
		x.fillCache(b.Rand("values"), client.NoCompression)
		x.leave(crampedShards * crampedShardBytes * 3 / 2)
		x.eraseSlowly(0)
		p := x.c.Publisher("other")
		// The writer is faster than the erasure, and waits once the disk is full. It fails if the erasure cannot end.
		for x.holds(secret, ".seg") {
			must(p.Publish(t.Context(), client.Record{Value: make([]byte, 512<<10)}))(t)
		}
		x.wantLiveValues()
	})
}

func TestErasureStopsIfAnotherProgramTakesItsSpace(t *testing.T) {
	for _, size := range []int{1, 3} {
		Run(t, 1, func(t *testing.T, b *Bubble) {
			x := startCramped(t, b, size, 0, control.PresetCache, noTombstones(1))
			x.fillCache(b.Rand("values"), client.NoCompression)
			x.eraseSlowly(0)
			for name, n := range x.nodes {
				if size == 1 || name != x.shard().Leader {
					n.disk.SetCapacity(n.disk.Used() + zonedReserve + 512<<10)
					x.watch(n)
				}
			}
			time.Sleep(30 * time.Second)
			// The leader learns of a follower's full disk only with the response to the batch that has filled it.
			if used := x.reserve.Load(); used > int64(size/3*zonedReserve/2) {
				t.Errorf("with %d brokers, %d bytes of a disk's reserve were used", size, used)
			}
			x.wantFailure(code.StorageFull, "free some space")
			x.wantLiveValues()
		})
	}
}

// Release 0.14 could use up a disk with the unfinished erasures of all shards.
func TestDiskThatErasuresHaveFilledRecoversWithALittleSpace(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startCramped(t, b, 1, 0, control.PresetCache, crampedCache(0))
		x.fillCache(b.Rand("values"), client.NoCompression)
		n := x.nodes["b1"]
		x.eraseSlowly(len(x.live) / 4)
		n.Kill()
		n.Boot()
		x.awaitOnline()
		x.leave(-zonedReserve)
		x.wantFailure(code.StorageFull, "free some space")
		_, err := x.c.Publisher("other", client.WithDeliveryTimeout(3370*time.Millisecond)).Publish(t.Context(), client.Record{Value: []byte("v")})
		if !errors.Is(err, client.ErrStorageFull) || !strings.Contains(err.Error(), "free space") {
			t.Errorf("a publish failed with %v, want storage_full with the remedy", err)
		}
		x.leave(3 * crampedShardBytes)
		time.Sleep(2 * time.Second) // for the next measurement
		x.reserve.Store(0)
		must(x.compact())(t)
		x.wantReserveUnused()
		x.wantGone(secret)
		x.wantLiveValues()
	})
}

func TestRelocatedMessagesOfAllShardsShareTheKeyMemory(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		const limit = 1 << 20 // for about three of the shards
		x := startCramped(t, b, 1, limit, control.PresetQueue, control.LogSpec{Shards: new(crampedShards)})
		x.fillQueue(16_000, client.NoCompression, func(int) []byte { return []byte("job") })
		x.wantFailure(code.TooMany, "storage.key_memory")
		time.Sleep(15 * time.Second)
		relocated, used := x.metricSum("margay_carried_records_total"), x.metricSum("margay_key_index_bytes")
		if used < 128*relocated || used > limit {
			t.Errorf("%v relocated messages are charged %v bytes, of %d", relocated, used, limit)
		}
		x.wantLiveJobs()
	})
}

// The rig draws a log, a trigger, the space, the memory and the restarts.
func TestErasureStaysWithinTheBudgets(t *testing.T) {
	seeds(t, 4, func(t *testing.T, b *Bubble) {
		rng := b.Rand("scenario")
		brokers := []int{1, 1, 3}[rng.IntN(3)]
		compression := []client.Compression{client.NoCompression, client.Zstd}[rng.IntN(2)]
		spare := int64(brokers) * (crampedShardBytes/2 + rng.Int64N(3*crampedShardBytes))
		memory := []int64{1 << 20, 1 << 30}[rng.IntN(2)]
		lag, isQueue := []time.Duration{0, crampedLag}[b.Seed%2], b.Seed%4 == 2
		restarts := rng.IntN(3)
		t.Logf("%d brokers, compression %v, %d spare bytes, key memory %d, lag %v, queue %v, %d restarts",
			brokers, compression, spare, memory, lag, isQueue, restarts)

		var x *cramped
		var wantLive func()
		if isQueue {
			x = startCramped(t, b, brokers, memory, control.PresetQueue, control.LogSpec{Shards: new(crampedShards)})
			x.fillQueue(8000, compression, func(int) []byte { return bytes.Repeat(fmt.Append(nil, rng.Uint64()), 24) })
			wantLive = x.wantLiveJobs
		} else {
			x = startCramped(t, b, brokers, memory, control.PresetCache, crampedCache(lag))
			x.fillCache(rng, compression)
			wantLive = x.wantLiveValues
		}
		x.leave(spare)
		stop := x.keepWriting(5*time.Second + time.Duration(restarts)*time.Minute)

		ended := make(chan error, 1)
		go func() { ended <- x.erase(lag) }()
		time.Sleep(max(lag*3/4-7*time.Second, 0))
		for range restarts {
			time.Sleep(time.Duration(rng.Int64N(int64(200*time.Millisecond + lag/8))))
			n := x.nodes[fmt.Sprint("b", 1+rng.IntN(brokers))]
			if rng.IntN(2) == 0 {
				n.Kill()
			} else {
				n.PowerCut(rng)
			}
			n.Boot()
			x.watch(n)
		}
		err := <-ended
		if restarts > 0 { // the request may have failed with its broker, and the lag has lost time
			x.awaitOnline()
			err = x.erase(lag)
		}

		switch {
		case errors.Is(err, code.StorageFull), errors.Is(err, code.TooMany):
		case err != nil:
			t.Errorf("the request ended with %v", err)
		case lag == 0 || x.metricSum(waitingErasures) == 0:
			x.wantGone(secret)
		}
		stop()
		x.wantReserveUnused()
		if used := x.metricSum("margay_key_index_bytes"); brokers == 1 && used > float64(memory) {
			t.Errorf("the indexes take %v bytes, of %d", used, memory)
		}
		wantLive()

		x.leave(1 << 30)
		time.Sleep(2 * time.Second) // for the next measurement
		if err := x.erase(lag); !errors.Is(err, code.TooMany) || memory > 1<<20 {
			must(0, err)(t)
			x.wantGone(secret)
		}
		wantLive()
	})
}
