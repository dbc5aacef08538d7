// SPDX-License-Identifier: Apache-2.0

package batch_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"margay.dev/wire/batch"
	"margay.dev/wire/internal/compress"
)

// independentRecords returns records of which some have an id, and fates with a winner and a loser.
func independentRecords(rng *rand.Rand) ([]batch.Record, []batch.Fate) {
	n := []int{2, 3, 17, batch.MaxIndependent}[rng.IntN(4)]
	records, fates := make([]batch.Record, n), make([]batch.Fate, n)
	for i := range records {
		key := [][]byte{nil, {}, []byte("k"), fmt.Append(nil, i)}[rng.IntN(4)]
		r := withID(fmt.Sprint(rng.IntN(9)), key, start+rng.Int64N(1<<rng.IntN(50)))
		switch rng.IntN(5) {
		case 0:
			r.Headers = nil
		case 1:
			r.Headers = slices.Insert(r.Headers, 0, batch.Header{Key: "first", Value: []byte("so it has no id")})
		case 2:
			r.Value = nil
		case 3:
			r.TTL = time.Minute
		}
		records[i], fates[i] = r, batch.Fate(rng.IntN(2)*rng.IntN(5))
	}
	order := rng.Perm(n)
	fates[order[0]], fates[order[1]] = batch.FateStored, batch.FateDuplicate
	return records, fates
}

func wantIDs(t *testing.T, b batch.Batch, records []batch.Record) {
	t.Helper()
	var want []batch.RecordID
	for i, r := range records {
		if len(r.Headers) > 0 && r.Headers[0].Key == batch.DedupHeader {
			want = append(want, batch.RecordID{Index: i, ID: r.Headers[0].Value, Key: r.Key})
		}
	}
	if got := slices.Collect(b.DedupIDs()); !reflect.DeepEqual(got, want) || b.HasIDs() != (want != nil) {
		t.Fatalf("the batch has the ids %+v, want %+v", got, want)
	}
}

// The winners are the stored records for every reader, and so for slices, changed TTLs and compaction.
func TestWinnersKeepTheirRecordsAndIDs(t *testing.T) {
	for seed := range uint64(300) {
		records, fates := independentRecords(rand.New(rand.NewPCG(seed, 0)))
		sent, err := batch.CheckProduced(shareIDs(t, records...), batch.Limits{})
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		wantIDs(t, sent, records)
		b, err := batch.CheckStored(assigned(winners(t, sent, fates...), leaderPlace))
		if err != nil || b.ProducerID() != sent.ProducerID() || b.ProducerSequence() != sent.ProducerSequence() {
			t.Fatalf("seed %d: the winners are invalid, or have another producer: %v", seed, err)
		}
		var want []batch.Record
		for i, fate := range fates {
			if b.Fates().At(i) != fate {
				t.Fatalf("seed %d: record %d has the fate %d, want %d", seed, i, b.Fates().At(i), fate)
			}
			if fate == batch.FateStored {
				want = append(want, records[i])
			}
		}
		if got, err := readAll(b); err != nil || !reflect.DeepEqual(got, want) || b.Fates().Losers() != len(records)-len(want) {
			t.Fatalf("seed %d: the winners are %+v, %v; want %+v", seed, got, err, want)
		}
		wantIDs(t, b, want)
		wantDerivedForms(t, b, want)
	}
}

func wantDerivedForms(t *testing.T, b batch.Batch, want []batch.Record) {
	t.Helper()
	s, err := batch.BuildSlice(b, slices.Compact([]int{0, len(want) - 1}))
	if err != nil {
		t.Fatal(err)
	}
	got, _, err := readSlice(s)
	if err != nil || !reflect.DeepEqual(got[0], want[0]) || !reflect.DeepEqual(got[len(got)-1], want[len(want)-1]) {
		t.Fatalf("a slice of the first and the last has %+v, %v", got, err)
	}
	timed, err := b.WithTTLs(func(uint64, *batch.Meta) time.Duration { return time.Hour })
	if err == nil {
		_, err = batch.CheckStored(timed)
	}
	if err != nil || timed.Fates() != b.Fates() {
		t.Fatalf("with other TTLs, the batch is invalid or has other fates: %v", err)
	}
	wantIDs(t, timed, want)
}

func TestWinnersNeedAWinnerAndALoser(t *testing.T) {
	sent := shareIDs(t, withID("a", nil, 1), withID("b", nil, 1))
	for _, fates := range [][]batch.Fate{
		{}, {batch.FateDuplicate, batch.FateConflict}, {batch.FateForgotten}, {0, 0, batch.FateDuplicate},
	} {
		if _, err := batch.NewBuilder(batch.Limits{}).Winners(sent, batch.PackFates(fates)); !errors.Is(err, batch.ErrFates) {
			t.Errorf("fates %v: got %v, want ErrFates", fates, err)
		}
	}
}

func TestWinnersRefuseAnIDThatCompressionHid(t *testing.T) {
	const posSize, posAttributes = 52, 58
	plain := shareIDs(t, withID("a", nil, 1), batch.Record{Value: make([]byte, 1000)})
	head := plain.Size() - plain.PlainSize()
	body, _ := compress.Zstd(nil, plain[head:])
	hiding := slices.Concat(plain[:head], body)
	binary.LittleEndian.PutUint32(hiding[posSize:], uint32(len(hiding)))
	binary.LittleEndian.PutUint16(hiding[posAttributes:], uint16(batch.Zstd))
	sent, err := batch.CheckProduced(reseal(hiding, false), batch.Limits{})
	if err != nil {
		t.Fatal(err)
	}
	fates := batch.PackFates([]batch.Fate{batch.FateStored, batch.FateConflict})
	if _, err := batch.NewBuilder(batch.Limits{}).Winners(sent, fates); !errors.Is(err, batch.ErrDedup) {
		t.Errorf("got %v, want ErrDedup", err)
	}
}

// The loser is small, and its timestamp is the only one from which all others are near.
func TestWinnersOfTheLargestBatchCanBeRelocated(t *testing.T) {
	records := make([]batch.Record, batch.MaxIndependent)
	records[1].Timestamp = 1<<63 - 1
	last := &records[len(records)-1]
	last.Value = make([]byte, batch.MaxIndependentBytes-1000)
	last.Value = make([]byte, len(last.Value)+batch.MaxIndependentBytes-shareIDs(t, records...).Size())
	fates := make([]batch.Fate, len(records))
	fates[0], fates[len(fates)-2] = batch.FateConflict, batch.FateConflict
	sent := shareIDs(t, records...)
	b, err := batch.NewBuilder(batch.Limits{Batch: sent.Size()}).Winners(sent, batch.PackFates(fates))
	if err != nil {
		t.Fatal(err)
	}
	if b.Size() <= sent.Size() || b.Size() > batch.MaxBatch-batch.MaxOrigin {
		t.Errorf("the winners of %d bytes have %d", sent.Size(), b.Size())
	}
	last.Value = append(last.Value, 0)
	if build(t, 0, 0, batch.None, records...).MayBeIndependent() || build(t, 0, 0, batch.Zstd, records...).MayBeIndependent() {
		t.Error("a larger batch may be independent")
	}
}

func TestSharedBatchIsBounded(t *testing.T) {
	large, plain := batch.Record{Value: make([]byte, batch.MaxIndependentBytes)}, batch.Record{Value: []byte("v")}
	identified := withID("a", nil, 0)
	for name, records := range map[string][]batch.Record{
		"bytes":              {large, plain},
		"ids":                slices.Repeat([]batch.Record{identified}, batch.MaxIndependent+1),
		"an id after others": append(slices.Repeat([]batch.Record{plain}, batch.MaxIndependent), identified),
		"others after an id": append([]batch.Record{identified}, slices.Repeat([]batch.Record{plain}, batch.MaxIndependent)...),
	} {
		b := batch.NewBuilder(batch.Limits{})
		b.ShareIDs()
		for i, r := range records {
			if err := b.Add(r); errors.Is(err, batch.ErrFull) != (i == len(records)-1) {
				t.Fatalf("%s: record %d of %d: %v", name, i, len(records), err)
			}
		}
		if out, err := b.Build(0, 0, batch.None); err != nil || !out.MayBeIndependent() {
			t.Errorf("%s: the batch may not be independent: %v", name, err)
		}
	}
}

// The hash is stored, so it must be that of docs/formats/batch.md for keys of every length.
func TestIDHashFollowsItsDefinition(t *testing.T) {
	for _, id := range [][]byte{[]byte("a"), bytes.Repeat([]byte("i"), batch.MaxDedupID)} {
		for size := range 300 {
			key := bytes.Repeat([]byte("k"), size)
			want := sha256.Sum256(slices.Concat(binary.AppendUvarint(nil, uint64(len(id))), id, []byte{1}, key))
			if got := batch.HashID(id, key); !bytes.Equal(got[:], want[:16]) {
				t.Fatalf("an id of %d bytes and a key of %d have the hash %x, want %x", len(id), size, got, want[:16])
			}
		}
	}
}

func TestIDsAreReadAndHashedWithoutAllocation(t *testing.T) {
	b := shareIDs(t, withID("a", []byte("k"), 1), withID("b", make([]byte, batch.MaxKey), 1))
	var hashes [2]batch.IDHash
	n := testing.AllocsPerRun(100, func() {
		for r := range b.DedupIDs() {
			hashes[r.Index] = batch.HashID(r.ID, r.Key)
		}
	})
	if n != 0 || hashes[0] == hashes[1] {
		t.Errorf("%v allocations for the hashes %x", n, hashes)
	}
}
