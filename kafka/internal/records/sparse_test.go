// SPDX-License-Identifier: Apache-2.0

package records

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/codec"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/wire/batch"
)

// sparse returns a batch with a value of the given size at each offset.
func sparse(with encoding, size func(offset int32) int, offsets ...int32) Produced {
	var plain []byte
	for _, offset := range offsets {
		r := kmsg.Record{OffsetDelta: offset, Value: bytes.Repeat([]byte{byte(offset)}, size(offset))}
		r.Length = int32(len(r.AppendTo(nil)) - 1)
		plain = r.AppendTo(plain)
	}
	return wrap(with.attribute, int32(len(offsets)), with.compress(plain))
}

func small(int32) int { return 10 }

// describeRuns lists the offsets of each run, and checks that each has its own value.
func describeRuns(t *testing.T, runs []Run) string {
	t.Helper()
	var all [][]uint64
	for _, run := range runs {
		run.Batch.Assign(batch.Assigned{BaseOffset: run.First})
		b, err := batch.CheckStored(run.Batch)
		if err != nil {
			t.Fatal(err)
		}
		var offsets []uint64
		for reader, r := b.Records(), new(batch.Record); len(offsets) < b.Count(); offsets = append(offsets, reader.Offset()) {
			if ok, err := reader.Next(r); !ok || r.Value[0] != byte(reader.Offset()) {
				t.Fatalf("offset %d has the value %v: %v", reader.Offset(), r.Value, err)
			}
		}
		all = append(all, offsets)
	}
	return fmt.Sprint(all)
}

func TestSparseBatchIsSplitAtGapsAndLimits(t *testing.T) {
	transcoder := NewTranscoder(batch.Limits{Records: 3})
	for _, c := range codecs() {
		for from, want := range map[uint64]string{0: "[[1 2] [4] [7 8 9] [10]]", 2: "[[2] [4] [7 8 9] [10]]", 8: "[[8 9 10]]", 11: "[]"} {
			buf := make([]byte, 0, 300) // too small for all runs
			runs, until, refusal := transcoder.Split(buf, sparse(c, small, 1, 2, 4, 7, 8, 9, 10), Span{From: from, End: 12}, Target{})
			if got := describeRuns(t, runs); got != want || until != 12 || refusal != nil {
				t.Errorf("%s, from %d: got %s until %d, want %s: %v", c.name, from, got, until, want, refusal)
			}
		}
	}
}

func TestOnlyLargeRunsAreCompressed(t *testing.T) {
	size := func(offset int32) int { return int(offset) * 100 }
	for _, c := range codecs() {
		runs, _, refusal := NewTranscoder(batch.Limits{}).Split(nil, sparse(c, size, 1, 5), Span{End: 6}, Target{})
		if refusal != nil || runs[0].Batch.Compressed() || runs[1].Batch.Compressed() != (c.attribute != codec.None) {
			t.Errorf("%s: the wrong runs are compressed: %v", c.name, refusal)
		}
	}
}

func TestRecordThatIsTooLargeRefusesItsSparseBatch(t *testing.T) {
	var blamed []int32
	to := Target{Invalid: func(index int32, _ *errcode.Error) { blamed = append(blamed, index) }}
	size := func(offset int32) int { return 1 + int(offset%2)*1000 }
	runs, _, refusal := NewTranscoder(batch.Limits{Record: 500}).Split(nil, sparse(codecs()[0], size, 2, 3, 4, 7), Span{End: 8}, to)
	if runs != nil || refusal == nil || refusal.Code != errcode.MessageTooLarge || !slices.Equal(blamed, []int32{1, 3}) {
		t.Errorf("got %d runs and %v, with the records %v to blame", len(runs), refusal, blamed)
	}
}

func TestSplitStopsBeforeItsFirstSurplusRun(t *testing.T) {
	var offsets []int32
	for i := range int32(maxRuns + 2) {
		offsets = append(offsets, 2*i)
	}
	runs, until, refusal := NewTranscoder(batch.Limits{}).Split(nil, sparse(codecs()[0], small, offsets...), Span{End: 1 << 20}, Target{})
	if len(runs) != maxRuns || until != 2*maxRuns || refusal != nil {
		t.Errorf("got %d runs until %d: %v", len(runs), until, refusal)
	}
}

// failingSource yields its records, and then an error.
type failingSource struct{ Source }

func (s failingSource) Next(r *batch.Record) (bool, error) {
	if ok, _ := s.Source.Next(r); ok {
		return true, nil
	}
	return false, batch.ErrSize
}

func TestOpenBatchKeepsItsRecordsIfASourceFails(t *testing.T) {
	runs, _, _ := NewTranscoder(batch.Limits{}).Split(nil, sparse(codecs()[0], small, 1, 2, 4, 6), Span{End: 7}, Target{})
	describeRuns(t, runs) // assigns their offsets
	var open OpenBatch
	var out []byte
	for i, src := range []Source{runs[0].Batch.Records(), failingSource{runs[1].Batch.Records()}, runs[2].Batch.Records()} {
		var err error
		out, _, err = open.Append(out, src, 0)
		if (err != nil) != (i == 1) {
			t.Fatalf("source %d: %v", i, err)
		}
	}
	open.Seal(out)
	p, refusal := Check(out)
	if refusal != nil {
		t.Fatal(refusal)
	}
	runs, _, refusal = NewTranscoder(batch.Limits{}).Split(nil, p, Span{End: 7}, Target{})
	if got := describeRuns(t, runs); got != "[[1 2] [6]]" || refusal != nil {
		t.Errorf("got %s: %v", got, refusal)
	}
}
