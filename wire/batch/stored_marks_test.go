// SPDX-License-Identifier: Apache-2.0

package batch_test

import (
	"path/filepath"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"margay.dev/wire/batch"
)

// This file tests the readers of stored bytes: batches from below format version 4, which state no origin.

// golden returns the bytes of a vector that has no writer.
func golden(t *testing.T, name string) batch.Batch {
	t.Helper()
	return readHex(t, filepath.Join(vectorDir, "batch", name+".hex"))
}

// relocatedWithoutOrigin returns a carried batch without [batch.AttrOrigins]. The record's offset, generation
// and append time must each fit one byte. The vectors refused_carried_* check the result.
func relocatedWithoutOrigin(t *testing.T, r batch.Carried) batch.Batch {
	t.Helper()
	const origin = batch.HeaderSize + 3
	b := slices.Delete(relocated(t, batch.None, r), origin, origin+1)
	b[59] &^= byte(batch.AttrOrigins >> 8)
	b[92]-- // the size of the meta section
	return reseal(reframe(b), false)
}

func produce(t rapid.TB, c batch.Compression, records ...batch.Record) batch.Batch {
	t.Helper()
	builder := batch.NewBuilder(batch.Limits{Batch: batch.MaxBatch, Record: batch.MaxRecord})
	for _, r := range records {
		if err := builder.Add(r); err != nil {
			t.Fatal(err)
		}
	}
	b, err := builder.Build(7, 1, c)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// firstOrigin returns the origin of a batch's first record, and whether it is an expiry.
func firstOrigin(t *testing.T, b batch.Batch) (batch.Origin, bool) {
	t.Helper()
	var m batch.Meta
	metas := b.Metas()
	if ok, err := metas.Next(&m); !ok {
		t.Fatal(err)
	}
	return metas.Origin(&m), metas.IsExpiry(&m)
}

func TestMarksCountOnlyWhereNoOriginIsStated(t *testing.T) {
	key := []byte("k")
	for name, c := range map[string]struct {
		record batch.Record
		origin batch.Origin
		expiry bool // if relocated
	}{
		"whole milliseconds": {record: batch.Record{Key: key, Value: key, Timestamp: 1000}},
		"microseconds":       {record: batch.Record{Key: key, Value: key, Timestamp: 1001}},
		"TTL":                {record: batch.Record{Key: key, Value: key, TTL: time.Hour}, origin: batch.OriginNative},
		"native mark":        {record: batch.Record{Key: key, Value: key, Delay: batch.DelayNative}, origin: batch.OriginNative},
		"Kafka mark":         {record: batch.Record{Key: key, Value: key, Delay: batch.DelayKafka}, origin: batch.OriginKafkaRetained},
		"expiry mark":        {record: batch.Record{Key: key, Delay: batch.DelayExpired}, expiry: true},
	} {
		t.Run(name, func(t *testing.T) {
			want := func(form string, b batch.Batch, origin batch.Origin, expiry bool) {
				if o, e := firstOrigin(t, b); o != origin || e != expiry {
					t.Errorf("%s: origin %v and expiry %v, want %v and %v", form, o, e, origin, expiry)
				}
			}
			b := produce(t, batch.None, c.record)
			want("old", b, c.origin, false)
			want("old and relocated", relocatedWithoutOrigin(t, batch.Carried{Record: c.record}), c.origin, c.expiry)
			b.Assign(batch.Assigned{Origin: batch.OriginNative})
			want("new", b, batch.OriginNative, false)
			want("new and relocated", relocated(t, batch.None, batch.Carried{Record: c.record, Origin: batch.OriginNative}), batch.OriginNative, false)
		})
	}
}

func TestRelocationReplacesTheMarkOfAnExpiry(t *testing.T) {
	expiry := batch.Carried{Key: []byte("k"), Delay: batch.DelayExpired, Expired: true}
	b := relocated(t, batch.None, expiry)
	if _, is := firstOrigin(t, b); !is || b.Scheduled() {
		t.Errorf("expiry is %v and scheduled is %v, want an expiry without a delay", is, b.Scheduled())
	}
}
