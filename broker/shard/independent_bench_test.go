// SPDX-License-Identifier: Apache-2.0

package shard_test

import (
	"fmt"
	"testing"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
)

// load publishes and commits prepared batches in a cycle. Their ids have expired before they come again.
type load struct {
	core     *shard.Core
	eff      shard.Effects
	prepared []*shard.Publish
	publish  shard.Publish
	buffer   batch.Batch
	steps    int
	length   uint64
	stored   int
}

// newLoad returns a load of batches with n records each. writeOf gets a number that no other record has.
func newLoad(tb testing.TB, n int, writeOf func(number int) write) *load {
	const batches = 512 // one for each millisecond
	x := &load{core: shard.New(shard.Config{
		Node: "n1", Generation: 1, SharedIDs: true, DedupWindow: batches / 2 * time.Millisecond, SegmentBytes: 1 << 50,
	})}
	for i := range batches {
		writes := make([]write, n)
		for j := range writes {
			writes[j] = writeOf(i*n + j)
		}
		x.prepared = append(x.prepared, independent(tb, 0, 0, writes...))
	}
	for range batches { // the tables reach their sizes
		x.step()
	}
	return x
}

func (x *load) step() {
	x.publish = *x.prepared[x.steps%len(x.prepared)]
	x.buffer = append(x.buffer[:0], x.publish.Batch...)
	x.publish.Batch = x.buffer
	x.steps++
	now := int64(x.steps) * time.Millisecond.Microseconds()
	x.core.Step(now, &x.publish, &x.eff)
	x.length += uint64(len(x.eff.Append))
	x.core.Step(now, shard.Flushed{Length: x.length}, &x.eff)
	x.stored = int(x.eff.Answers[0].Ack.Count)
	x.eff.Reset()
}

func withNewID(number int) write {
	return write{key: fmt.Sprintf("key/%012d", number), id: fmt.Sprintf("%036d", number)}
}

func TestWinnersCostNoAllocation(t *testing.T) {
	x := newLoad(t, batch.MaxIndependent, withNewID)
	// The event Flushed takes one. The table's pages are too few to count.
	if n := testing.AllocsPerRun(200, x.step); n > 1 || x.stored != batch.MaxIndependent {
		t.Errorf("a batch takes %v allocations, and stores %d records", n, x.stored)
	}
}

// BenchmarkIndependent measures the core's cost for each record that is sent in an independent batch.
func BenchmarkIndependent(b *testing.B) {
	kinds := []struct {
		name    string
		writeOf func(number int) write
	}{
		{"ids", withNewID},
		{"a duplicate in 8", func(number int) write { return withNewID(number - number%8/7) }},
		{"conditions", func(number int) write { // each deletes a key that is absent, so it holds in every cycle
			return write{key: fmt.Sprintf("key/%012d", number), deletes: true, expects: new(uint64(0))}
		}},
	}
	for _, kind := range kinds {
		for _, n := range []int{8, 64, batch.MaxIndependent} {
			b.Run(fmt.Sprintf("%s/%d", kind.name, n), func(b *testing.B) {
				x := newLoad(b, n, kind.writeOf)
				b.ReportAllocs()
				for b.Loop() {
					x.step()
				}
				if x.stored < n*7/8 {
					b.Fatalf("the last batch has stored %d records", x.stored)
				}
				b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*n), "ns/record")
			})
		}
	}
}
