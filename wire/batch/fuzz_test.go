// SPDX-License-Identifier: Apache-2.0

package batch_test

import (
	"bytes"
	"encoding/binary"
	"path/filepath"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"

	"margay.dev/wire/batch"
)

// seedVectors seeds a fuzz target with the golden vectors of one kind, which already cover the edge
// cases. The targets repair sizes and checksums, so that mutations reach the code after those
// checks.
func seedVectors(f *testing.F, prefixes ...string) {
	f.Helper()
	paths, err := filepath.Glob(filepath.Join(vectorDir, "batch", "*.hex"))
	if err != nil || len(paths) == 0 {
		f.Fatalf("no vectors: %v", err)
	}
	for _, p := range paths {
		for _, prefix := range prefixes {
			if strings.HasPrefix(filepath.Base(p), prefix) {
				f.Add(readHex(f, p))
			}
		}
	}
}

// FuzzCheckProduced checks that no input makes checking or reading panic. An accepted batch is in
// the builder's canonical form, so equal batches have equal bytes.
func FuzzCheckProduced(f *testing.F) {
	seedVectors(f, "produced_", "refused_")
	f.Fuzz(func(t *testing.T, raw []byte) {
		if len(raw) >= batch.HeaderSize {
			clear(raw[:48])
			reseal(reframe(raw), false)
		}
		b, err := batch.CheckProduced(raw, batch.Limits{})
		if err != nil {
			return
		}
		if walkErr := walkMetas(b); walkErr != nil {
			t.Fatalf("accepted, but its metas cannot be read: %v", walkErr)
		}
		var records []batch.Record
		boundAllocation(t, uint64(64*len(raw)+8*b.PlainSize()), func() { records, err = readAll(b) })
		if err != nil {
			if !b.Compressed() {
				t.Fatalf("accepted, but its records cannot be read: %v", err)
			}
			return
		}
		if again := rebuild(t, b, records); !b.Compressed() && !bytes.Equal(again, b) {
			t.Fatalf("%x is written as %x", []byte(b), []byte(again))
		}
	})
}

// FuzzCheckStored checks that any stored bytes with valid checksums are read without a panic or
// excessive allocation.
func FuzzCheckStored(f *testing.F) {
	seedVectors(f, "stored_", "produced_", "control_", "refused_")
	f.Fuzz(func(t *testing.T, raw []byte) {
		if len(raw) >= batch.HeaderSize {
			copy(raw[4:], "MGB1")
			reseal(reframe(raw), true)
		}
		size, peekErr := batch.Peek(raw)
		b, err := batch.CheckStored(raw)
		if err != nil {
			return
		}
		if peekErr != nil || size != b.Size() || len(b) != size {
			t.Fatalf("peeked %d, %v; checked %d", size, peekErr, b.Size())
		}
		boundAllocation(t, uint64(64*len(raw)+8*b.PlainSize()), func() {
			_ = walkMetas(b)
			_, _ = readRelocated(b)
			_, _ = b.Entries()
			_, _ = b.CheckpointPart()
			_ = slices.Collect(b.DedupIDs())
			if b.HasLosers() != b.Fates().Fit(b.Count()) {
				t.Fatalf("accepted, but its fates are %x", b.Fates())
			}
			if s, ok, err := b.Settlement(); err != nil || ok != b.HasSettlement() || (ok && (s.Group == 0 || len(s.Tokens) == 0)) {
				t.Fatalf("accepted, but its settlement is %+v, %v", s, err)
			}
		})
		before := bytes.Clone(b[47:])
		b.Assign(batch.Assigned{Sequence: b.Sequence() + 1, BaseOffset: b.BaseOffset(), AppendTime: b.AppendTime(), Origin: b.Origin()})
		if _, err := batch.CheckStored(b); err != nil || !bytes.Equal(before, b[47:]) {
			t.Fatalf("assigning again: %v", err)
		}
	})
}

// FuzzLeaderBatches checks that a readable batch of relocated or expired records is rebuilt with
// the same bytes.
func FuzzLeaderBatches(f *testing.F) {
	seedVectors(f, "stored_carried", "stored_expired", "refused_carried", "refused_expired")
	f.Fuzz(func(t *testing.T, raw []byte) {
		if len(raw) >= batch.HeaderSize {
			copy(raw[4:], "MGB1")
			reseal(reframe(raw), true)
		}
		b, err := batch.CheckStored(raw)
		if err != nil || (!b.IsCarried() && !b.IsExpired()) || b.Compressed() {
			return
		}
		records, err := readRelocated(b)
		if err != nil {
			return
		}
		for _, r := range records[:min(len(records), 8)] { // each walks the batch
			if !b.IsCarried() {
				break
			}
			s, ok, err := batch.SliceCarried(b, r.Offset)
			if err != nil || !ok {
				t.Fatalf("offset %d is readable, but SliceCarried = %v, %v", r.Offset, ok, err)
			}
			if s, err = batch.CheckSlice(s); err != nil {
				t.Fatalf("the slice of offset %d, %x, fails CheckSlice: %v", r.Offset, []byte(s), err)
			}
			if back, offsets, err := readSlice(s); err != nil || len(back) != 1 || offsets[0] != r.Offset {
				t.Fatalf("the slice of offset %d, %x, reads as %+v, %v", r.Offset, []byte(s), back, err)
			}
		}
		var again batch.Batch
		switch scheduled := slices.ContainsFunc(records, func(r batch.Carried) bool { return r.TTL > 0 || r.Delay > 0 || r.Priority > 0 }); {
		case b.IsExpired():
			keys := make([][]byte, len(records))
			for i, r := range records {
				if r.Timestamp != b.FirstTimestamp() {
					return // no leader writes such a batch
				}
				keys[i] = r.Key
			}
			again = batch.BuildExpired(keys, b.FirstTimestamp())
		case scheduled != b.Scheduled():
			return // likewise
		case !b.StatesOrigin():
			return // this form is only read
		default:
			again = relocated(t, batch.None, records...)
		}
		if !bytes.Equal(again[48:], b[48:]) {
			t.Fatalf("%x is written as %x", []byte(b[48:]), []byte(again[48:]))
		}
	})
}

// FuzzEntries checks that a readable control batch is rebuilt with the same bytes.
func FuzzEntries(f *testing.F) {
	seedVectors(f, "control_", "refused_entry", "refused_control")
	f.Fuzz(func(t *testing.T, raw []byte) {
		if len(raw) >= batch.HeaderSize {
			copy(raw[4:], "MGB1")
			reseal(reframe(raw), true)
		}
		b, err := batch.CheckStored(raw)
		if err != nil || !b.IsControl() {
			return
		}
		var entries []batch.Entry
		boundAllocation(t, uint64(64*len(raw)), func() { entries, err = b.Entries() })
		if err != nil {
			return
		}
		again := batch.BuildControl(entries...)
		if !bytes.Equal(again[48:], b[48:]) {
			t.Fatalf("%x is written as %x", []byte(b[48:]), []byte(again[48:]))
		}
		for _, e := range entries {
			if back, err := batch.BuildControl(e).Entries(); err != nil || !reflect.DeepEqual(back, []batch.Entry{e}) {
				t.Fatalf("%+v came back as %+v, %v", e, back, err)
			}
		}
	})
}

// reframe sets the header's sizes to match raw, if possible.
func reframe(raw []byte) []byte {
	u32 := binary.LittleEndian
	u32.PutUint32(raw[52:], uint32(len(raw)))
	meta := u32.Uint32(raw[92:])
	if body := len(raw) - batch.HeaderSize - int(meta); body >= 0 && raw[58]&3 == 0 {
		u32.PutUint32(raw[88:], uint32(body))
	}
	return raw
}

func walkMetas(b batch.Batch) error {
	metas := b.Metas()
	var m batch.Meta
	for {
		if ok, err := metas.Next(&m); err != nil || !ok {
			return err
		}
	}
}

func rebuild(t *testing.T, b batch.Batch, records []batch.Record) batch.Batch {
	t.Helper()
	builder := batch.NewBuilder(batch.Limits{})
	if b.HasIDs() {
		builder.ShareIDs()
	}
	for _, r := range records {
		if err := builder.Add(r); err != nil {
			t.Fatalf("accepted %+v, but would not write it: %v", r, err)
		}
	}
	if s, ok, err := b.Settlement(); err != nil {
		t.Fatalf("accepted, but its settlement cannot be read: %v", err)
	} else if ok {
		if err := builder.SetSettlement(s); err != nil {
			t.Fatalf("accepted %+v, but would not write it: %v", s, err)
		}
	}
	out, err := builder.Build(b.ProducerID(), b.ProducerSequence(), batch.None)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// boundAllocation fails if fn allocates far more than its input accounts for. The slack covers the
// pooled coders' first allocation.
func boundAllocation(t *testing.T, most uint64, fn func()) {
	t.Helper()
	const slack = 16 << 20
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	fn()
	runtime.ReadMemStats(&after)
	if grown := after.TotalAlloc - before.TotalAlloc; grown > most+slack {
		t.Fatalf("allocated %d bytes, at most %d expected", grown, most+slack)
	}
}
