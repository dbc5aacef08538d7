// SPDX-License-Identifier: Apache-2.0

package batch_test

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"margay.dev/wire/batch"
)

// buildWithTTLs returns a stored batch with a settlement, whose records have these TTLs.
func buildWithTTLs(t *testing.T, c batch.Compression, delay time.Duration, ttls ...time.Duration) batch.Batch {
	t.Helper()
	b := batch.NewBuilder(batch.Limits{})
	if err := b.SetSettlement(batch.Settlement{Group: 7, Tokens: []batch.SettledToken{{HandOut: 1, Offset: 2}}}); err != nil {
		t.Fatal(err)
	}
	for i, ttl := range ttls {
		r := batch.Record{Value: bytes.Repeat([]byte{byte(i)}, 2000), Timestamp: int64(i), Delay: delay, TTL: ttl}
		if i%2 == 1 {
			r.Key, r.Headers = []byte("key"), []batch.Header{{Key: "h", Value: []byte("v")}}
		}
		if err := b.Add(r); err != nil {
			t.Fatal(err)
		}
	}
	built, err := b.Build(3, 4, c)
	if err != nil {
		t.Fatal(err)
	}
	built.Assign(batch.Assigned{Sequence: 9, BaseOffset: 100, Generation: 2, AppendTime: 1 << 50})
	return built
}

func TestChangingTTLsGivesTheBytesOfRecordsBuiltWithThem(t *testing.T) {
	lists := [][]time.Duration{{0, 0, 0}, {time.Second, 0, time.Hour}, {batch.MaxSchedule, time.Minute, time.Second}}
	slice := func(b batch.Batch) batch.Slice {
		s, err := batch.BuildSlice(b, []int{1, 2})
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	for _, c := range []batch.Compression{batch.None, batch.Zstd} {
		for _, delay := range []time.Duration{0, time.Millisecond} {
			for i := range len(lists) * len(lists) {
				from, to := lists[i/len(lists)], lists[i%len(lists)]
				ttlOf := func(offset uint64, _ *batch.Meta) time.Duration { return to[offset-100] }
				source, want := buildWithTTLs(t, c, delay, from...), buildWithTTLs(t, c, delay, to...)
				if got, err := source.WithTTLs(ttlOf); err != nil || !bytes.Equal(got, want) {
					t.Errorf("a batch from %v to %v: the bytes differ, or %v", from, to, err)
				}
				if got, err := slice(source).WithTTLs(ttlOf); err != nil || !bytes.Equal(got, slice(want)) {
					t.Errorf("a slice from %v to %v: the bytes differ, or %v", from, to, err)
				}
			}
		}
	}
}

func TestChangedTTLMustExceedTheDelay(t *testing.T) {
	b := buildWithTTLs(t, batch.None, time.Second, 0)
	for _, ttl := range []time.Duration{-1, time.Second} {
		if _, err := b.WithTTLs(func(uint64, *batch.Meta) time.Duration { return ttl }); !errors.Is(err, batch.ErrSchedule) {
			t.Errorf("%v: got %v", ttl, err)
		}
	}
}
