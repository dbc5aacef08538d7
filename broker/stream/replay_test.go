// SPDX-License-Identifier: Apache-2.0

package stream_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/broker/host"
	"margay.dev/broker/internal/hosttest"
	"margay.dev/broker/stream"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// compactedLog is a cache with small segments, and a model of its contents.
type compactedLog struct {
	t     *testing.T
	log   control.Log
	plane *hosttest.Plane
	kafka bool // writes come from the Kafka listener
	start func() *hosttest.Rig
	rig   *hosttest.Rig
	shard *host.Shard
	acks  *hosttest.Answers
	sent  uint64

	written []batch.Record    // by offset
	live    map[string]uint64 // the offset of each key's value
}

func newCompactedLog(t *testing.T, tombstones time.Duration) *compactedLog {
	t.Helper()
	c := &compactedLog{t: t, acks: hosttest.NewAnswers(), live: map[string]uint64{}}
	c.log = hosttest.Log(func(l *control.Log) {
		l.Keep, l.MaxKeys, l.SegmentBytes, l.TombstoneRetention = control.KeepNewest, control.DefaultMaxKeys, 16<<10, tombstones
	})
	fs, plane := memfs.New(rand.New(rand.NewPCG(1, 1))), hosttest.NewPlane(c.log)
	c.plane = plane
	c.start = func() *hosttest.Rig { return hosttest.Start(t, fs, plane, func(c *host.Config) { c.SaveKeys = 1 }) }
	c.restart()
	return c
}

func (c *compactedLog) restart() {
	if c.rig != nil {
		c.rig.Stop()
	}
	c.rig = c.start()
	c.shard = c.rig.Shard(c.log.ID, 0)
	hosttest.Eventually(c.t, "the key index", func() bool { return c.shard.View().Keys != nil })
}

// write stores one batch with a value of the given size for each key, or tombstones if size is 0.
func (c *compactedLog) write(size int, keys ...string) {
	c.t.Helper()
	var records []batch.Record
	for _, key := range keys {
		r := batch.Record{Key: []byte(key), Timestamp: 1}
		if c.kafka {
			r.Timestamp = 1000
		}
		if delete(c.live, key); size > 0 {
			r.Value, c.live[key] = fmt.Appendf(nil, "%0*d", size, len(c.written)), uint64(len(c.written))
		}
		records, c.written = append(records, r), append(c.written, r)
	}
	c.submit(records...)
}

func (c *compactedLog) submit(records ...batch.Record) {
	c.t.Helper()
	r := hosttest.RequestOf(c.t, c.acks, c.sent, records...)
	r.Publish.FromKafka = c.kafka
	c.send(r)
}

func (c *compactedLog) send(r *host.Request) {
	c.t.Helper()
	if err := c.shard.Submit(r); err != nil {
		c.t.Fatal(err)
	}
	c.sent++
	synctest.Wait()
	if c.acks.N.Load() != int64(c.sent) || len(c.acks.Errs) > 0 {
		c.t.Fatalf("the publish failed: %v", c.acks.Errs)
	}
}

// compactAll overwrites one key until every batch written so far has been deleted.
func (c *compactedLog) compactAll() {
	c.t.Helper()
	for end, try := c.shard.View().Length, 0; c.shard.View().Start.Sequence < end; try++ {
		if try == 2000 {
			c.t.Fatal("the log is not compacted")
		}
		if c.write(4<<10, "hot"); try%16 == 15 {
			time.Sleep(11 * time.Second)
			synctest.Wait()
		}
	}
}

// replayer applies a subscription's records to a table, one step at a time.
type replayer struct {
	c     *compactedLog
	sub   *stream.Subscription
	lane  *hosttest.Lane
	next  uint64
	table map[string]uint64
	gaps  int
}

func (c *compactedLog) replay(from wire.Start) *replayer {
	r := &replayer{c: c, table: map[string]uint64{}}
	r.open(from)
	c.t.Cleanup(func() { r.sub.Close() })
	return r
}

func (r *replayer) open(from wire.Start) {
	r.lane = &hosttest.Lane{}
	req := &wire.Subscribe{Shards: []wire.Start{from}}
	sub, ok, err := stream.Open(r.c.t.Context(), r.lane, req, []stream.Part{{Start: from, Shard: r.c.shard}}, time.Now(), stream.Durable{})
	if err != nil {
		r.c.t.Fatal(err)
	}
	r.sub, r.next = sub, ok.Shards[0].Offset
}

func (r *replayer) resume() {
	r.sub.Close()
	r.open(wire.Start{Kind: wire.StartOffset, At: r.next})
}

func (r *replayer) step() (more bool) {
	t := r.c.t
	more, over, end := r.sub.Step(t.Context())
	if over {
		t.Fatalf("the subscription ended: %+v", end)
	}
	told := r.lane.Told(t)
	*r.lane = hosttest.Lane{}
	for _, x := range told {
		if x.To < r.next || (x.Type == wire.TypeDeliverSlice && x.From < r.next) {
			t.Fatalf("at offset %d, got %s for %d to %d", r.next, x.Type, x.From, x.To)
		}
		if x.Type == wire.TypeGap {
			r.gaps++
		}
		for i, value := range x.Values {
			offset := x.From + uint64(i)
			want := r.c.written[offset]
			if value != string(want.Value) {
				t.Fatalf("offset %d holds %q, want %q", offset, value, want.Value)
			}
			if r.table[string(want.Key)] = offset; want.Value == nil {
				delete(r.table, string(want.Key))
			}
		}
		r.next = x.To
	}
	return more
}

// finish reads to the end. Every live key must have arrived, and a deleted key may remain only after
// a gap.
func (r *replayer) finish() {
	t := r.c.t
	t.Helper()
	for more := true; more; {
		more = r.step()
	}
	if r.next != uint64(len(r.c.written)) {
		t.Errorf("the reader stopped at offset %d of %d", r.next, len(r.c.written))
	}
	for key, offset := range r.c.live {
		if got, ok := r.table[key]; !ok || got != offset {
			t.Fatalf("key %s is at offset %d, but the replay has it at %d (%v)", key, offset, got, ok)
		}
	}
	if r.gaps == 0 && !maps.Equal(r.table, r.c.live) {
		t.Errorf("without a gap, the replay has %d keys, but the cache has %d", len(r.table), len(r.c.live))
	}
}

func (r *replayer) wantGaps(n int) {
	r.c.t.Helper()
	if r.finish(); r.gaps != n {
		r.c.t.Errorf("got %d gaps, want %d", r.gaps, n)
	}
}

func keyRange(from, to int) (keys []string) {
	for i := from; i < to; i++ {
		keys = append(keys, fmt.Sprint("k", i))
	}
	return keys
}

var earliest = wire.Start{Kind: wire.StartEarliest}

// Readers advance in steps, between writes, compactions, reconnections and restarts.
func TestReplaysMatchTheCacheWhileTheStartMoves(t *testing.T) {
	for seed := range uint64(6) {
		deletes, retention := seed%3 > 0, time.Duration(seed%3/2)*24*time.Hour
		t.Run(fmt.Sprintf("seed %d, deletes %v, retention %v", seed, deletes, retention), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				rng := rand.New(rand.NewPCG(seed, 0))
				c := newCompactedLog(t, retention)
				for chunk := range slices.Chunk(keyRange(0, 2500), 100) { // several pages
					c.write(20, chunk...)
				}
				c.compactAll()
				var readers []*replayer
				for round := range 40 {
					if round%5 == 0 {
						readers = append(readers, c.replay(earliest))
					}
					first := rng.IntN(2600)
					c.write(20, keyRange(first, first+1+rng.IntN(30))...)
					if first = rng.IntN(2600); deletes {
						c.write(0, keyRange(first, first+1+rng.IntN(30))...)
					}
					switch r := readers[rng.IntN(len(readers))]; rng.IntN(8) {
					case 0, 1:
						c.compactAll()
					case 2:
						r.resume()
					case 3:
						c.restart()
						for _, r := range readers {
							r.resume()
						}
					default:
						r.step()
					}
				}
				for _, r := range readers {
					if r.finish(); r.gaps > 0 && (!deletes || retention > 0) {
						t.Errorf("a reader got %d gaps, although no tombstone was removed", r.gaps)
					}
				}
			})
		})
	}
}

func TestRemovedTombstoneIsReportedAsAGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCompactedLog(t, 0)
		c.write(20, "deleted", "hot", "a", "hot", "b")
		c.compactAll()
		overtaken, resuming, past := c.replay(earliest), c.replay(earliest), c.replay(earliest)
		overtaken.step() // it has the key, and stops below the log's start
		resuming.finish()
		c.write(0, "deleted")
		past.finish()
		c.write(20, "hot", "c", "hot", "d")
		c.compactAll()
		overtaken.wantGaps(1)
		c.replay(earliest).wantGaps(0)
		c.replay(wire.Start{Kind: wire.StartOffset}).wantGaps(0)
		c.restart()
		resuming.resume()
		resuming.wantGaps(1)
		past.resume()
		past.wantGaps(0)
	})
}

func TestTombstonesAreKeptForTheirRetention(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCompactedLog(t, time.Hour)
		c.write(20, "deleted", "kept")
		prompt, late := c.replay(earliest), c.replay(earliest)
		prompt.finish()
		late.finish()
		c.write(0, "deleted")
		c.compactAll()
		c.compactAll()
		c.restart()
		prompt.resume()
		prompt.wantGaps(0)
		time.Sleep(time.Hour)
		c.compactAll()
		late.resume()
		late.wantGaps(1)
		if n := c.shard.View().Keys.TombstoneBytes(); n != 0 {
			t.Errorf("%d bytes of tombstones remain", n)
		}
	})
}

// Retained tombstones count as live data. Otherwise an idle log would relocate them forever.
func TestCompactionOfTombstonesEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCompactedLog(t, time.Hour)
		for chunk := range slices.Chunk(keyRange(0, 5000), 500) {
			c.write(20, chunk...)
			c.write(0, chunk...)
		}
		time.Sleep(time.Minute)
		before := c.shard.View()
		time.Sleep(time.Minute)
		if after := c.shard.View(); before.Start.Offset == 0 || after.Length != before.Length {
			t.Errorf("the log starts at %d, and grew from %d to %d batches while idle", before.Start.Offset, before.Length, after.Length)
		}
	})
}

func TestEarliestOffsetIsThatOfTheOldestLiveRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCompactedLog(t, 0)
		c.write(20, "hot", "a", "hot", "b")
		c.compactAll()
		for _, key := range []string{"a", "b"} {
			want := c.live[key]
			if got, started := c.shard.View().Earliest, c.replay(earliest).next; got != want || started != want {
				t.Errorf("the earliest offset is %d and a replay starts at %d, want %d", got, started, want)
			}
			if c.restart(); c.shard.View().Earliest != want {
				t.Errorf("after a restart, the earliest offset is %d, want %d", c.shard.View().Earliest, want)
			}
			c.write(20, key)
			c.compactAll()
		}
	})
}

// A replay that ends at the high-water mark still finds a key that is overwritten beyond that end.
func TestReplayYieldsAKeyThatIsOverwrittenMeanwhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCompactedLog(t, 0)
		c.write(20, "a")
		c.compactAll()
		r := c.replay(earliest)
		c.write(20, "a")
		r.step()
		if offset, ok := r.table["a"]; !ok || offset != 0 {
			t.Errorf("the replay has the key at offset %d (%v), want 0", offset, ok)
		}
	})
}

func TestReplayFromATimeFindsRelocatedRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCompactedLog(t, 0)
		var times []time.Time
		for _, key := range keyRange(0, 9) {
			time.Sleep(time.Second)
			times = append(times, time.Now())
			c.write(20, "hot", key)
		}
		c.compactAll()
		for i, at := range times {
			r := c.replay(wire.Start{Kind: wire.StartTime, At: uint64(at.UnixMicro())})
			started := r.next
			r.step()
			if delete(r.table, "hot"); started != uint64(2*i+1) || len(r.table) != len(times)-i {
				t.Errorf("from the time of key %d, the replay starts at offset %d and yields %v", i, started, r.table)
			}
		}
	})
}
