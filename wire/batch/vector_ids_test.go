// SPDX-License-Identifier: Apache-2.0

package batch_test

import (
	"encoding/hex"
	"math"
	"testing"

	"margay.dev/wire/batch"
)

func withID(id string, key []byte, timestamp int64) batch.Record {
	return batch.Record{Key: key, Value: []byte("v"), Timestamp: timestamp, Headers: []batch.Header{{Key: batch.DedupHeader, Value: []byte(id)}}}
}

// shareIDs returns a batch of independent records.
func shareIDs(t *testing.T, records ...batch.Record) batch.Batch {
	t.Helper()
	builder := batch.NewBuilder(batch.Limits{})
	builder.ShareIDs()
	for _, r := range records {
		if err := builder.Add(r); err != nil {
			t.Fatal(err)
		}
	}
	b, err := builder.Build(9, 3, batch.None)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func winners(t *testing.T, from batch.Batch, fates ...batch.Fate) batch.Batch {
	t.Helper()
	b, err := batch.NewBuilder(batch.Limits{}).Winners(from, batch.PackFates(fates))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// idCases are the record batches of the cluster's format version 10.
func idCases(t *testing.T) []vectorCase {
	t.Helper()
	const fates = batch.HeaderSize + 1 // after their size
	plain := batch.Record{Key: []byte("p"), Value: []byte("plain"), Timestamp: start + 1}
	sent := func() batch.Batch {
		return shareIDs(t, withID("a", nil, start), plain, withID("a", []byte{}, start+2), withID("b", []byte("k"), start+3))
	}
	rebuilt := func() batch.Batch { return winners(t, sent(), batch.FateDuplicate, 0, batch.FateConflict) }
	produced := func(name, about string, b batch.Batch, change func(b []byte)) vectorCase {
		change(b)
		return vectorCase{name: name, about: about, form: "produced", raw: reseal(b, false)}
	}
	stored := func(name, about string, b batch.Batch, change func(b []byte)) vectorCase {
		change(assigned(b, leaderPlace))
		return vectorCase{name: name, about: about, form: "stored", raw: reseal(b, true)}
	}
	nothing := func([]byte) {}
	setIDs := func(b []byte) { b[59] = 0x10 }
	many := make([]batch.Record, batch.MaxIndependent+1)
	return []vectorCase{
		produced("produced_ids", "three of four records have a dedup id; no key, an empty key and a key", sent(), nothing),
		stored("stored_losers", "produced_ids without a duplicate and a conflict", rebuilt(), nothing),
		stored("stored_losers_one_id", "a single winner has the attribute of a single id",
			winners(t, sent(), batch.FateTooManyKeys, batch.FateUnmatched, batch.FateDuplicate), nothing),
		stored("stored_losers_no_id", "no winner has a dedup id",
			winners(t, sent(), batch.FateDuplicate, 0, batch.FateDuplicate, batch.FateDuplicate), nothing),
		produced("refused_ids_unmarked", "dedup ids without their attribute", sent(), func(b []byte) { b[59] = 0 }),
		produced("refused_ids_both", "both attributes of dedup ids", sent(), func(b []byte) { b[59] = 0x11 }),
		produced("refused_ids_none", "the attribute without a dedup id", shareIDs(t, plain, plain), setIDs),
		produced("refused_ids_single", "the attribute of several records on one", shareIDs(t, withID("a", nil, start)), setIDs),
		produced("refused_ids_zstd", "dedup ids in a compressed batch", sent(), func(b []byte) { b[58] |= 1 }),
		produced("refused_ids_settlement", "dedup ids with a settlement", sent(), func(b []byte) { b[58] |= 64 }),
		stored("refused_ids_count", "more than 256 records with dedup ids", shareIDs(t, many...), setIDs),
		stored("refused_control_ids", "control batch with dedup ids", batch.BuildControl(batch.LogStart{}), setIDs),
		stored("refused_control_losers", "control batch with losers", batch.BuildControl(batch.LogStart{}), func(b []byte) { b[59] = 0x20 }),
		produced("refused_losers_produced", "a producer sent fates", rebuilt(), nothing),
		stored("refused_losers_empty", "fates without a byte", rebuilt(), func(b []byte) { b[fates-1] = 0 }),
		stored("refused_losers_size", "fates beyond the meta section", rebuilt(), func(b []byte) { b[fates-1] = 0x7f }),
		stored("refused_losers_zero", "the fates end with a zero byte", rebuilt(), func(b []byte) { b[fates+1] = 0 }),
		stored("refused_losers_fate", "a fate that is never stored", rebuilt(), func(b []byte) { b[fates] = 5 }),
		stored("refused_losers_index", "a loser beyond the records that were sent", rebuilt(), func(b []byte) { b[fates], b[fates+1] = 0, 0x10 }),
	}
}

// idEntryCases are the control entries of the cluster's format version 10.
func idEntryCases() []vectorCase {
	stored := func(name, about string, entries ...batch.Entry) vectorCase {
		return vectorCase{name: name, about: about, form: "stored", raw: assigned(batch.BuildControl(entries...), leaderPlace)}
	}
	producer := batch.Producer{ID: 9, LastSequence: 7, Generation: 3, LastAppend: start + 20, Window: window(3)}
	producer.Window[1].Fates = batch.PackFates([]batch.Fate{0, batch.FateDuplicate, batch.FateUnmatched})
	fates, _ := producer.Fates()
	return []vectorCase{
		stored("control_dedup_hashes", "the id a with any key; then with none, an empty one and k",
			batch.CheckpointPart{Total: 1},
			batch.DedupHashes{AnyKey: true, Rows: []batch.DedupHash{{Hash: batch.HashIDOfAnyKey([]byte("a")), Offset: 7, AppendTime: start}}},
			batch.DedupHashes{Rows: []batch.DedupHash{
				{Hash: batch.HashID([]byte("a"), nil), Offset: 100, AppendTime: start},
				{Hash: batch.HashID([]byte("a"), []byte{}), Offset: 101, AppendTime: start + 63},
				{Hash: batch.HashID([]byte("a"), []byte("k")), Offset: 165, AppendTime: start + 63},
			}},
			batch.DedupHashes{},
			batch.DedupSums{Rows: []batch.DedupSum{{Offset: 101, Value: math.MinInt64}, {Offset: 165, Value: 5}}}),
		stored("control_producer_fates", "the second batch of a window had two losers", producer, fates),
		stored("control_kept_producers", "a live kept producer, and a freed one", batch.CheckpointPart{Total: 1},
			batch.KeptProducer{ID: 9, State: batch.LogID{7}, Last: batch.Stored{Sequence: 1 << 40, BaseOffset: 100, Count: 3, AppendTime: start, Generation: 2}},
			batch.KeptProducer{ID: 10, State: batch.LogID{8}, Status: batch.KeptFreed, Last: batch.Stored{Sequence: 5, AppendTime: start}}),
		stored("control_adopted", "a shard that was added to a queue opens", batch.Adopted{}),
		stored("control_command_shards", "a seek applies to four shards", batch.Command{ID: [16]byte{0: 0xaa}, At: 1, Group: 7, Count: 1, Shards: 4}),
		stored("refused_entry_adopted_bytes", "a byte in an entry without fields", bytesEntry{batch.TypeAdopted, "\x00"}),
		stored("refused_entry_kept_status", "an unknown status", batch.KeptProducer{ID: 9, Status: batch.KeptRemoved + 1}),
		stored("refused_entry_kept_id", "no id", batch.KeptProducer{}),
		stored("refused_entry_hashes_count", "more hashes than there are bytes", bytesEntry{batch.TypeDedupHashes, "\x00\x020123456789abcdef\x00\x00"}),
		stored("refused_entry_hashes_any_key", "neither any key nor not", bytesEntry{batch.TypeDedupHashes, "\x02\x00"}),
		stored("refused_entry_sums_count", "more sums than there are bytes", bytesEntry{batch.TypeDedupSums, "\x02\x02\x02"}),
		stored("refused_entry_fates_empty", "a producer's batch without a loser", batch.ProducerFates{ID: 9, Rows: []batch.SequenceFates{{Sequence: 1}}}),
		stored("refused_entry_fates_unknown", "a fate that is never stored", batch.ProducerFates{ID: 9, Rows: []batch.SequenceFates{{Sequence: 1, Fates: "\x05"}}}),
	}
}

// idEntryMeaning returns nil for an entry of an earlier format version.
func idEntryMeaning(e batch.Entry) map[string]any {
	rows := []map[string]any{}
	switch e := e.(type) {
	case batch.DedupHashes:
		for _, r := range e.Rows {
			rows = append(rows, map[string]any{"hash": hex.EncodeToString(r.Hash[:]), "offset": r.Offset, "append_time": r.AppendTime})
		}
		return map[string]any{"type": "dedup_hashes", "any_key": e.AnyKey, "rows": rows}
	case batch.DedupSums:
		for _, r := range e.Rows {
			rows = append(rows, map[string]any{"offset": r.Offset, "value": r.Value})
		}
		return map[string]any{"type": "dedup_sums", "rows": rows}
	case batch.ProducerFates:
		for _, r := range e.Rows {
			rows = append(rows, map[string]any{"sequence": r.Sequence, "losers": losersMeaning(r.Fates)})
		}
		return map[string]any{"type": "producer_fates", "id": e.ID, "rows": rows}
	case batch.Adopted:
		return map[string]any{"type": "adopted"}
	case batch.KeptProducer:
		return map[string]any{
			"type": "kept_producer", "id": e.ID, "state": e.State.String(), "status": e.Status, "sequence": e.Last.Sequence,
			"base_offset": e.Last.BaseOffset, "count": e.Last.Count, "append_time": e.Last.AppendTime, "generation": e.Last.Generation,
		}
	}
	return nil
}

// losersMeaning returns the index and the fate of each loser.
func losersMeaning(fates batch.Fates) (losers [][2]int) {
	for i := range batch.MaxIndependent {
		if fate := fates.At(i); fate != batch.FateStored {
			losers = append(losers, [2]int{i, int(fate)})
		}
	}
	return losers
}

// idMeaning is a record's dedup id, and the hash of that id and the key, in hexadecimal digits.
type idMeaning struct {
	Index int    `json:"index"`
	ID    string `json:"id"`
	Hash  string `json:"hash"`
}

// sharedIDsMeaning returns the dedup ids of a batch of several records.
func sharedIDsMeaning(b batch.Batch) (ids []idMeaning) {
	if b.Attributes()&batch.AttrIDs == 0 {
		return nil
	}
	for r := range b.DedupIDs() {
		hash := batch.HashID(r.ID, r.Key)
		ids = append(ids, idMeaning{Index: r.Index, ID: hex.EncodeToString(r.ID), Hash: hex.EncodeToString(hash[:])})
	}
	return ids
}
