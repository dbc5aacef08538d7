// SPDX-License-Identifier: Apache-2.0

package batch_test

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"pgregory.net/rapid"

	"margay.dev/wire/batch"
)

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
			want("old and relocated", relocated(t, batch.None, batch.Carried{Record: c.record}), c.origin, c.expiry)
			b.Assign(batch.Assigned{Origin: batch.OriginNative})
			want("new", b, batch.OriginNative, false)
			want("new and relocated", relocatedWithOrigins(t, batch.Carried{Record: c.record, Origin: batch.OriginNative}), batch.OriginNative, false)
		})
	}
}

func TestRelocationReplacesTheMarkOfAnExpiry(t *testing.T) {
	expiry := batch.Carried{Record: batch.Record{Key: []byte("k"), Delay: batch.DelayExpired}, Expired: true}
	b := relocatedWithOrigins(t, expiry)
	if _, is := firstOrigin(t, b); !is || b.Scheduled() {
		t.Errorf("expiry is %v and scheduled is %v, want an expiry without a delay", is, b.Scheduled())
	}
}

func TestMarkChangesOnlyDelays(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		origin := rapid.SampledFrom([]batch.Origin{batch.OriginUnknown, batch.OriginNative, batch.OriginKafkaRetained}).Draw(t, "origin")
		compression := rapid.SampledFrom([]batch.Compression{batch.None, batch.Zstd}).Draw(t, "compression")
		var records, want []batch.Record
		for range rapid.IntRange(1, 8).Draw(t, "count") {
			r := batch.Record{
				Key: rapid.SliceOf(rapid.Byte()).Draw(t, "key"), Timestamp: 1000 * rapid.Int64Range(0, 1<<40).Draw(t, "millis"),
				Value: rapid.SampledFrom([][]byte{nil, bytes.Repeat([]byte("v"), 200)}).Draw(t, "value"),
			}
			if origin != batch.OriginKafkaRetained {
				r.Delay = rapid.SampledFrom([]time.Duration{0, batch.DelayKafka, batch.DelayExpired, time.Hour}).Draw(t, "delay")
			}
			records = append(records, r)
			switch {
			case origin == batch.OriginKafkaRetained:
				r.Delay = batch.DelayKafka
			case r.Delay == 0 && origin == batch.OriginNative, r.Delay == batch.DelayKafka, r.Delay == batch.DelayExpired && r.Value == nil:
				r.Delay = batch.DelayNative
			}
			want = append(want, r)
		}
		b := produce(t, compression, records...)
		marked, err := batch.Mark(b, origin)
		if marked == nil {
			marked = b
		}
		if expected := produce(t, compression, want...); err != nil || !bytes.Equal(marked, expected) {
			t.Fatalf("marked as %x (%v), want %x", []byte(marked), err, []byte(expected))
		}
	})
}

func TestMarkRefusesABatchThatCouldNotBeRelocated(t *testing.T) {
	records := make([]batch.Record, 1000)
	for i := range records {
		records[i].Value = make([]byte, 8000)
	}
	spare := batch.MaxBatch - batch.MaxOrigin - produce(t, batch.None, records...).Size()
	records[0].Value = make([]byte, 8000+spare-10)
	if _, err := batch.Mark(produce(t, batch.Zstd, records...), batch.OriginNative); !errors.Is(err, batch.ErrTooLarge) {
		t.Errorf("Mark = %v, want ErrTooLarge", err)
	}
}
