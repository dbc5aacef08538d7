// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// LogStart is the position at which a log begins. Earlier records are deleted.
type LogStart struct{ Sequence, Offset uint64 }

// Cause is why a log's start moved.
type Cause uint8

// The causes. Nothing else deletes a record (S11).
const (
	ByRetention Cause = iota // the age or size limit
	ByTrim                   // a Trim request
	ByFullDisk               // a full disk, with Config.DropOldest
	ByLiveness               // compaction
)

// Move is a committed change of the log's start.
type Move struct {
	From, To LogStart
	Cause    Cause
	Records  uint64 // offsets between From and To, without the listed skips
}

// move is a pending change of the log's start, or of its local start.
type move struct {
	sequence uint64 // sequence of its control batch
	to       LogStart
	cause    Cause
	horizon  horizon
	local    LogStart        // zero unless the local start moves
	lost     []batch.TierRow // rows that become holes; see [AcceptLoss]
}

// Trim deletes the records below Offset.
type Trim struct {
	Offset   uint64 // first record to keep; may be inside a batch
	Sequence uint64 // batch that holds it, or the first one after it; 0 if it is in no file
	To       any    // the response's Ack.BaseOffset is the resulting start
}

// Reclaim asks the shard to free Bytes on a full disk. Segments lists its segments, oldest first.
type Reclaim struct {
	Segments []Segment
	Bytes    int64
}

func (*Trim) shardEvent()   {}
func (Reclaim) shardEvent() {}

// moveStart appends a new log start. It takes effect only when committed, or a crash could leave a
// log with missing segments and no record of their deletion.
func (c *compactor) moveStart(now int64, to LogStart, cause Cause, eff *Effects) {
	h := c.log.pendingHorizon()
	if cause == ByTrim && c.cfg.KeepUnsettled {
		h = horizon{offset: to.Offset, at: to}
	}
	c.moveStartAndHorizon(now, to, cause, h, eff)
}

func (c *compactor) moveStartAndHorizon(now int64, to LogStart, cause Cause, h horizon, eff *Effects) {
	to.Offset = max(to.Offset, c.log.pendingStart().Offset) // a trim may be ahead of the segments; see finishTrim
	if cause != ByTrim && c.cfg.KeepUnsettled && c.queue.places.ready {
		// An earlier leader's unfinished compaction may have left copies that the index lacks. They must not
		// outlive their originals.
		h = h.raise(c.queue.places.earliest(to, h), to)
	}
	c.log.open(now, eff)
	lost := to
	if cause == ByTrim && c.cfg.KeepUnsettled {
		lost.Offset = h.offset // which may be below the start
	}
	entries := c.queue.loseMessages(now, lost, cause, h, eff)
	c.log.moves = append(c.log.moves, move{sequence: c.log.length, to: to, cause: cause, horizon: h})
	c.log.control(now, eff, append(entries, c.log.startEntries(to, h)...)...)
	eff.Flush = eff.Flush || !c.cfg.Memory // files are deleted when it commits
}

// BeginAt raises the log's start, after a replay, to the first position that its files still hold.
// The next append records that in a checkpoint. The caller must have an operator's consent if this
// skips any batch.
//
// A tiered log raises only its local start. The store may hold what the files lack, even without a row,
// and objects below the log's start are deleted.
func (c *Core) BeginAt(files LogStart) {
	switch {
	case files.Sequence <= c.log.localStart().Sequence:
	case c.log.tiered():
		c.log.tier.beginAt(files)
		c.log.needsCheckpoint = true
	default:
		c.log.start = LogStart{files.Sequence, max(files.Offset, c.log.start.Offset)}
		c.log.horizon = c.log.horizon.raise(c.log.assumedHorizon(c.log.start), c.log.start)
		c.log.needsCheckpoint = true
	}
	c.queue.groups.Bounds(c.log.start.Offset, c.log.ceiling)
	c.queue.groups.ForgetRepliesBelow(c.log.start.Sequence)
}

// started applies a new start that is committed.
func (c *compactor) started(to LogStart, eff *Effects) {
	m := Move{From: c.log.start, To: to, Records: withoutSkips(c.log.skips.ranges(), c.log.start.Offset, to.Offset)}
	if len(c.log.moves) > 0 { // always true, since this core appended it
		m.Cause, c.log.horizon = c.log.moves[0].cause, c.log.moves[0].horizon
		c.log.moves = c.log.moves[1:]
	}
	c.log.start = to
	c.log.tier.forgetBelow(to)
	c.keys.started()
	c.queue.places.forgetDeleted()
	c.queue.sizes.forgetBelow(to.Offset)
	c.compactExpiredAt = 0 // the oldest segment has changed
	c.queue.groups.Bounds(to.Offset, c.log.ceiling)
	c.queue.groups.ForgetRepliesBelow(to.Sequence)
	eff.Moves = append(eff.Moves, m)
	eff.Drop = c.log.localStart().Sequence
}

// trim moves the log's start forward, but never past an uncommitted record.
func (c *compactor) trim(now int64, t *Trim, eff *Effects) {
	switch {
	case c.log.refusal() != nil:
		eff.Answers = append(eff.Answers, Answer{To: t.To, Err: c.log.refusal()})
		return
	case t.Offset > c.log.ceiling:
		// Do not clamp the offset: the caller is mistaken about the log and would lose all of it.
		eff.Answers = append(eff.Answers, Answer{To: t.To, Err: c.log.outOfRange(t.Offset)})
		return
	case c.cfg.KeepUnsettled && !c.queue.places.ready:
		eff.Answers = append(eff.Answers, Answer{To: t.To, Err: code.New(code.Opening, "the shard is still indexing messages relocated by compaction").Retry(keysSoon)})
		return
	case c.cfg.KeepNewest:
		eff.Answers = append(eff.Answers, Answer{To: t.To, Err: code.New(code.BadRequest,
			"a cache is compacted automatically and cannot be trimmed: delete keys or give them a time to live")})
		return
	}
	segment, rolled := c.queue.trimOutcomes(now, t.Offset, eff) // first, so that the calls that this trim ends keep theirs
	// A queue may store copies below its start, so a trim there is recorded even if the index lists none.
	hidesCopies := c.cfg.KeepUnsettled && t.Offset > c.log.pendingHorizon().offset
	purges := hidesCopies && t.Offset == c.log.nextOffset
	if t.Offset > c.log.pendingStart().Offset || purges {
		to := LogStart{Sequence: t.Sequence, Offset: t.Offset}
		if c.log.tiered() && t.Sequence == 0 {
			to.Sequence = c.log.sequenceBefore(t.Offset)
		}
		c.log.open(now, eff)
		if t.Offset == c.log.nextOffset && rolled {
			to.Sequence = segment
		}
		if (t.Offset == c.log.nextOffset && c.log.segment.records) || (purges && !rolled) {
			// The newest segment is never deleted, so roll it to free its space.
			to.Sequence = c.log.length
			c.log.checkpoint(now, eff)
		}
		to.Sequence = c.slots.firstNeeded(to.Sequence) // see finishTrim
		c.moveStart(now, to, ByTrim, eff)
	} else if hidesCopies { // only relocated messages are deleted
		start := c.log.pendingStart()
		c.moveStartAndHorizon(now, start, ByTrim, horizon{offset: t.Offset, at: start}, eff)
	}
	a := Answer{To: t.To, Ack: Ack{BaseOffset: c.pendingEarliest(), Generation: c.cfg.Generation}}
	if rolled {
		c.replies.respondAfterPending(a, eff)
		return
	}
	if n := len(c.log.moves); n > 0 {
		c.replies.respondAfter(c.log.moves[n-1].sequence, a, eff)
		return
	}
	eff.Answers = append(eff.Answers, a)
}

// finishTrim deletes the segments that a trim left in a cache, or for their staged batches, and reports
// whether it did. Such a trim moved the start's offset further than its sequence.
func (c *compactor) finishTrim(now int64, segments []Segment, eff *Effects) bool {
	if c.queue.awaitsPlaces() {
		return false
	}
	if c.cfg.KeepNewest && (c.compacting || !c.keys.ready()) { // the caller is reading those segments
		return false
	}
	start := c.log.pendingStart()
	to := start
	for i := 0; i+1 < len(segments); i++ {
		next := segments[i+1]
		trimmed := segments[i].BaseOffset < start.Offset && next.BaseOffset <= start.Offset
		if !trimmed || !c.mayDeleteBelow(next.BaseSequence) {
			break
		}
		to.Sequence = max(to.Sequence, next.BaseSequence)
	}
	if to == start {
		return false
	}
	c.moveStartAndHorizon(now, to, ByTrim, c.log.pendingHorizon(), eff)
	return true
}

// mayDeleteBelow reports whether the batches below a sequence are committed, and needed by no transaction.
func (c *compactor) mayDeleteBelow(sequence uint64) bool {
	return sequence <= c.log.mark && !c.slots.holdsBelow(sequence)
}

// freeDiskSpace frees space on a full disk by deleting as many old segments as needed, if DropOldest is
// set. A sole segment is rolled first, but only if deleting it would free enough.
func (c *compactor) freeDiskSpace(now int64, r Reclaim, eff *Effects) {
	if c.log.refusal() != nil || !c.cfg.DropOldest || len(r.Segments) == 0 || c.queue.awaitsPlaces() {
		return
	}
	if c.log.tiered() { // only a restored catalog asks for both, and passing a file would delete the whole archive
		return
	}
	if len(r.Segments) == 1 {
		if s := c.log.segment; s.records && s.bytes >= max(r.Bytes, checkpointShare*s.checkpoint) {
			c.log.open(now, eff)
			c.log.checkpoint(now, eff)
		}
		return
	}
	start := c.log.pendingStart()
	to := start
	var freed int64
	for i := 0; i+1 < len(r.Segments) && freed < r.Bytes; i++ {
		next := r.Segments[i+1]
		if !c.mayDeleteBelow(next.BaseSequence) {
			break
		}
		freed += r.Segments[i].Bytes
		if next.BaseSequence > to.Sequence {
			to = LogStart{next.BaseSequence, next.BaseOffset}
		}
	}
	if to != start {
		c.moveStart(now, to, ByFullDisk, eff)
	}
}

// dropAgain repeats the deletion of segments below the local start that survived an error or a crash.
func (c *compactor) dropAgain(segments []Segment, eff *Effects) {
	if local := c.log.localStart(); len(segments) > 1 && segments[1].BaseSequence <= local.Sequence {
		eff.Drop = local.Sequence
	}
}

// retain applies compaction and the age and size limits. It deletes whole segments, oldest first,
// and never the newest. An aged newest segment is rolled first, so an idle log also expires and
// still records its next offset.
func (c *compactor) retain(now int64, tick Tick, eff *Effects) {
	segments := tick.Segments
	if c.log.refusal() != nil || len(segments) == 0 {
		return
	}
	c.dropAgain(segments, eff)
	if !c.log.tooSmallForRow(now, segments) {
		c.log.rollByAge(now, eff)
	}
	if c.log.tiered() { // never compacted, whatever a restored catalog says
		c.retainTiered(now, tick, eff)
		return
	}
	if c.finishTrim(now, segments, eff) {
		return
	}
	switch {
	case c.cfg.KeepNewest:
		c.keys.started() // frees more of the stale entries
		c.cleanCache(now, tick, eff)
		return
	case c.cfg.KeepUnsettled:
		c.erase(now, tick, eff)
		if !c.queue.places.ready { // the lost messages cannot be determined yet
			return
		}
		c.trimChecked = false
		c.compactSettled(now, tick, eff)
		if len(c.log.moves) > 0 || c.compacting {
			return
		}
	}
	if tick.StaleLimits {
		return
	}
	c.applyLimits(now, segments, eff)
	c.deleteAgedCopies(now, eff)
}

// applyLimits moves the log's start past the oldest segments that exceed the age or size limit.
func (c *compactor) applyLimits(now int64, segments []Segment, eff *Effects) {
	var total int64
	for _, s := range segments {
		total += s.Bytes
	}
	bySize := c.cfg.MaxBytes > 0 && !c.cfg.refusesAtLimit()
	start := c.log.pendingStart()
	for i := 0; i+1 < len(segments); i++ {
		age := now - max(segments[i].LastAppendTime, c.log.hold.endedAt)
		old := c.cfg.MaxAge > 0 && age > c.cfg.MaxAge.Microseconds()
		// Delete by size only if at least MaxBytes remain.
		if !old && (!bySize || total-segments[i].Bytes < c.cfg.MaxBytes) {
			break
		}
		if c.slots.holdsBelow(segments[i+1].BaseSequence) {
			break
		}
		total -= segments[i].Bytes
		if next := segments[i+1]; next.BaseSequence > start.Sequence {
			start = LogStart{next.BaseSequence, next.BaseOffset}
		}
	}
	if start == c.log.pendingStart() || start.Sequence > c.log.mark {
		return
	}
	c.moveStart(now, start, ByRetention, eff)
}

// committedControl applies a new start or row. Segments may be deleted only after that has committed.
func (c *compactor) committedControl(b batch.Batch, eff *Effects) {
	entries, err := readEntries(b)
	if err != nil {
		return // this core encoded it
	}
	for _, e := range entries {
		switch e := e.(type) {
		case batch.LogStart: // readEntries returns at most one
			c.started(LogStart(e), eff)
		case batch.LocalStart:
			c.startedLocally(LogStart(e), eff)
		case batch.Uploaded:
			c.uploaded(eff)
		}
	}
}
