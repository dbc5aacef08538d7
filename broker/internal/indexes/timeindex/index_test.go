// SPDX-License-Identifier: Apache-2.0

package timeindex

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"

	"margay.dev/broker/internal/reading/historypool"
	"margay.dev/storage"
	"margay.dev/storage/segment"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/batch"
)

const perBatch, perSegment = 4, 32

// fakeLog has batches of 32 KiB, so four blocks per segment. It counts the bytes that are read.
type fakeLog struct {
	t       *testing.T
	opts    storage.Options
	batches []batch.Batch
	records []Match // by offset
	first   int     // sequence of the oldest segment
	read    int
}

func newLog(t *testing.T) *fakeLog {
	t.Helper()
	l := &fakeLog{t: t, opts: storage.Options{FS: memfs.New(rand.New(rand.NewPCG(1, 1))), Dir: "/shard", ID: batch.NewLogID()}}
	l.must(l.opts.FS.MkdirAll(l.opts.Dir))
	return l
}

func (l *fakeLog) must(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

func (l *fakeLog) add(b batch.Batch, err error) {
	l.must(err)
	b.Assign(batch.Assigned{Sequence: uint64(len(l.batches)), BaseOffset: uint64(len(l.records)), Generation: 1})
	l.batches = append(l.batches, b)
}

func (l *fakeLog) write(batches int, millis func(offset int) int64) {
	value := make([]byte, 8<<10)
	for range batches {
		build, added := batch.NewBuilder(batch.Limits{}), []Match{}
		for offset := len(l.records); offset < len(l.records)+perBatch; offset++ {
			m := Match{Offset: uint64(offset), Millis: millis(offset)}
			l.must(build.Add(batch.Record{Value: value, Timestamp: m.Millis * 1000}))
			added = append(added, m)
		}
		l.add(build.Build(0, 0, batch.None))
		l.records = append(l.records, added...)
	}
}

func (l *fakeLog) Segments() (infos []storage.SegmentInfo) {
	for from := l.first; from < len(l.batches); from += perSegment {
		next := min(from+perSegment, len(l.batches))
		infos = append(infos, storage.SegmentInfo{BaseSequence: uint64(from), NextSequence: uint64(next)})
	}
	return infos
}

func (l *fakeLog) Read(_ context.Context, _ *historypool.Job, seq, _ uint64) ([]byte, error) {
	l.read += len(l.batches[seq])
	return l.batches[seq], nil
}

// expect compares a search with a scan of the readable records, and returns the bytes that it read.
func (l *fakeLog) expect(x *Index, q Query, readable []Match) int {
	l.t.Helper()
	var want Match
	exists := false
	for _, m := range readable {
		if m.Millis >= q.Millis && (!exists || (q.Largest && m.Millis > want.Millis)) {
			want, exists = m, true
		}
	}
	if q.Mark == 0 {
		q.Mark = uint64(len(l.batches))
	}
	l.read = 0
	got, found, err := x.Find(l.t.Context(), q)
	if err != nil || got != want || found != exists {
		l.t.Fatalf("%+v: got %+v (%v, %v), want %+v (%v)", q, got, found, err, want, exists)
	}
	return l.read
}

func TestSearchesMatchAScan(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	l := newLog(t)
	x := New(l, l.opts)
	var relocated []Match
	var q Query
	for round := range 30 {
		l.write(1+rng.IntN(20), func(offset int) int64 { return int64(offset/3 + rng.IntN(100)) })
		if round > 10 && round%3 == 0 { // the start moves into a batch, and one record before it is relocated
			kept := l.records[q.StartOffset+1]
			l.add(batch.BuildCarried([]batch.Carried{{Timestamp: kept.Millis * 1000, Offset: kept.Offset, Generation: 1}}, batch.None))
			relocated = append(relocated, kept)
			q.StartOffset += 37
			q.StartSequence = q.StartOffset / perBatch
			q.Relocated = func(offset uint64) (bool, error) { return offset != 1, nil }
			l.first = int(q.StartSequence) / perSegment * perSegment
		}
		if round%7 == 0 {
			x.Close()
			x = New(l, l.opts)
		}
		q.Mark = uint64(len(l.batches))
		end := uint64(len(l.records))
		if round < 10 { // the last batch is not committed
			q.Mark, end = max(q.Mark-1, 1), max(end-perBatch, perBatch)
		}
		readable := slices.Concat(relocated[min(len(relocated), 1):], l.records[q.StartOffset:end])
		for i := range 20 {
			q.Largest, q.Millis = i == 0, int64(rng.IntN(i*25+1))
			l.expect(x, q, readable)
		}
	}
}

func TestSearchReadsOneBlockAlsoAfterARestart(t *testing.T) {
	l := newLog(t)
	l.write(8*perSegment+1, func(offset int) int64 { return int64(offset) })
	x := New(l, l.opts)
	if n := l.expect(x, Query{Millis: 5}, l.records); n > 6*blockBytes {
		t.Errorf("a first search for an early time read %d bytes", n)
	}
	l.expect(x, Query{Largest: true}, l.records)
	for _, index := range []*Index{x, New(l, l.opts)} {
		for _, q := range []Query{{Millis: 1 << 60}, {Millis: 700}, {Largest: true}} {
			if n := l.expect(index, q, l.records); n > blockBytes+blockBytes/4 {
				t.Errorf("%+v read %d bytes", q, n)
			}
		}
	}
}

func TestUnusableFilesAreRebuiltAndStrayOnesRemoved(t *testing.T) {
	l := newLog(t)
	l.write(2*perSegment+1, func(offset int) int64 { return int64(offset) })
	x := New(l, l.opts)
	l.expect(x, Query{Largest: true}, l.records)
	first, second := "/shard/"+segment.TimeIndexName(0), "/shard/"+segment.TimeIndexName(perSegment)
	good, err := vfs.ReadFile(l.opts.FS, second, maxFileBytes)
	l.must(err)
	foreign, err := vfs.ReadFile(l.opts.FS, first, maxFileBytes)
	l.must(err)
	flipped := slices.Clone(good)
	flipped[len(flipped)-checksumSize-blockSize/2+3] ^= 0x80 // the sign of the last block's greatest timestamp
	for _, bad := range [][]byte{nil, good[:len(good)-blockSize], flipped, foreign} {
		for _, index := range []*Index{x, New(l, l.opts)} {
			l.must(vfs.WriteFile(l.opts.FS, second, bad))
			l.expect(index, Query{Millis: 250}, l.records)
			if now, _ := vfs.ReadFile(l.opts.FS, second, maxFileBytes); !slices.Equal(now, good) {
				t.Fatalf("a file of %d bytes was not rebuilt", len(bad))
			}
		}
	}
	l.first = perSegment
	l.expect(New(l, l.opts), Query{}, l.records[perSegment*perBatch:])
	if _, err := l.opts.FS.Stat(first); !errors.Is(err, vfs.ErrNotExist) {
		t.Errorf("the file of a deleted segment: %v", err)
	}
}

func FuzzDecode(f *testing.F) {
	var store files
	f.Add(store.encode(storage.SegmentInfo{}, []block{newBlock(0), newBlock(9)}))
	f.Fuzz(func(t *testing.T, data []byte) {
		blocks := store.decode(storage.SegmentInfo{}, data)
		if blocks != nil && !slices.Equal(store.encode(storage.SegmentInfo{}, blocks), data) {
			t.Errorf("%x decodes to %+v", data, blocks)
		}
	})
}
