// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"slices"
	"testing"

	"margay.dev/wire/batch"
)

func TestOnlyTheNewestTombstoneOfAKeyIsRelocated(t *testing.T) {
	record := func(offset uint64, key string, r batch.Record) batch.Carried {
		r.Key = []byte(key)
		return batch.Carried{Record: r, Offset: offset}
	}
	deletion, expiry := batch.Record{}, batch.Record{Delay: batch.DelayExpired}
	records := []batch.Carried{
		record(7, "twice", deletion),
		record(0, "twice", deletion), // relocated before, so out of order
		record(1, "once", deletion),
		record(2, "live", batch.Record{Value: []byte{}}),
		record(3, "then expired", deletion),
		record(4, "then expired", expiry),
	}
	var got []uint64
	for _, r := range dropReplacedTombstones(records) {
		got = append(got, r.Offset)
	}
	if want := []uint64{7, 1, 2, 3, 4}; !slices.Equal(got, want) {
		t.Errorf("relocated offsets %v, want %v", got, want)
	}
}
