// SPDX-License-Identifier: Apache-2.0

package tierread_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/broker/internal/reading/historypool"
	"margay.dev/broker/internal/reading/logread"
	"margay.dev/broker/internal/tiering/tierread"
	"margay.dev/storage"
	"margay.dev/storage/segment"
	"margay.dev/storage/tier"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

const latency = 30 * time.Millisecond

// archive is one log's batches, and a store that has them under the name of every shard.
type archive struct {
	tier.Store // only Get is called
	t          *testing.T
	cache      *tierread.Cache
	batches    []batch.Batch
	rows       []batch.TierRow

	mu       sync.Mutex
	segments [][]byte        // by row
	indexes  []segment.Index // by row
	gate     chan struct{}   // if set, requests wait until it is closed
	failure  error
	requests []uint32 // the shard of each
	peak     int64    // most bytes that the cache has held
}

// newArchive builds objects of about objectBytes. Every fifth batch has no records, and half of those are skips.
func newArchive(t *testing.T, objects, objectBytes, maxValue int, cacheBytes int64) *archive {
	a := &archive{t: t}
	rng := rand.New(rand.NewPCG(1, 2))
	var offset uint64
	now := int64(1000)
	for range objects {
		data := make([]byte, segment.HeaderSize)
		first := len(a.batches)
		var sparse segment.Sparse
		for len(data) < objectBytes {
			now += int64(rng.IntN(3))
			b := a.build(rng, len(a.batches)%5 == 0, maxValue)
			b.Assign(batch.Assigned{Sequence: uint64(len(a.batches)), BaseOffset: offset, Generation: 1, AppendTime: now})
			offset = b.NextOffset()
			sparse.Add(b, int64(len(data)))
			data = append(data, b...)
			a.batches = append(a.batches, b)
		}
		s := segment.Summary{
			Base: uint64(first), BaseOffset: a.batches[first].BaseOffset(), Next: uint64(len(a.batches)), NextOffset: offset,
			FirstTime: a.batches[first].AppendTime(), LastTime: now, Size: int64(len(data)),
		}
		index := segment.Index{Summary: s, Entries: sparse.Sealed()}
		a.segments, a.indexes = append(a.segments, data), append(a.indexes, index)
		a.rows = append(a.rows, batch.TierRow{
			FromSequence: s.Base, ToSequence: s.Next, FromOffset: s.BaseOffset, ToOffset: s.NextOffset, Hash: uint64(len(a.rows)),
			FirstAppendTime: s.FirstTime, LastAppendTime: s.LastTime, SegmentBytes: s.Size, IndexBytes: int64(len(index.Append(nil))),
		})
	}
	a.cache = tierread.New(tierread.Config{Store: a, Bytes: cacheBytes, Clock: time.Now, Logger: slog.New(slog.DiscardHandler)})
	t.Cleanup(a.cache.Close)
	return a
}

func (a *archive) build(rng *rand.Rand, control bool, maxValue int) batch.Batch {
	switch {
	case control && len(a.batches)%2 == 1:
		return batch.BuildSkip(3)
	case control:
		return batch.BuildControl(batch.LogStart{})
	}
	builder := batch.NewBuilder(batch.Limits{})
	for range 1 + rng.IntN(3) {
		if err := builder.Add(batch.Record{Value: make([]byte, rng.IntN(maxValue))}); err != nil {
			a.t.Fatal(err)
		}
	}
	b, err := builder.Build(0, 0, batch.None)
	if err != nil {
		a.t.Fatal(err)
	}
	return b
}

func (a *archive) String() string { return "test" }

func (a *archive) Get(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	n, _ := tier.ParseName(name)
	used := a.cache.Stats().Bytes
	a.mu.Lock()
	a.requests, a.peak = append(a.requests, n.Shard), max(a.peak, used)
	gate := a.gate
	a.mu.Unlock()
	if gate != nil {
		select {
		case <-gate:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	time.Sleep(latency)
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.failure != nil {
		return nil, a.failure
	}
	if data := a.segments[n.Hash]; offset < int64(len(data)) {
		return slices.Clone(data[offset:][:length]), nil
	}
	index := a.indexes[n.Hash]
	index.Shard = n.Shard
	return index.Append(nil), nil
}

func (a *archive) change(f func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	f()
}

func (a *archive) shard(n uint32) *tierread.Archive {
	return &tierread.Archive{Cache: a.cache, Shard: n}
}

func (a *archive) rowsFrom(seq uint64) []batch.TierRow {
	return a.rows[slices.IndexFunc(a.rows, func(r batch.TierRow) bool { return r.ToSequence > seq }):]
}

func (a *archive) read(shard uint32, seq, until uint64, maxBytes int) ([]byte, error) {
	return tierread.Await(a.t.Context(), nil, func() ([]byte, error) {
		return a.shard(shard).Read(a.rowsFrom(seq), nil, seq, until, maxBytes)
	})
}

// replay reads and compares all batches, and pauses after each chunk.
func (a *archive) replay(shard uint32, pause time.Duration) {
	for seq, end := uint64(0), uint64(len(a.batches)); seq < end; time.Sleep(pause) {
		chunk, err := a.read(shard, seq, end, 256<<10)
		if err != nil {
			a.t.Errorf("shard %d at %d: %v", shard, seq, err)
			return
		}
		for b := range logread.Batches(chunk) {
			if !bytes.Equal(b, a.batches[seq]) {
				a.t.Errorf("shard %d: batch %d differs", shard, seq)
			}
			seq++
		}
	}
}

func (a *archive) size() (sum uint64) {
	for _, r := range a.rows {
		sum += uint64(r.Size())
	}
	return sum
}

func TestReadsAndSearchesAgreeWithTheBatches(t *testing.T) {
	for _, maxValue := range []int{2000, 100_000} { // batches below and above the index's stride
		synctest.Test(t, func(t *testing.T) {
			a := newArchive(t, 3, 1<<20, maxValue, 600<<10)
			rng := rand.New(rand.NewPCG(3, 4))
			for range 300 {
				seq := rng.IntN(len(a.batches))
				b, row := a.batches[seq], a.rowsFrom(uint64(seq))[0]
				until, limit := seq+1+rng.IntN(50), 1+rng.IntN(100_000)
				chunk, err := a.read(0, uint64(seq), uint64(until), limit)
				got := slices.Collect(logread.Batches(chunk))
				if err != nil || len(got) == 0 || len(got) > until-seq || (len(got) > 1 && len(chunk) > limit) {
					t.Fatalf("read [%d, %d) within %d bytes: %d batches, %d bytes, %v", seq, until, limit, len(got), len(chunk), err)
				}
				if !slices.EqualFunc(got, a.batches[seq:][:len(got)], func(x, y batch.Batch) bool { return bytes.Equal(x, y) }) {
					t.Fatalf("the batches from %d differ", seq)
				}

				at := b.AppendTime()
				want := a.batches[max(int(row.FromSequence), slices.IndexFunc(a.batches, func(x batch.Batch) bool { return x.AppendTime() >= at }))]
				offset, err := tierread.Await(t.Context(), nil, func() (uint64, error) { return a.shard(0).FindTime(row, at) })
				if offset != want.BaseOffset() || err != nil {
					t.Fatalf("time %d is at offset %d, %v; want %d", at, offset, err, want.BaseOffset())
				}
				for offset := b.BaseOffset(); offset < b.NextOffset(); offset++ {
					found, err := tierread.Await(t.Context(), nil, func() (uint64, error) { return a.shard(0).FindOffset(row, offset) })
					if found != uint64(seq) || err != nil {
						t.Fatalf("offset %d is in batch %d, %v; want %d", offset, found, err, seq)
					}
				}
			}
		})
	}
}

func TestReplayDownloadsOnceAndReadsAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newArchive(t, 3, 16<<20, 20_000, 0)
		began := time.Now()
		a.replay(0, 0)
		waits, stats := time.Since(began)/latency, a.cache.Stats()
		if stats.FetchedBytes > a.size() || stats.Fetches > 25 || uint64(waits) > stats.Fetches/2 {
			t.Errorf("a replay of %d bytes waited %d times for %+v", a.size(), waits, stats)
		}
	})
}

func TestOneBatchDownloadsLittle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newArchive(t, 1, 4<<20, 2000, 0)
		if _, err := a.read(0, 100, 101, 1); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if got := a.cache.Stats().FetchedBytes; got > 300<<10 {
			t.Errorf("one batch has downloaded %d bytes", got)
		}
	})
}

func TestColdPartitionsStayWithinTheCache(t *testing.T) {
	const partitions = 200
	for _, c := range []struct {
		cache int64
		pause time.Duration
	}{{4 << 20, 0}, {4 << 20, 3 * time.Second}, {64 << 20, 3 * time.Second}} {
		t.Run(fmt.Sprintf("%dMiB,%v", c.cache>>20, c.pause), func(t *testing.T) {
			if testing.Short() && c.pause > 0 {
				t.Skip("each case copies 300 MB")
			}
			synctest.Test(t, func(t *testing.T) {
				a := newArchive(t, 2, 768<<10, 20_000, c.cache)
				var readers sync.WaitGroup
				for shard := range uint32(partitions) {
					readers.Go(func() { a.replay(shard, c.pause) })
				}
				readers.Wait()
				factor := float64(a.cache.Stats().FetchedBytes) / float64(partitions*a.size())
				if t.Logf("downloaded %.2f times the size", factor); a.peak > c.cache || factor >= 2 {
					t.Errorf("the cache has held %d of %d bytes", a.peak, c.cache)
				}
			})
		})
	}
}

func TestDamageIsReportedByNameAndHidesNoOtherBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newArchive(t, 1, 1<<20, 2000, 0)
		entries := a.indexes[0].Entries
		damaged := entries[2].Sequence - 1 // the last batch before an entry
		flip := func() { a.segments[0][entries[2].Position-1] ^= 1 }
		flip()
		if chunk, err := a.read(0, 0, damaged+9, 1<<20); err != nil || len(slices.Collect(logread.Batches(chunk))) != int(damaged) {
			t.Errorf("the %d batches before the damage: %d bytes, %v", damaged, len(chunk), err)
		}
		_, err := a.read(0, damaged, damaged+1, 1)
		_, corrupt := errors.AsType[*storage.CorruptError](err)
		if name := tier.NameOf(batch.LogID{}, 0, a.rows[0]).String(); err == nil || corrupt || !strings.Contains(err.Error(), name) ||
			!strings.Contains(err.Error(), "margay tier accept-loss") {
			t.Errorf("the damaged batch: %v", err)
		}
		if _, err := a.read(0, damaged+1, damaged+2, 1); err != nil {
			t.Errorf("the batch after the damage: %v", err)
		}
		if got := a.cache.Damaged(); len(got) != 1 {
			t.Errorf("the damaged objects are %v", got)
		}
		a.change(flip)
		time.Sleep(2 * time.Second)
		a.replay(0, 0)
		if got := a.cache.Damaged(); len(got) != 0 {
			t.Errorf("after the repair, the damaged objects are %v", got)
		}
	})
}

func TestUnmountedStoreIsNotAskedAgainAtOnceAndNoTrimIsAdvised(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newArchive(t, 1, 1<<20, 2000, 0)
		a.failure = tier.ErrNotFound // also for OWNER, as on an unmounted volume
		for range 100 {
			if _, err := a.read(0, 0, 1, 1); err == nil || strings.Contains(err.Error(), "accept-loss") {
				t.Fatalf("read of an empty store: %v", err)
			}
		}
		if n := a.cache.Stats().Fetches; n != 1 {
			t.Errorf("the store got %d requests", n)
		}
		a.change(func() { a.failure = nil })
		time.Sleep(2 * time.Second)
		a.replay(0, 0)
	})
}

func TestWaitHoldsNoSlotAndItsFetchOutlivesIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newArchive(t, 1, 100<<10, 2000, 0)
		a.gate = make(chan struct{})
		pool := historypool.New(1)
		job := pool.Blocking("", historypool.Reading, nil)
		job.Wait()
		ended := make(chan error)
		began := time.Now()
		go func() {
			_, err := tierread.Await(t.Context(), job, func() (uint64, error) { return a.shard(0).FindOffset(a.rows[0], 1) })
			ended <- err
		}()
		synctest.Wait()
		if !pool.Polling("", historypool.Reading, func() {}).Try() {
			t.Error("the reader holds its permit while it waits")
		}
		if err := <-ended; !errors.Is(err, code.Unavailable) || time.Since(began) != tierread.Patience {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
		close(a.gate)
		a.replay(0, 0)
		if stats := a.cache.Stats(); stats.Fetches != 2 {
			t.Errorf("an index and a range took %+v", stats)
		}
	})
}

func TestTenantsFetchInTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const busy = 100
		a := newArchive(t, 1, 100<<10, 2000, 0)
		for n := range uint32(busy + 1) {
			shard := a.shard(n)
			shard.Tenant = fmt.Sprint(n == busy)
			if _, err := shard.FindOffset(a.rows[0], 1); err == nil {
				t.Fatal("a cold read has succeeded")
			}
		}
		synctest.Wait()
		a.change(func() {
			if n := len(a.requests); n != 8 {
				t.Errorf("%d requests are in flight", n)
			}
		})
		time.Sleep(time.Second)
		a.change(func() {
			if at := slices.Index(a.requests, busy); at < 0 || at >= 16 {
				t.Errorf("the second tenant's request is number %d", at)
			}
		})
	})
}
