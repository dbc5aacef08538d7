// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"encoding/binary"

	"margay.dev/wire/batch"
)

// An offline repair does not raise the format version of its directory, and the release that has written the
// directory may open it next. Release 0.8 refuses the entries of version 4, and release 0.9 refuses
// [batch.Verdict]. So a repair's checkpoint has the disguises that stored_entries.go reads.

// disguised returns the entries in their oldest forms.
func disguised(entries []batch.Entry) []batch.Entry {
	out := make([]batch.Entry, 0, len(entries))
	for _, e := range entries {
		out = appendDisguised(out, e)
	}
	return out
}

func appendDisguised(out []batch.Entry, e batch.Entry) []batch.Entry {
	switch e := e.(type) {
	case batch.Placement:
		if e != (batch.Placement{Level: e.Level}) { // a flag proves version 4, and must not be lost
			return append(out, e)
		}
		level := uint64(e.Level)
		return append(out, batch.Producer{
			ID: placementProducer, LastSequence: level, LastAppend: placementTime,
			Window: []batch.Stored{{Sequence: level, AppendTime: placementTime}},
		})
	case batch.KafkaProducer: // a removal, with fields that a removal does not use
		return append(out, batch.Producer{ID: e.ID, LastSequence: e.Family, Generation: uint64(e.Epoch)})
	case batch.Horizon: // log starts, which the real one follows and overrides
		if e.Trimmed != 0 { // a trim proves version 4, and must not be undone
			return append(out, e)
		}
		out = append(out, batch.LogStart{Offset: e.Offset})
		for _, p := range e.Passes {
			out = append(out, batch.LogStart{Offset: p.Offset}, batch.LogStart{Offset: uint64(p.Time)})
		}
		return out
	case batch.Verdict:
		return append(out, batch.Cursor{
			Name: verdictCursor, Removed: true, Epoch: uint64(e.Outcome), Updated: e.At,
			Offset:     binary.LittleEndian.Uint64(e.Request[:]),
			Generation: uint64(binary.LittleEndian.Uint32(e.Request[8:])),
		})
	}
	return append(out, e)
}
