// SPDX-License-Identifier: Apache-2.0

package tierrecover

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// This file decides what a recovery keeps. It does no I/O.

// ownRecords returns the number of h's offsets that other lacks. The skip that follows a restore is no reason
// to keep a history.
func (h *history) ownRecords(other *history) uint64 {
	return h.skips.Outside(h.Fork(other.Lineage).Offset, h.End.Offset)
}

// records returns the number of h's offsets without its skips, which would make a restored history the longest.
func (h *history) records() uint64 { return h.skips.Outside(0, h.End.Offset) }

// lastWriter returns the generation of h's last record, or zero. A later one shows only that h was opened.
func (h *history) lastWriter() uint64 {
	for _, g := range slices.Backward(h.Openings) {
		if h.skips.Outside(g.Offset, h.End.Offset) > 0 {
			return g.Generation
		}
	}
	return 0
}

// contenders returns the histories whose records are not all in another. Of those with the same records, the
// first remains.
func contenders(all []*history) (kept []*history) {
	for _, h := range all {
		if slices.ContainsFunc(kept, func(k *history) bool { return h.ownRecords(k) == 0 }) {
			continue
		}
		kept = slices.DeleteFunc(kept, func(k *history) bool { return k.ownRecords(h) == 0 })
		kept = append(kept, h)
	}
	return kept
}

// choose returns the contender to continue, or nil if the operator has yet to decide.
func choose(among []*history, wanted []string) *history {
	named := slices.DeleteFunc(slices.Clone(among), func(h *history) bool { return !slices.Contains(wanted, h.id) })
	switch {
	case len(among) == 1:
		return among[0]
	case len(named) == 1:
		return named[0]
	case len(named) > 1:
		return nil
	case slices.Contains(wanted, control.HistoryNewest):
		return slices.MaxFunc(among, func(a, b *history) int { return cmp.Compare(a.lastWriter(), b.lastWriter()) })
	case slices.Contains(wanted, control.HistoryLongest):
		return slices.MaxFunc(among, func(a, b *history) int { return cmp.Compare(a.records(), b.records()) })
	}
	return nil
}

// choices describes the contenders, if there are several.
func choices(among []*history) (all []control.ShardHistory) {
	if len(among) < 2 {
		return nil
	}
	for _, h := range among {
		c := control.ShardHistory{ID: h.id, Current: h.core == nil, ToOffset: h.End.Offset, LastAppend: time.UnixMicro(h.lastAppend).UTC()}
		for _, other := range among {
			if other != h {
				c.ForkOffset = max(c.ForkOffset, h.Fork(other.Lineage).Offset)
			}
		}
		all = append(all, c)
	}
	return all
}

// continues reports whether e is the same history as other, and reaches at least as far.
func (e extent) continues(other extent) bool { return e.Fork(other.Lineage) == other.End }

// startAfter returns e's start after the trims and the retention that other knows of.
func (e extent) startAfter(other extent) shard.LogStart {
	start, fork := other.start, e.Fork(other.Lineage)
	switch {
	case other.continues(e):
	case start.Offset > fork.Offset: // it has deleted other records with these offsets
		return e.start
	default:
		start.Sequence = min(start.Sequence, fork.Sequence)
	}
	if start.Offset > e.End.Offset {
		start.Sequence = max(start.Sequence, e.End.Sequence)
	}
	return later(e.start, start)
}

func later(a, b shard.LogStart) shard.LogStart {
	return shard.LogStart{Sequence: max(a.Sequence, b.Sequence), Offset: max(a.Offset, b.Offset)}
}

// missing describes the records that a history had and the rows lack.
func (h *history) missing(rows []batch.TierRow) (losses []string) {
	recovered := shard.Manifest{Start: h.start, LocalStart: h.End, Rows: rows}
	for hole := range recovered.Holes() {
		old, known := h.manifest.Hole(hole.From.Sequence)
		accepted := known && old.To.Sequence >= hole.To.Sequence
		if !accepted && hole.From.Offset < hole.To.Offset {
			losses = append(losses, fmt.Sprintf("no intact object has the offsets %d to %d", hole.From.Offset, hole.To.Offset-1))
		}
	}
	return losses
}

// generationSkip exceeds what shows a rollback to brokers and to Kafka's groups.
const generationSkip = 1 << 21

// nextGeneration returns a generation above the known one. Like a restore, it uses the time in microseconds to
// pass those of which nothing is left.
func nextGeneration(known uint64, now time.Time) uint64 {
	return max(known+generationSkip, uint64(max(now.UnixMicro(), 0)))
}
