// SPDX-License-Identifier: Apache-2.0

package batch_test

import (
	"testing"

	"margay.dev/wire/batch"
)

// tierCases are the control batches of tiered logs, and of later format versions.
func tierCases(t *testing.T) []vectorCase {
	t.Helper()
	row := batch.Uploaded{
		FromSequence: 300, ToSequence: 900, Generation: 4, Hash: 0x0102030405060708, FromOffset: 1000, ToOffset: 7000,
		FirstAppendTime: start, LastAppendTime: start + 5, MaxTimestamp: -1, Scheduled: true,
		SegmentBytes: 1 << 28, IndexBytes: 4096, TimeIndexBytes: 200,
	}
	empty, backwards, huge := row, row, row
	empty.ToSequence = row.FromSequence
	backwards.ToOffset = row.FromOffset - 1
	huge.IndexBytes = 1<<40 + 1
	stored := func(name, about string, entries ...batch.Entry) vectorCase {
		return vectorCase{name: name, about: about, form: "stored", raw: assigned(batch.BuildControl(entries...), leaderPlace)}
	}
	return []vectorCase{
		stored("control_tiering", "a row of the manifest, and a local start after it", row, batch.LocalStart{Sequence: 900, Offset: 7000}),
		stored("control_verdict", "the second attempt of a write has decided it", batch.Verdict{Request: [12]byte{7, 8: 1}, Outcome: 1500, At: start}),
		stored("refused_uploaded_empty", "a row has at least one batch", empty),
		stored("refused_uploaded_overflow", "a row's end fits 64 bits", backwards),
		stored("refused_uploaded_size", "a part of an object is at most 2^40 bytes", huge),
	}
}

func uploadedMeaning(e batch.Uploaded) map[string]any {
	return map[string]any{
		"type": "uploaded", "from_sequence": e.FromSequence, "to_sequence": e.ToSequence, "generation": e.Generation, "hash": e.Hash,
		"from_offset": e.FromOffset, "to_offset": e.ToOffset, "first_append_time": e.FirstAppendTime, "last_append_time": e.LastAppendTime,
		"max_timestamp": e.MaxTimestamp, "scheduled": e.Scheduled,
		"segment_bytes": e.SegmentBytes, "index_bytes": e.IndexBytes, "time_index_bytes": e.TimeIndexBytes,
	}
}
