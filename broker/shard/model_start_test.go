// SPDX-License-Identifier: Apache-2.0

package shard_test

import (
	"pgregory.net/rapid"

	"margay.dev/broker/shard"
)

// trimmed is the recipient of a trim's response.
type trimmed struct{ offset uint64 }

// trimSomewhere trims to an offset before, inside or after the log.
func (w *world) trimSomewhere() {
	v := w.core.View()
	at := rapid.Uint64Range(0, v.NextOffset+2).Draw(w.t, "trim before")
	w.step(&shard.Trim{Offset: at, Sequence: w.sequenceOf(at), To: trimmed{at}})
}

// look runs retention.
func (w *world) look() {
	if segs := w.segments(); len(segs) > 0 {
		w.step(shard.Tick{Segments: segs})
	}
}

// fill reports that the disk is short of some bytes.
func (w *world) fill() {
	w.step(shard.Reclaim{Segments: w.segments(), Bytes: rapid.Int64Range(1, 20<<10).Draw(w.t, "bytes missing")})
}

// checkStart checks the log's start. It never moves back or passes the committed records, every
// acknowledged trim has happened, and no readable record was dropped.
func (w *world) checkStart() {
	v := w.core.View()
	if v.Start.Offset < w.start.Offset || v.Start.Sequence < w.start.Sequence {
		w.t.Fatalf("the start moved back from %+v to %+v", w.start, v.Start)
	}
	w.start = v.Start
	if v.Start.Offset > v.Ceiling || v.Start.Sequence > v.Mark {
		w.t.Fatalf("the log starts at %+v, beyond the committed sequence %d or offset %d", v.Start, v.Mark, v.Ceiling)
	}
	for _, a := range w.responses {
		if to, ok := a.To.(trimmed); ok && a.Err == nil && (a.Ack.BaseOffset < to.offset || a.Ack.BaseOffset > v.Start.Offset) {
			w.t.Fatalf("a trim before %d returned start %d, but the log starts at %d", to.offset, a.Ack.BaseOffset, v.Start.Offset)
		}
	}
	for _, m := range w.moves {
		if m.To.Offset < m.From.Offset || m.To.Sequence < m.From.Sequence {
			w.t.Fatalf("the start moved backwards: %+v", m)
		}
	}
	for _, below := range w.drops {
		if below > v.Start.Sequence {
			w.t.Fatalf("batches below %d were dropped, but the log starts at %+v", below, v.Start)
		}
	}
	for _, b := range w.batches { // the start's sequence is at most that of the batch that holds its offset
		if !b.IsControl() && b.NextOffset() > v.Start.Offset && b.Sequence() < v.Start.Sequence {
			w.t.Fatalf("retained record %d is in batch %d, before the start %+v", v.Start.Offset, b.Sequence(), v.Start)
		}
	}
}
