// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"encoding/binary"
	"testing"
	"time"

	"margay.dev/wire/batch"
)

// idSource feeds a table batches of new ids, at the highest rate that its default limit allows.
type idSource struct {
	tb      testing.TB
	core    *Core
	builder *batch.Builder
	batch   batch.Batch
	record  batch.Record
	offset  uint64
}

const idsInBatch = 64

func newIDSource(tb testing.TB) *idSource {
	return &idSource{
		tb: tb, core: New(Config{SharedIDs: true}), builder: batch.NewBuilder(batch.Limits{}),
		record: batch.Record{Key: []byte("key"), Value: []byte("v"), Headers: []batch.Header{{Key: batch.DedupHeader, Value: make([]byte, 36)}}},
	}
}

// add looks up and stores the ids of one batch, as a leader does.
func (s *idSource) add() {
	s.builder.Reset()
	s.builder.ShareIDs()
	for i := range uint64(idsInBatch) {
		binary.LittleEndian.PutUint64(s.record.Headers[0].Value, s.offset+i)
		if err := s.builder.Add(s.record); err != nil {
			s.tb.Fatal(err)
		}
	}
	var err error
	if s.batch, err = s.builder.BuildTo(s.batch, 0, 0, batch.None); err != nil {
		s.tb.Fatal(err)
	}
	table := &s.core.dedups
	at := int64(s.offset) * DefaultDedupWindow.Microseconds() / MaxDedupIDs
	s.batch.Assign(batch.Assigned{BaseOffset: s.offset, AppendTime: at})
	hashes := make([]batch.IDHash, 0, idsInBatch)
	for r := range s.batch.DedupIDs() {
		hashes = append(hashes, batch.HashID(r.ID, r.Key))
		if _, known := table.originalOf(hashes[r.Index], r.ID, at); known {
			s.tb.Fatalf("the id at offset %d is known", s.offset+uint64(r.Index))
		}
	}
	if err := table.checkSpace(at); err != nil {
		s.tb.Fatal(err)
	}
	table.rememberHashed(s.batch, hashes)
	s.offset += idsInBatch
}

func (s *idSource) fill() *idSource {
	for s.offset < MaxDedupIDs {
		s.add()
	}
	return s
}

func TestDedupIDsAllocateOnlyPages(t *testing.T) {
	s := newIDSource(t)
	if n := testing.AllocsPerRun(1000, s.add); n > 0 { // the average is rounded down
		t.Errorf("%v allocations for each batch of %d ids", n, idsInBatch)
	}
}

func TestDefaultDedupLimitSustainsItsRate(t *testing.T) {
	if testing.Short() {
		t.Skip("fills a table of 100 MB")
	}
	s := newIDSource(t).fill()
	for range 1000 { // each fails the test if it is refused
		s.add()
	}
	if rate := s.core.dedups.rows.length / int(DefaultDedupWindow/time.Second); rate < 15_000 {
		t.Errorf("the table holds %d ids for each second of its window", rate)
	}
}

func BenchmarkFullDedupTable(b *testing.B) {
	s := newIDSource(b).fill()
	b.Run("add", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			s.add()
		}
		b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*idsInBatch), "ns/id")
	})
	b.Run("checkpoint", func(b *testing.B) {
		b.ReportAllocs()
		size := 0
		for b.Loop() {
			size = 0
			for _, part := range batch.BuildCheckpoint(s.core.dedups.entries()...) {
				size += part.Size()
			}
		}
		b.ReportMetric(float64(size), "bytes")
	})
	b.Run("replay", func(b *testing.B) { // with the first lookup, which builds the index
		checkpoint := batch.BuildCheckpoint(s.core.dedups.entries()...)
		for b.Loop() {
			c := New(Config{SharedIDs: true})
			for _, part := range checkpoint {
				if err := c.Replay(part); err != nil {
					b.Fatal(err)
				}
			}
			c.dedups.original([]byte("id"), nil, 0)
		}
	})
}
