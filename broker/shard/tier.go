// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"slices"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// Upload adds a row to the manifest. Its object must be durable in the store. The response follows the
// commit. It also reports success if the row is there already, or if the log's start has passed it. The
// row may be of an earlier generation that [Lineage.Covers].
type Upload struct {
	Row batch.TierRow
	To  any
}

func (*Upload) shardEvent() {}

// tiering is the state of a log whose old segments move to an object store. A segment takes these steps:
//
//  1. The leader stores it as an object, and appends an [batch.Uploaded] entry, which becomes a row.
//  2. The leader checks the object, and a [batch.LocalStart] entry passes it. That commits only when it is
//     permanent, like a log start, and so makes the earlier row permanent too. Every replica then deletes
//     the file.
//  3. A [batch.LogStart] entry passes it, which removes the row. Only then may the object be deleted.
//
// Step 3 may also come first. The oldest file is therefore not the log's start: whatever moves that start
// must look at the rows too; see [sequencer.bothTiers].
type tiering struct {
	used    bool            // the log has had a tiering entry, so that every checkpoint has one
	local   LogStart        // committed; pending ones are in sequencer.moves
	rows    []batch.TierRow // committed; manifests share the array, so no element may change
	bytes   int64           // sum of the rows' SegmentBytes
	pending []pendingRow

	replacing replacement

	manifest *Manifest // nil if it must be built again
}

// pendingRow is a row whose entry has not committed.
type pendingRow struct {
	sequence uint64
	row      batch.TierRow
}

// add applies a row that is committed.
func (t *tiering) add(row batch.TierRow) {
	t.used = true
	t.rows = append(t.rows, row)
	t.bytes += row.SegmentBytes
	t.manifest = nil
}

// beginAt applies a local start that is committed.
func (t *tiering) beginAt(local LogStart) {
	t.used = true
	t.local = local
	t.manifest = nil
}

// forgetBelow removes the rows that a committed log start has passed.
func (t *tiering) forgetBelow(start LogStart) {
	for len(t.rows) > 0 && t.rows[0].ToSequence <= start.Sequence {
		t.bytes -= t.rows[0].SegmentBytes
		t.rows = t.rows[1:]
	}
	t.manifest = nil
}

// cut rolls back the pending rows from sequence at onwards.
func (t *tiering) cut(at uint64) {
	t.pending = slices.DeleteFunc(t.pending, func(p pendingRow) bool { return p.sequence >= at })
	t.cutReplacement(at)
}

// last returns the newest row, pending or not, or the zero row.
func (t *tiering) last() batch.TierRow {
	switch {
	case len(t.pending) > 0:
		return t.pending[len(t.pending)-1].row
	case len(t.rows) > 0:
		return t.rows[len(t.rows)-1]
	}
	return batch.TierRow{}
}

// tiered reports whether the log is tiered. Its entries outrank its settings, which a restored catalog
// may have rolled back.
func (seq *sequencer) tiered() bool { return seq.cfg.Tiered || seq.tier.used }

// localStart returns the committed position from which the files must hold the log.
func (seq *sequencer) localStart() LogStart { return later(seq.start, seq.tier.local) }

// pendingLocalStart is like localStart once all pending batches commit.
func (seq *sequencer) pendingLocalStart() LogStart {
	local := later(seq.pendingStart(), seq.tier.local)
	for _, m := range seq.moves {
		local = later(local, m.local)
	}
	return local
}

// manifest returns the committed manifest, or nil if the log is not tiered. It returns the same pointer
// until something changes, so that views compare equal.
func (seq *sequencer) manifest() *Manifest {
	t := &seq.tier
	if t.manifest == nil && seq.tiered() {
		t.manifest = &Manifest{Start: seq.start, LocalStart: seq.localStart(), Rows: slices.Clip(t.rows), Bytes: t.bytes}
	}
	return t.manifest
}

// tierEntries returns a checkpoint's entries for the local start and the rows, pending ones included.
func (seq *sequencer) tierEntries() []batch.Entry {
	t := &seq.tier
	if !t.used {
		return nil
	}
	start := seq.pendingStart()
	entries := make([]batch.Entry, 0, 1+len(t.rows)+len(t.pending))
	entries = append(entries, batch.LocalStart(seq.pendingLocalStart()))
	add := func(row batch.TierRow) {
		if row.ToSequence > start.Sequence && !seq.isLosing(row) {
			entries = append(entries, batch.Uploaded(row))
		}
	}
	for _, row := range t.rows {
		add(t.replaced(row))
	}
	for _, p := range t.pending {
		add(p.row)
	}
	return entries
}

// upload appends the row of an [Upload].
func (c *compactor) upload(now int64, u *Upload, eff *Effects) {
	t := &c.log.tier
	if c.log.lost == nil && u.Row.Valid() && (u.Row == t.last() || u.Row.ToSequence <= c.log.pendingStart().Sequence) {
		c.replies.respondAfterPending(Answer{To: u.To}, eff)
		return
	}
	if err := c.checkUpload(u.Row); err != nil {
		eff.Answers = append(eff.Answers, Answer{To: u.To, Err: err})
		return
	}
	sequence, _ := c.log.beginControl(now, entrySize, eff)
	t.used = true
	t.pending = append(t.pending, pendingRow{sequence: sequence, row: u.Row})
	c.log.control(now, eff, batch.Uploaded(u.Row))
	c.replies.respondAfter(sequence, Answer{To: u.To}, eff)
}

func (c *compactor) checkUpload(row batch.TierRow) *code.Error {
	t := &c.log.tier
	switch {
	case c.log.lost != nil:
		return c.log.lost
	case !c.log.tiered():
		return code.New(code.BadRequest, "record an upload: the log is not tiered")
	case !row.Valid(): // no replica could replay it
		return code.New(code.BadRequest, "record an upload: the row %+v is invalid", row)
	case row.Generation != c.cfg.Generation && !c.log.covers(row): // that leader's log may have other batches there
		return code.New(code.Conflict, "record an upload of generation %d: the shard is at generation %d", row.Generation, c.cfg.Generation)
	case row.ToSequence >= c.log.mark: // a rollback could change the segment or its end
		return code.New(code.Conflict, "record an upload: the checkpoint at sequence %d is not committed", row.ToSequence)
	case row.FromSequence < t.last().ToSequence:
		return code.New(code.Conflict, "record an upload from sequence %d: the manifest already reaches %d", row.FromSequence, t.last().ToSequence)
	case len(t.rows)+len(t.pending) >= RowLimit:
		return code.New(code.TooMany, "record an upload: the shard has %d segments in the object store: trim the log or lower its limits", RowLimit).
			With(code.DetailLimit, RowLimit)
	}
	return nil
}

// covers reports whether the uploader of a row has sealed its segment in this log's history.
func (seq *sequencer) covers(row batch.TierRow) bool {
	history := Lineage{Openings: seq.gens.entry().Table, End: LogStart{seq.mark, seq.ceiling}}
	return history.Covers(row.Generation, row.ToSequence)
}

// uploaded applies the oldest pending row, which has committed.
func (c *compactor) uploaded(eff *Effects) {
	t := &c.log.tier
	t.add(t.pending[0].row)
	t.pending = t.pending[1:]
	eff.Rows++
}

// retainTiered applies the log's limits to both tiers, and then the local limits to the files.
func (c *compactor) retainTiered(now int64, tick Tick, eff *Effects) {
	all := c.log.bothTiers(tick.Segments)
	trimmed := c.finishTrim(now, all, eff)
	if !trimmed && !tick.StaleLimits {
		c.applyLimits(now, all, eff)
	}
	c.applyLocalLimits(now, tick, eff)
	c.sealForSpace(now, tick, eff)
}

// Pressure is how much of a tiered log should leave the leader's disk before that is full.
type Pressure uint8

// The degrees of pressure, in rising order.
const (
	NoPressure            Pressure = iota
	PressureOnUploaded             // the segments that are in the store
	PressureOnOpenSegment          // the open segment too, which must be closed first
)

// MinSealedForSpace is the size from which a lack of space closes a segment. Each one takes a row.
const MinSealedForSpace = 1 << 20

// sealForSpace closes the open segment of a shard that refuses records or soon will, so that it can be
// uploaded and deleted. One full follower is not enough: writes continue then, and each tick would add a
// small row.
func (c *compactor) sealForSpace(now int64, tick Tick, eff *Effects) {
	s := c.log.segment
	short := c.log.full || tick.Pressure == PressureOnOpenSegment
	if short && s.records && s.bytes >= max(MinSealedForSpace, checkpointShare*s.checkpoint) && !c.log.keepsSegment() {
		c.log.open(now, eff)
		c.log.checkpoint(now, eff)
	}
}

// bothTiers lists every part of the log once: the rows, and then the files after them. A hole counts as an
// empty segment that is as young as the next one, because objects without a row may still hold its records.
func (seq *sequencer) bothTiers(files []Segment) []Segment {
	all := make([]Segment, 0, len(seq.tier.rows)+len(files)+1)
	end := seq.start
	add := func(s Segment) {
		if s.BaseSequence > end.Sequence {
			all = append(all, Segment{BaseSequence: end.Sequence, BaseOffset: end.Offset, LastAppendTime: s.FirstAppendTime})
		}
		all = append(all, s)
	}
	for _, r := range seq.tier.rows {
		add(Segment{
			BaseSequence: r.FromSequence, NextSequence: r.ToSequence, BaseOffset: r.FromOffset,
			FirstAppendTime: r.FirstAppendTime, LastAppendTime: r.LastAppendTime, Bytes: r.SegmentBytes,
		})
		end = endOf(r)
	}
	for i, s := range files {
		if s.BaseSequence >= seq.manifest().End().Sequence {
			add(s)
			return append(all, files[i+1:]...)
		}
	}
	return all
}

// applyLocalLimits moves the local start past the oldest files that are in the store and exceed the local
// limits. If disk space is short, the limits do not matter. It stops at a file whose object has not just
// been checked, and requests that check.
func (c *compactor) applyLocalLimits(now int64, tick Tick, eff *Effects) {
	files := tick.Segments
	var total int64
	for _, s := range files {
		total += s.Bytes
	}
	from := c.log.pendingLocalStart()
	to := from
	for i := 0; i+1 < len(files); i++ {
		s, next := files[i], files[i+1]
		total -= s.Bytes
		if next.BaseSequence <= from.Sequence { // it is about to be deleted
			continue
		}
		old := c.cfg.LocalMaxAge > 0 && now-s.LastAppendTime > c.cfg.LocalMaxAge.Microseconds()
		surplus := c.cfg.LocalMaxBytes > 0 && total >= c.cfg.LocalMaxBytes // at least the limit remains
		due := tick.DiskFull || tick.Pressure != NoPressure || ((old || surplus) && !tick.StaleLimits)
		// The release of a transaction reads only files, so its staged batches stay local.
		if !due || !c.log.hasRow(s) || !c.mayDeleteBelow(next.BaseSequence) {
			break
		}
		// Not even a full disk excuses the check: refused records can be sent again, and lost ones cannot.
		row, _ := c.log.manifest().Row(s.BaseSequence)
		if tick.CheckObjects && row != tick.Checked {
			eff.Check = row
			break
		}
		to = LogStart{next.BaseSequence, next.BaseOffset}
	}
	if to == from {
		return
	}
	c.log.open(now, eff)
	// As a move that leaves the log's start alone, it commits only when it is permanent.
	c.log.moves = append(c.log.moves, move{sequence: c.log.length, to: c.log.pendingStart(), horizon: c.log.pendingHorizon(), local: to})
	c.log.control(now, eff, batch.LocalStart(to))
	eff.Flush = true
}

// hasRow reports whether a committed row holds all batches of a segment.
func (seq *sequencer) hasRow(s Segment) bool {
	row, ok := seq.manifest().Row(s.BaseSequence)
	return ok && s.BaseSequence < s.NextSequence && s.NextSequence <= row.ToSequence
}

// startedLocally applies a new local start that is committed.
func (c *compactor) startedLocally(to LogStart, eff *Effects) {
	c.forgetLost(c.log.moves[0].lost)
	c.log.moves = c.log.moves[1:]
	c.log.tier.beginAt(to)
	eff.Drop = c.log.localStart().Sequence
}

// sequenceBefore returns a sequence from which the log holds every record at or above an offset. It needs
// no read, so a trim works without the store.
func (seq *sequencer) sequenceBefore(offset uint64) uint64 {
	sequence := seq.pendingStart().Sequence
	for _, r := range seq.tier.rows {
		switch {
		case r.ToOffset <= offset:
			sequence = max(sequence, r.ToSequence)
		case r.FromOffset <= offset:
			sequence = max(sequence, r.FromSequence)
		}
	}
	return sequence
}

// unreadable returns the offsets that neither tier holds, given those that repairs have deleted from the
// files. Below the local start only the rows count, because one may hold what a repair has deleted.
func (seq *sequencer) unreadable(repaired []group.Span) (spans []group.Span) {
	for h := range seq.manifest().Holes() {
		spans = append(spans, group.Span{From: h.From.Offset, To: h.To.Offset})
	}
	local := seq.localStart().Offset
	for _, s := range repaired {
		if s.To > local {
			spans = append(spans, group.Span{From: max(s.From, local), To: s.To})
		}
	}
	return spans
}

// ErrTieredKeys refuses a request by key. Each new leader would have to read the whole log to index it.
func ErrTieredKeys() *code.Error {
	return code.New(code.Unsupported, "a tiered stream has no key index, so it serves no gets, lists, watches, conditions, "+
		"counters or touches: subscribe with a key filter, or use a cache")
}
