// SPDX-License-Identifier: Apache-2.0

package batch_test

import (
	"bytes"
	"testing"
	"time"

	"margay.dev/wire/batch"
)

func relocated(t testing.TB, c batch.Compression, records ...batch.Carried) batch.Batch {
	t.Helper()
	b, err := batch.BuildCarried(records, c)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

var leaderPlace = batch.Assigned{Sequence: 50, BaseOffset: 1000, Generation: 4, AppendTime: start + 9000, Flushed: 48}

// leaderCases are the record batches that only a leader creates.
func leaderCases(t *testing.T) []vectorCase {
	t.Helper()
	stored := func(name, about string, b batch.Batch) vectorCase {
		return vectorCase{name: name, about: about, form: "stored", raw: assigned(b, leaderPlace)}
	}
	expired := batch.BuildExpired([][]byte{[]byte("order-17"), {}, []byte("ключ")}, start+8999)
	cut := assigned(bytes.Clone(expired), leaderPlace)
	fromKafka := leaderPlace
	fromKafka.Origin = batch.OriginKafka
	key := []byte("k")
	return []vectorCase{
		{name: "stored_expired_origin", about: "keys that a topic's retention has expired", form: "stored", raw: assigned(bytes.Clone(expired), fromKafka)},
		stored("stored_carried_origins", "carried records of each origin; their delays are no marks", relocated(t, batch.None,
			batch.Carried{Key: key, Value: key, Offset: 1},
			batch.Carried{Key: key, Delay: 3 * time.Microsecond, Offset: 2, Origin: batch.OriginNative},
			batch.Carried{Key: key, Offset: 3, Origin: batch.OriginKafka, Expired: true},
			batch.Carried{Key: key, Value: key, Offset: 4, Origin: batch.OriginKafkaRetained})),
		stored("stored_carried", "records that were written before; they keep offset, generation and append time",
			golden(t, "stored_carried")),
		stored("stored_carried_widest", "the last offset and generation below the batch, and the furthest append times",
			golden(t, "stored_carried_widest")),
		stored("stored_carried_zstd", "carried records, compressed", golden(t, "stored_carried_zstd")),
		stored("stored_skip", "a skip of more offsets than 32 bits can count", batch.BuildSkip(1<<40)),
		stored("stored_expired", "the time to live of three keys has ended", expired),
		{name: "slice_expired", about: "first and last of three expired keys", form: "slice", raw: slice(t, cut, 0, 2)},
	}
}

func refusedLeaderCases(t *testing.T) []vectorCase {
	t.Helper()
	const meta = batch.HeaderSize
	old := func() []byte {
		return assigned(relocatedWithoutOrigin(t, batch.Carried{
			Key: []byte("k"), Value: []byte("v"), TTL: time.Microsecond, Offset: 7, Generation: 3, AppendTime: 1,
		}), batch.Assigned{Sequence: 5, BaseOffset: 8, Generation: 3})
	}
	gone := func() []byte { return assigned(batch.BuildExpired([][]byte{[]byte("k")}, 0), leaderPlace) }
	stated := func() []byte {
		return assigned(relocated(t, batch.None, batch.Carried{Key: []byte("k"), Value: []byte("v")}), leaderPlace)
	}
	skip := func() []byte { return assigned(batch.BuildSkip(1), leaderPlace) }
	var out []vectorCase
	for _, c := range []struct {
		name, about string
		of          func() []byte
		apply       func(b []byte)
	}{
		{"carried_producer", "carried records of a producer", old, func(b []byte) { b[64], b[72] = 1, 1 }},
		{"carried_control", "a control batch that is carried", old, func(b []byte) { b[58] = 0x24 }},
		{"carried_dedup", "a carried batch with a dedup id", old, func(b []byte) { b[59] |= 1 }},
		{"carried_expired", "a carried batch of expired keys", old, func(b []byte) { b[59] |= 2 }},
		{"carried_count", "no room for an origin", old, func(b []byte) { b[60] = 3 }},
		{"carried_offset", "an offset that was not yet given", old, func(b []byte) { b[meta] = 8 }},
		{"carried_generation", "a generation that did not yet begin", old, func(b []byte) { b[meta+1] = 4 }},
		{"carried_header_origin", "one origin for a carried batch", stated, func(b []byte) { b[47] = 1 }},
		{"carried_origin", "an undefined bit in a record's origin", stated, func(b []byte) { b[meta+3] = 8 }},
		{"carried_expiry_value", "a relocated expiry with a value", stated, func(b []byte) { b[meta+3] = 4 }},
		{"skip_empty", "a skip of no offset", skip, func(b []byte) { b[80] = 0 }},
		{"skip_long", "a skip of more than 2^62 offsets", skip, func(b []byte) { b[87] = 0x40 }},
		{"skip_count", "a skip with an entry", skip, func(b []byte) { b[60] = 1 }},
		{"skip_records", "a skip that is no control batch", skip, func(b []byte) { b[58] = 0 }},
		{"skip_checkpoint", "a skip in a checkpoint", skip, func(b []byte) { b[58] |= 8 }},
		{"skip_producer", "a producer's skip", skip, func(b []byte) { b[64], b[72] = 1, 1 }},
		{"expired_origin", "an undefined origin", gone, func(b []byte) { b[47] = 4 }},
		{"expired_origins", "origins in a batch that is not carried", gone, func(b []byte) { b[59] |= 4 }},
		{"expired_producer", "expired keys of a producer", gone, func(b []byte) { b[64], b[72] = 1, 1 }},
		{"expired_scheduled", "tombstones with a schedule", gone, func(b []byte) { b[58] |= 128 }},
		{"expired_value", "an expired key with a value", gone, func(b []byte) { b[meta] &^= 2 }},
		{"expired_keyless", "a tombstone of no key", gone, func(b []byte) { b[meta] &^= 1 }},
		{"expired_body", "a body behind tombstones", gone, func(b []byte) { b[92]--; b[88]++ }},
	} {
		b := c.of()
		c.apply(b)
		out = append(out, vectorCase{name: "refused_" + c.name, about: c.about, form: "stored", raw: reseal(b, true)})
	}
	for _, c := range []struct {
		name, about string
		apply       func(b []byte)
	}{
		{"value", "an expired key with a value", func(b []byte) { b[batch.SliceHeaderSize+1] &^= 2 }},
		{"body", "a body behind tombstones", func(b []byte) { b[20]-- }},
	} {
		b := slice(t, gone(), 0)
		c.apply(b)
		out = append(out, vectorCase{name: "refused_slice_expired_" + c.name, about: c.about, form: "slice", raw: resealSlice(b)})
	}
	return out
}
