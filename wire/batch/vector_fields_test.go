// SPDX-License-Identifier: Apache-2.0

package batch_test

import "margay.dev/wire/batch"

// fieldCases are the control entries of the cluster's format version 4.
func fieldCases() []vectorCase {
	stored := func(name, about string, entries ...batch.Entry) vectorCase {
		return vectorCase{name: name, about: about, form: "stored", raw: assigned(batch.BuildControl(entries...), leaderPlace)}
	}
	passes := []batch.Pass{{Offset: 200, Time: start}, {Offset: 300, Time: start + 1_000_000}}
	return []vectorCase{
		stored("control_placement", "a new shard, one whose verdict was undone, and one that a writer has scattered",
			batch.Placement{Tracked: true}, batch.Placement{Level: 1, Reviewed: true}, batch.Placement{Level: 3, Declared: true}),
		stored("control_kafka_producer", "the epoch of an idempotent Kafka producer", batch.KafkaProducer{ID: 7, Family: 1 << 62, Epoch: 300}),
		stored("control_horizon", "a log start with its horizon and two passes",
			batch.Horizon{Offset: 150, Passes: passes}, batch.LogStart{Sequence: 9, Offset: 400}),
		stored("control_horizon_trimmed", "the horizon of a trimmed cache",
			batch.Horizon{Offset: 150, Trimmed: 120}, batch.LogStart{Sequence: 9, Offset: 400}),
		stored("refused_entry_trimmed", "a horizon omits a trimmed offset of 0", bytesEntry{batch.TypeHorizon, "\x01\x00\x00"}),
		stored("refused_entry_placement_level", "a placement's level is at most 3", batch.Placement{Level: 4}),
		stored("refused_entry_placement_flag", "an unknown flag of a placement", bytesEntry{batch.TypePlacement, "\x01\x08"}),
		stored("refused_entry_kafka_family", "a Kafka producer's family is not 0", batch.KafkaProducer{ID: 7}),
		stored("refused_entry_kafka_epoch", "a Kafka producer's epoch has 16 bits", bytesEntry{batch.TypeKafkaProducer, "producerfamily..\x80\x80\x04"}),
		stored("refused_entry_passes", "a horizon has at most 32 passes", batch.Horizon{Passes: make([]batch.Pass, batch.MaxPasses+1)}),
	}
}

// bytesEntry is an entry whose bytes no encoder would write.
type bytesEntry struct {
	kind  batch.EntryType
	bytes string
}

func (e bytesEntry) Type() batch.EntryType      { return e.kind }
func (e bytesEntry) AppendTo(dst []byte) []byte { return append(dst, e.bytes...) }

func horizonMeaning(e batch.Horizon) map[string]any {
	passes := []map[string]any{}
	for _, p := range e.Passes {
		passes = append(passes, map[string]any{"offset": p.Offset, "time": p.Time})
	}
	meaning := map[string]any{"type": "horizon", "offset": e.Offset, "passes": passes}
	if e.Trimmed != 0 {
		meaning["trimmed"] = e.Trimmed
	}
	return meaning
}
