// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"cmp"
	"slices"
	"time"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// A skip is a control batch that takes offsets; see [batch.BuildSkip]. An [Import] appends one for a gap in
// its source, and a restored shard one up to [Config.SkipTo]. Readers pass a skip when they meet it in the
// log, so a shard needs no memory for it.

// MaxListedSkips is the number of skips that a shard lists, so that counts can leave them out. It lists the
// longest ones. The others count like records until a reader has passed them, so such counts are marked; see
// [View.MayHaveUnlistedSkips]. A shard that has had a skip lists at least one, by which the gateway, a recovery
// from the store and the skip note recognize it.
const MaxListedSkips = 64

// skipRetry is the pause before an idle shard repeats a skip that the disk has refused.
const skipRetry = time.Second

// skipList is the listed skips, including pending ones.
type skipList struct {
	// listed is nil if the shard has had no skip. Views share it, so every change replaces it.
	listed *batch.Skipped
	// unlistedBelow is an offset at or before which every other skip ends, or 0. It is not part of listed,
	// because an import raises it for most batches.
	unlistedBelow uint64
	retryAt       int64 // when a skip to Config.SkipTo that was rolled back is due again (us), or 0
}

func (s *skipList) ranges() []batch.OffsetRange {
	if s.listed == nil {
		return nil
	}
	return s.listed.Ranges
}

// add lists a new skip. If the list is full, it replaces one that the log has deleted, or else a shorter one.
func (s *skipList) add(skip batch.Batch, start uint64) {
	ranges := s.ranges()
	if len(ranges) < MaxListedSkips {
		s.appendTo(slices.Clone(ranges), skip)
		return
	}
	length := func(r batch.OffsetRange) uint64 { return r.To - r.From }
	victim := ranges[0]
	if victim.To > start {
		victim = slices.MinFunc(ranges, func(a, b batch.OffsetRange) int { return cmp.Compare(length(a), length(b)) })
		if length(victim) >= skip.NextOffset()-skip.BaseOffset() { // the usual case in an import, which must not allocate
			s.unlistedBelow = skip.NextOffset()
			return
		}
	}
	s.unlistedBelow = max(s.unlistedBelow, victim.To)
	s.appendTo(slices.DeleteFunc(slices.Clone(ranges), func(r batch.OffsetRange) bool { return r == victim }), skip)
}

func (s *skipList) appendTo(earlier []batch.OffsetRange, skip batch.Batch) {
	s.listed = &batch.Skipped{Ranges: append(earlier, batch.OffsetRange{From: skip.BaseOffset(), To: skip.NextOffset()})}
}

// cut follows a rollback of the log's end to an offset, at the shard's time at (us).
func (s *skipList) cut(end uint64, at int64) {
	if kept := skipsBelow(s.listed, end); len(kept) < len(s.ranges()) {
		s.listed = &batch.Skipped{Ranges: kept}
	}
	s.unlistedBelow = min(s.unlistedBelow, end)
	s.retryAt = at + skipRetry.Microseconds()
}

// entries returns the list for a checkpoint. A shard without skips stores none.
func (s *skipList) entries() []batch.Entry {
	if len(s.ranges()) == 0 {
		return nil
	}
	return []batch.Entry{batch.Skipped{Ranges: s.ranges(), UnlistedBelow: s.unlistedBelow}}
}

// restore loads the entry of a checkpoint.
func (s *skipList) restore(e batch.Skipped) {
	s.listed = &batch.Skipped{Ranges: e.Ranges}
	s.unlistedBelow = e.UnlistedBelow
}

// skipsBelow returns the skips that end at or before an offset. listed may be nil.
func skipsBelow(listed *batch.Skipped, end uint64) []batch.OffsetRange {
	if listed == nil {
		return nil
	}
	n := len(listed.Ranges)
	for n > 0 && listed.Ranges[n-1].To > end {
		n--
	}
	return listed.Ranges[:n:n]
}

// Skips returns the committed skips that the shard lists, in order; see [MaxListedSkips]. The caller must not
// modify them.
func (v View) Skips() []batch.OffsetRange { return skipsBelow(v.skips, v.Ceiling) }

// Records counts the offsets of [from, to) that are in no listed skip.
func (v View) Records(from, to uint64) uint64 { return withoutSkips(v.Skips(), from, to) }

// Misses reports whether a reader misses anything if the offsets [from, to) are deleted before it reads them. It
// does not if they are only skips, up to the end of a restore's. That is usual in a quiet shard, whose readers
// stop after its last record.
//
// In a log that was never restored, an import's skip counts as missed, because its offset is out of range in Kafka.
func (v View) Misses(from, to uint64) bool {
	if from >= to {
		return false
	}
	return to > v.skipTo || v.Records(from, to) > 0
}

func withoutSkips(skips []batch.OffsetRange, from, to uint64) uint64 {
	n := to - min(from, to)
	for _, r := range skips {
		if begin, end := max(r.From, from), min(r.To, to); begin < end {
			n -= end - begin
		}
	}
	return n
}

// MayHaveUnlistedSkips reports whether a count of the records from an offset on may include skips that
// [View.Skips] omits. Such a count is an upper bound.
func (v View) MayHaveUnlistedSkips(from uint64) bool {
	return max(from, v.Start.Offset) < min(v.unlistedBelow, v.Ceiling)
}

// minClockSkip is the year 2000 in microseconds. A restore skips at least to the time, which the offsets of a
// Kafka topic do not reach.
const minClockSkip = 946_684_800_000_000

// restoreSkips returns the listed skips of restores and promotions. Unlike an import's, they cover the offsets
// of lost records.
//
// A skip does not store its cause, so its end must show it. If an import's skip is mistaken for one, a reader
// inside it gets a false gap, but the same records.
func (seq *sequencer) restoreSkips() (skips []batch.OffsetRange) {
	for _, r := range seq.skips.ranges() {
		if isRestoreSkip(r, seq.cfg.SkipTo) {
			skips = append(skips, r)
		}
	}
	return skips
}

// isRestoreSkip is the rule of [sequencer.restoreSkips]. skipTo is [Config.SkipTo].
func isRestoreSkip(r batch.OffsetRange, skipTo uint64) bool {
	newest := r.To == skipTo
	earlier := minClockSkip <= r.To && r.To < skipTo
	return newest || earlier
}

// PastRestoreSkips returns the end of the skips of restores and promotions that cover an offset, or else the offset.
func (v View) PastRestoreSkips(offset uint64) uint64 {
	for _, r := range v.Skips() { // in order, because one may begin where another ends
		if r.From <= offset && offset < r.To && isRestoreSkip(r, v.skipTo) {
			offset = r.To
		}
	}
	return offset
}

// LostVersion reports whether a key's version belongs to a record that a restore has lost.
func (v View) LostVersion(version uint64) bool {
	return slices.ContainsFunc(v.Skips(), func(r batch.OffsetRange) bool {
		return r.From < version && version < r.To && isRestoreSkip(r, v.skipTo)
	})
}

// CheckRestored returns [code.Cut] if a reader's position follows a record that a restore may have lost. It
// completes [Core.CheckResume] for a position without a generation. A reader at a skip's start has lost nothing.
func (c *Core) CheckRestored(offset, gen uint64) *code.Error {
	if gen != 0 { // the generation tells exactly
		return nil
	}
	return c.log.checkRestored(offset)
}

// checkRestored returns [code.Cut] if a position is inside the skip of a restore.
func (seq *sequencer) checkRestored(offset uint64) *code.Error {
	if offset == seq.start.Offset { // a trim may end inside a skip, and readers are sent there
		return nil
	}
	for _, r := range seq.restoreSkips() {
		if r.From < offset && offset < r.To {
			return code.New(code.Cut, "offset %d was lost: a restore or promotion truncated the log at %d", offset, r.From).
				With(code.DetailResumeAt, r.From).At("", seq.cfg.Generation)
		}
	}
	return nil
}

// skipTo appends a skip that ends at an offset above the log's end. The generation must be open.
func (seq *sequencer) skipTo(now int64, offset uint64, eff *Effects) {
	b := batch.BuildSkip(offset - seq.nextOffset)
	seq.append(now, entry{batch: b}, eff)
	seq.skips.add(b, seq.start.Offset)
}

// mustSkip reports whether the log ends before [Config.SkipTo]. That depends on no stored decision, so it
// also holds again if a crash or a failover has lost the skip.
func (seq *sequencer) mustSkip() bool { return seq.nextOffset < seq.cfg.SkipTo && seq.lost == nil }

// skipAt returns when an idle shard must skip (us), or 0. Readers should see the new end before any write.
func (seq *sequencer) skipAt() int64 {
	if !seq.mustSkip() {
		return 0
	}
	return max(seq.skips.retryAt, 1)
}

// skipIfDue skips to [Config.SkipTo] before a step that plans with the next offset.
func (seq *sequencer) skipIfDue(now int64, eff *Effects) {
	if seq.mustSkip() {
		seq.open(now, eff)
	}
}

// noteSkips tells the groups which committed offsets never had a message.
func (q *groupDriver) noteSkips() {
	q.groups.NoteSkips(skipsBelow(q.log.skips.listed, q.log.ceiling))
	q.groups.NoteRestoreSkips(q.log.restoreSkips())
	q.groups.NoteUnlistedSkips(q.log.skips.unlistedBelow)
}
