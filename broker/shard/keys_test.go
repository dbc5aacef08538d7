// SPDX-License-Identifier: Apache-2.0

package shard_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/storage/keyindex"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// together returns an ordinary batch.
func together(t *testing.T, writes ...write) *shard.Publish {
	t.Helper()
	var records []batch.Record
	for _, w := range writes {
		records = append(records, w.record())
	}
	return &shard.Publish{Batch: build(t, 0, 0, records...), To: "together"}
}

// keySet is the model of a cache's keys.
type keySet map[string]bool

func (s keySet) after(writes ...write) keySet {
	next := maps.Clone(s)
	for _, w := range writes {
		if w.deletes {
			delete(next, w.key)
		} else {
			next[w.key] = true
		}
	}
	return next
}

// C5: a cache stores exactly the batches, or independent records, after which it has at most max_keys.
func TestOnlyKeysBeyondTheLimitAreRefused(t *testing.T) {
	const limit = 5
	for _, kind := range []string{"ordinary", "independent"} {
		t.Run(kind, func(t *testing.T) {
			random := rand.New(rand.NewPCG(1, 2))
			l := cache(t, func(c *shard.Config) { c.MaxKeys, c.SharedIDs = limit, true })
			keys, written := keySet{}, keySet{}
			for step := range uint64(3000) {
				switch random.IntN(12) {
				case 0:
					l.write()
					written = keys
				case 1: // later batches stay pending
					l.step(shard.Flushed{Length: uint64(len(l.batches))})
				case 2:
					if len(l.eff.Append) > 0 {
						l.step(shard.Flushed{Length: uint64(len(l.batches))})
						l.eff.Append = nil
						l.step(shard.WriteFailed{Err: code.New(code.StorageFull, "full")})
						keys = written
					}
				}
				writes := make([]write, 1+random.IntN(4))
				for i := range writes {
					writes[i] = write{key: fmt.Sprint(random.IntN(limit + 3)), deletes: random.IntN(4) == 0}
				}
				p, parts := together(t, writes...), [][]write{writes}
				if kind == "independent" {
					p, parts = independent(t, step+1, 1, writes...), slices.Collect(slices.Chunk(writes, 1))
				}
				before, from, want := keys, l.core.View().NextOffset, 0
				for _, part := range parts {
					if next := keys.after(part...); len(next) <= limit {
						keys, want = next, want+len(part)
					}
				}
				l.step(p)
				if got := int(l.core.View().NextOffset - from); got != want {
					t.Fatalf("step %d: with the keys %v, %d records of %+v were stored, want %d", step, before, got, writes, want)
				}
			}
		})
	}
}

func TestRefusalListsOnlyTheRecordsThatDoNotFit(t *testing.T) {
	l := cache(t, func(c *shard.Config) { c.MaxKeys = 2 })
	l.set("old", "v")
	writes := []write{{key: "a"}, {key: "a"}, {key: "b"}, {key: "old", deletes: true}, {key: "c"}, {key: "b"}, {key: "old"}}
	err := l.decided(together(t, writes...)).Err
	wantCode(t, err, code.TooMany)
	if err.Details.Index != 2 || err.Details.Refused != code.IndexesOf([]uint64{0b1100100}) {
		t.Errorf("the refusal has the details %+v, want the records 2, 5 and 6", err.Details)
	}
}

func TestRepeatedKeyWaitsForOneExpiry(t *testing.T) {
	writes := []write{{key: "a"}, {key: "a"}}
	for _, p := range []*shard.Publish{together(t, writes...), independent(t, 7, 1, writes...)} {
		l := cache(t, func(c *shard.Config) { c.MaxKeys, c.SharedIDs = 1, true })
		l.setExpiring("brief", 1, time.Second)
		l.flush()
		l.now += 2 * time.Second.Microseconds()
		wantOutcomes(t, l.decided(p), "error overloaded")
	}
}

func TestDeleteMakesNoSpaceInFullKeyMemory(t *testing.T) {
	writes := []write{{key: "old", deletes: true}, {key: "longer"}}
	for _, p := range []*shard.Publish{together(t, writes...), independent(t, 7, 1, writes...)} {
		l := cache(t, func(c *shard.Config) { c.SharedIDs = true })
		l.set("old", "v")
		l.flush()
		l.step(shard.KeyRoom{Err: code.New(code.TooMany, "no key memory")})
		wantCode(t, l.decided(p).Err, code.TooMany)
	}
}

func TestReservedKeysExceedTheLimitByABoundedNumber(t *testing.T) {
	l := cache(t, func(c *shard.Config) { c.MaxKeys, c.SharedIDs = 1, true })
	l.set("state", "v")
	reserved := make([]write, 4097)
	for i := range reserved {
		reserved[i].key = fmt.Sprint(batch.ProcessorPrefix, i)
	}
	wantOutcomes(t, l.decided(together(t, reserved[2:]...)), "4095 at 1")
	wantOutcomes(t, l.decided(together(t, write{key: "new"})), "error too_many")
	wantOutcomes(t, l.decided(independent(t, 7, 1, write{key: "new"}, reserved[1], reserved[0])), "1 at 4096, #0 too many 1, #2 too many 1")
	wantOutcomes(t, l.decided(together(t, reserved[0])), "error too_many")
}

func TestIndexShowsAllOfABatchOrNone(t *testing.T) {
	l := cache(t)
	var writes []write
	for i := range 500 {
		writes = append(writes, write{key: fmt.Sprint(i)})
	}
	index, ends := l.core.View().Keys, [][]byte{[]byte("0"), []byte("499")}
	var done atomic.Bool
	var reader sync.WaitGroup
	reader.Go(func() {
		var found []keyindex.Lookup
		for !done.Load() {
			if found = index.GetAll(found[:0], ends); found[0].Sequence != found[1].Sequence {
				t.Errorf("a reader saw part of a batch: %+v", found)
				return
			}
		}
	})
	for range 200 {
		l.step(together(t, writes...))
		l.flush()
	}
	done.Store(true)
	reader.Wait()
}

func TestTrimSparesACacheWithCheckpoints(t *testing.T) {
	const checkpoint = batch.ProcessorPrefix + "p/at/0/0"
	l := cache(t)
	l.set("state", "1")
	l.set(checkpoint, "1")
	l.flush()
	l.step(&shard.TrimKeys{Offset: 2, Keys: [][]byte{[]byte(checkpoint), []byte("state")}, Last: true, To: "trim"})
	l.flush()
	wantCode(t, l.lastResponse().Err, code.BadRequest)
	l.wantValue(checkpoint, "1")
	l.wantValue("state", "1")
}
