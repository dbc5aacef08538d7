// SPDX-License-Identifier: Apache-2.0

package logread_test

import (
	"errors"
	"iter"
	"slices"
	"testing"

	"margay.dev/broker/internal/reading/logread"
	"margay.dev/storage"
	"margay.dev/wire/batch"
)

// fakeLog returns chunks of up to three batches in one buffer, which it reuses.
type fakeLog struct {
	batches []batch.Batch
	start   uint64
	gap     storage.GapError
	buf     []byte
	reads   int
}

func newLog(t *testing.T, length int) *fakeLog {
	t.Helper()
	l := &fakeLog{}
	for i := range length {
		builder := batch.NewBuilder(batch.Limits{})
		if err := builder.Add(batch.Record{Value: make([]byte, i), Timestamp: 1}); err != nil {
			t.Fatal(err)
		}
		b, err := builder.Build(0, 0, batch.None)
		if err != nil {
			t.Fatal(err)
		}
		b.Assign(batch.Assigned{Sequence: uint64(i), BaseOffset: uint64(i), Generation: 1, AppendTime: 1})
		l.batches = append(l.batches, b)
	}
	return l
}

func (l *fakeLog) read(seq, until uint64) ([]byte, error) {
	l.reads++
	switch {
	case seq < l.start:
		return nil, storage.ErrDropped
	case seq < l.gap.FromSequence:
		until = min(until, l.gap.FromSequence)
	case seq < l.gap.ToSequence:
		return nil, &l.gap
	}
	l.buf = l.buf[:0]
	for _, b := range l.batches[seq:min(until, seq+3, uint64(len(l.batches)))] {
		l.buf = append(l.buf, b...)
	}
	return l.buf, nil
}

func sequences(batches iter.Seq[batch.Batch]) (all []uint64) {
	for b := range batches {
		all = append(all, b.Sequence())
	}
	return all
}

func TestBatchesSplitsAChunkWithoutAllocating(t *testing.T) {
	l := newLog(t, 3)
	chunk, _ := l.read(0, 3)
	got := slices.Collect(logread.Batches(chunk))
	if !slices.EqualFunc(got, l.batches, slices.Equal) {
		t.Fatalf("batches = %x, want %x", got, l.batches)
	}
	if cap(got[0]) != len(got[0]) {
		t.Error("an append to the first batch would overwrite the second")
	}
	size := 0
	allocations := testing.AllocsPerRun(10, func() {
		for b := range logread.Batches(chunk) {
			size += len(b)
		}
	})
	if allocations != 0 {
		t.Errorf("%v allocations, want none", allocations)
	}
}

func TestIteratorReadsItsRange(t *testing.T) {
	gap := storage.GapError{FromSequence: 2, ToSequence: 6}
	for name, c := range map[string]struct {
		from, until uint64
		start       uint64
		gap         storage.GapError
		askStart    bool
		want        []uint64
		err         error
	}{
		"several chunks":          {from: 1, until: 8, want: []uint64{1, 2, 3, 4, 5, 6, 7}},
		"empty range":             {from: 4, until: 4},
		"gap":                     {until: 8, gap: gap, want: []uint64{0, 1, 6, 7}},
		"gap beyond the range":    {until: 4, gap: gap, want: []uint64{0, 1}},
		"deleted and passed over": {until: 7, start: 5, askStart: true, want: []uint64{5, 6}},
		"deleted, then a gap":     {until: 7, start: 3, gap: gap, askStart: true, want: []uint64{6}},
		"deleted and reported":    {until: 7, start: 5, err: storage.ErrDropped},
		"log ends early":          {from: 8, until: 12, want: []uint64{8, 9}, err: logread.ErrNoBatch},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLog(t, 10)
			l.start, l.gap = c.start, c.gap
			source := logread.Source{Read: l.read}
			if c.askStart {
				source.Start = func() uint64 { return l.start }
			}
			it := logread.New(source, c.from, c.until)
			got := sequences(it.All())
			if !slices.Equal(got, c.want) || !errors.Is(it.Err(), c.err) || !it.Done() {
				t.Errorf("read %v with error %v, done %v; want %v with error %v", got, it.Err(), it.Done(), c.want, c.err)
			}
		})
	}
}

func TestIteratorFailsIfTheStartHasNotMoved(t *testing.T) {
	l := newLog(t, 5)
	l.start = 3
	it := logread.New(logread.Source{Read: l.read, Start: func() uint64 { return 0 }}, 0, 5)
	first, again := it.Fill(), it.Fill()
	if first || again || !errors.Is(it.Err(), storage.ErrDropped) || l.reads != 1 {
		t.Errorf("error %v after %d reads, want ErrDropped after one", it.Err(), l.reads)
	}
}

func TestCallerDecidesAboutAGap(t *testing.T) {
	for pass, want := range map[bool][]uint64{true: {0, 4}, false: {0}} {
		l := newLog(t, 5)
		l.gap = storage.GapError{FromSequence: 1, ToSequence: 4}
		var seen []storage.GapError
		onGap := func(gap *storage.GapError) bool {
			seen = append(seen, *gap)
			return pass
		}
		it := logread.New(logread.Source{Read: l.read, OnGap: onGap}, 0, 5)
		got := sequences(it.All())
		if !slices.Equal(got, want) || len(seen) != 1 || seen[0] != l.gap || (it.Err() == nil) != pass {
			t.Errorf("OnGap returns %v: read %v, saw %v, error %v", pass, got, seen, it.Err())
		}
	}
}

func TestIteratorResumesAtTheBatchWhereALoopWasLeft(t *testing.T) {
	for stop := range uint64(5) {
		l := newLog(t, 5)
		it := logread.New(logread.Source{Read: l.read}, 0, 5)
		for b := range it.All() {
			if b.Sequence() == stop {
				break
			}
		}
		if it.Sequence() != stop || it.Done() {
			t.Errorf("left at %d: next sequence %d, done %v", stop, it.Sequence(), it.Done())
		}
		want := []uint64{0, 1, 2, 3, 4}[stop:]
		if got := sequences(it.All()); !slices.Equal(got, want) || l.reads != 2 {
			t.Errorf("left at %d: the rest is %v after %d reads, want %v after 2", stop, got, l.reads, want)
		}
	}
}
