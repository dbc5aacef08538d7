// SPDX-License-Identifier: Apache-2.0

package batch_test

import (
	"encoding/hex"
	"testing"

	"margay.dev/wire/batch"
)

// slotCases are the control batches of Kafka transactions and external producers.
func slotCases(t *testing.T) []vectorCase {
	t.Helper()
	builder := batch.NewBuilder(batch.Limits{})
	if err := builder.Add(batch.Record{Key: []byte("k"), Value: []byte("v"), Timestamp: start}); err != nil {
		t.Fatal(err)
	}
	inner, err := builder.Build(7, 1, batch.None)
	if err != nil {
		t.Fatal(err)
	}
	open := batch.Slot{
		Producer: 7, Name: "billing-0", Epoch: 300, Number: 12, Since: start, LastSequence: 9, Staged: []uint64{3, 4, 400},
		Window: []batch.Stored{{Sequence: 9, BaseOffset: 1000, Count: 2, AppendTime: start, Generation: 4}}, Records: 6, Bytes: 900,
	}
	stored := func(name, about string, b batch.Batch) vectorCase {
		return vectorCase{name: name, about: about, form: "stored", raw: assigned(b, leaderPlace)}
	}
	return []vectorCase{
		stored("control_slots", "an open transaction with three staged batches, and an aborted one",
			batch.BuildControl(open, batch.Slot{Producer: 8, Name: "b", Number: 1, State: batch.SlotAborted})),
		stored("control_external", "the announcement of an external producer, and one whose batches arrived out of order",
			batch.BuildControl(batch.ExternalProducer{ID: 5}, batch.ExternalProducer{ID: 6, LastSequence: 9, Generation: 4, LastAppend: start, Window: []batch.Stored{
				{Sequence: 9, BaseOffset: 10, Count: 2, AppendTime: start, Generation: 4},
				{Sequence: 7, BaseOffset: 12, Count: 1, AppendTime: start, Generation: 4},
			}})),
		stored("control_schedules", "a paused schedule that has ticked, and the removal of another", batch.BuildControl(
			batch.Schedule{ID: 5, Name: "nightly", Paused: true, After: start, AfterOffset: -18000, Last: start, Ticks: 300, Settings: batch.ScheduleSettings{
				Cron: "0 3 * * *", Zone: "America/Lima", TTL: 3_600_000_000, Priority: 2, Headers: []byte("\x01\x01a\x01b"), Value: []byte("report"),
			}},
			batch.Schedule{ID: 6, Name: "sweep", Removed: true},
		)),
		stored("refused_schedule_id", "a schedule's id is not 0", batch.BuildControl(batch.Schedule{Name: "s"})),
		stored("refused_schedule_priority", "a priority is at most 9",
			batch.BuildControl(batch.Schedule{ID: 5, Name: "s", Settings: batch.ScheduleSettings{Priority: 10}})),
		stored("control_staged", "a batch of an open transaction", batch.BuildStaged(inner)),
		stored("refused_slot_unordered", "staged sequences must rise",
			batch.BuildControl(batch.Slot{Producer: 7, Staged: []uint64{3, 3}})),
		stored("refused_slot_state", "a slot's state is at most 2", batch.BuildControl(batch.Slot{Producer: 7, State: 3})),
		stored("refused_staged_size", "the staged batch is shorter than its header says", batch.BuildStaged(inner[:len(inner)-1])),
	}
}

func slotMeaning(e batch.Slot) map[string]any {
	window := []map[string]any{}
	for _, s := range e.Window {
		window = append(window, map[string]any{
			"sequence": s.Sequence, "base_offset": s.BaseOffset, "count": s.Count, "append_time": s.AppendTime,
			"generation": s.Generation,
		})
	}
	return map[string]any{
		"type": "slot", "producer": e.Producer, "name": e.Name, "epoch": e.Epoch, "number": e.Number, "state": e.State,
		"since": e.Since, "last_sequence": e.LastSequence, "window": window, "records": e.Records, "bytes": e.Bytes,
		"staged": append([]uint64{}, e.Staged...),
	}
}

func stagedMeaning(e batch.Staged) map[string]any {
	return map[string]any{"type": "staged", "batch": hex.EncodeToString(e.Batch)}
}
