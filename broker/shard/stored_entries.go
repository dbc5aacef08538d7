// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"encoding/binary"
	"math"

	"margay.dev/wire/batch"
)

// This file reads disguised entries: entries of one type that stand for another.
//
//   - Below format version 4 (release 0.8 and earlier, and clusters that were held there), that applies to
//     [batch.Placement], [batch.KafkaProducer] and [batch.Horizon].
//   - Below format version 7 (release 0.9 and earlier, and clusters that had not risen), it applies to
//     [batch.Verdict].
//
// A leader stores the real entries. Only a repair still writes the disguises; see stored_salvage.go.

// A disguised placement is the entry of a producer that never becomes idle.
const (
	placementProducer = 0xffffffff_6b657973
	placementTime     = math.MaxInt64 / 2 // no real producer has this append time
)

// A disguised verdict is the removal of a cursor with this name, which no real one can have.
const verdictCursor = "?"

// readEntries returns the entries of a control batch without their disguises.
func readEntries(b batch.Batch) ([]batch.Entry, error) {
	entries, err := b.Entries()
	if err != nil {
		return nil, err
	}
	out := entries[:0]
	var starts []batch.LogStart
	for _, e := range entries {
		switch e := e.(type) {
		case batch.LogStart:
			starts = append(starts, e)
		case batch.Producer:
			out = append(out, fromProducer(e))
		case batch.Cursor:
			out = append(out, fromCursor(e))
		default:
			out = append(out, e)
		}
	}
	if len(starts) > 1 {
		out = append(out, fromStarts(starts[:len(starts)-1]))
	}
	if len(starts) > 0 {
		out = append(out, starts[len(starts)-1])
	}
	return out, nil
}

func fromProducer(e batch.Producer) batch.Entry {
	switch {
	case e.ID == placementProducer && len(e.Window) == 1 && e.Window[0].AppendTime == placementTime:
		return batch.Placement{Level: uint8(min(e.Window[0].Sequence, batch.MaxPlacementLevel))}
	case len(e.Window) == 0 && e.LastSequence != 0:
		return batch.KafkaProducer{ID: e.ID, Family: e.LastSequence, Epoch: uint16(e.Generation)}
	}
	return e
}

func fromStarts(overridden []batch.LogStart) batch.Horizon {
	h := batch.Horizon{Offset: overridden[0].Offset}
	for rest := overridden[1:]; len(rest) >= 2; rest = rest[2:] {
		h.Passes = append(h.Passes, batch.Pass{Offset: rest[0].Offset, Time: int64(rest[1].Offset)})
	}
	return h
}

// fromCursor returns the verdict that the entry stands for, or else the entry itself.
func fromCursor(e batch.Cursor) batch.Entry {
	if e.Name != verdictCursor || !e.Removed {
		return e
	}
	v := batch.Verdict{Outcome: uint32(e.Epoch), At: e.Updated}
	binary.LittleEndian.PutUint64(v.Request[:], e.Offset)
	binary.LittleEndian.PutUint32(v.Request[8:], uint32(e.Generation))
	return v
}
