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
}

// move is a pending change of the log's start.
type move struct {
	sequence uint64 // of its control batch
	to       LogStart
	cause    Cause
}

// Trim deletes the records below Offset.
type Trim struct {
	Offset   uint64 // first record to keep; may be inside a batch
	Sequence uint64 // batch that holds it, or the first one after it
	To       any    // the response's Ack.BaseOffset is the resulting start
}

// Reclaim asks the shard to free Bytes on a full disk. Segments lists its segments, oldest first.
type Reclaim struct {
	Segments []Segment
	Bytes    int64
}

func (*Trim) shardEvent()   {}
func (Reclaim) shardEvent() {}

// pendingStart returns the log's start once all pending batches commit.
func (c *Core) pendingStart() LogStart {
	if n := len(c.moves); n > 0 {
		return c.moves[n-1].to
	}
	return c.start
}

// moveStart appends a new log start. It takes effect only when committed, or a crash could leave a
// log with missing segments and no record of their deletion.
func (c *Core) moveStart(now int64, to LogStart, cause Cause, eff *Effects) {
	c.open(now, eff)
	entries := c.loseMessages(now, to, cause, eff)
	c.moves = append(c.moves, move{sequence: c.length, to: to, cause: cause})
	c.control(now, eff, append(entries, batch.LogStart{Sequence: to.Sequence, Offset: to.Offset})...)
	eff.Flush = eff.Flush || !c.cfg.Memory // files are deleted when it commits
}

// BeginAt raises the log's start, after a replay, to the first position that its files still hold.
func (c *Core) BeginAt(files LogStart) {
	if files.Sequence > c.start.Sequence {
		c.start = LogStart{files.Sequence, max(files.Offset, c.start.Offset)}
	}
	c.groups.Bounds(c.start.Offset, c.ceiling)
}

// started applies a new start that is committed.
func (c *Core) started(to LogStart, eff *Effects) {
	m := Move{From: c.start, To: to}
	if len(c.moves) > 0 { // always true, since this core appended it
		m.Cause = c.moves[0].cause
		c.moves = c.moves[1:]
	}
	c.start = to
	c.groups.Bounds(to.Offset, c.ceiling)
	eff.Moves = append(eff.Moves, m)
	eff.Drop = to.Sequence
}

// cutMoves rolls back the pending starts from sequence at onwards.
func (c *Core) cutMoves(at uint64) {
	for n := len(c.moves); n > 0 && c.moves[n-1].sequence >= at; n-- {
		c.moves = c.moves[:n-1]
	}
}

// trim moves the log's start forward, but never past an uncommitted record.
func (c *Core) trim(now int64, t *Trim, eff *Effects) {
	switch {
	case c.lost != nil:
		eff.Answers = append(eff.Answers, Answer{To: t.To, Err: c.lost})
		return
	case t.Offset > c.ceiling:
		// Do not clamp the offset: the caller is mistaken about the log and would lose all of it.
		eff.Answers = append(eff.Answers, Answer{To: t.To, Err: c.View().OutOfRange(t.Offset)})
		return
	case c.cfg.KeepUnsettled && !c.places.ready:
		eff.Answers = append(eff.Answers, Answer{To: t.To, Err: code.New(code.Opening, "the shard is still indexing messages relocated by compaction").Retry(keysSoon)})
		return
	case c.cfg.KeepNewest:
		eff.Answers = append(eff.Answers, Answer{To: t.To, Err: code.New(code.BadRequest,
			"a cache is compacted automatically and cannot be trimmed: delete keys or give them a time to live")})
		return
	}
	if t.Offset > c.pendingStart().Offset {
		to := LogStart{Sequence: t.Sequence, Offset: t.Offset}
		c.open(now, eff)
		if t.Offset == c.nextOffset && c.segment.records {
			// The newest segment is never deleted, so roll it to free its space.
			to.Sequence = c.length
			c.checkpoint(now, eff)
		}
		c.moveStart(now, to, ByTrim, eff)
	}
	a := Answer{To: t.To, Ack: Ack{BaseOffset: c.pendingStart().Offset, Generation: c.cfg.Generation}}
	if n := len(c.moves); n > 0 {
		c.answerAfter(c.moves[n-1].sequence, a, eff)
		return
	}
	eff.Answers = append(eff.Answers, a)
}

// reclaim frees space on a full disk by deleting as many old segments as needed, if DropOldest is
// set. A sole segment is rolled first, but only if deleting it would free enough.
func (c *Core) reclaim(now int64, r Reclaim, eff *Effects) {
	if c.lost != nil || !c.cfg.DropOldest || len(r.Segments) == 0 || c.cfg.KeepUnsettled && !c.places.ready {
		return
	}
	if len(r.Segments) == 1 {
		if s := c.segment; s.records && s.bytes >= max(r.Bytes, checkpointShare*s.checkpoint) {
			c.open(now, eff)
			c.checkpoint(now, eff)
		}
		return
	}
	start := c.pendingStart()
	to := start
	var freed int64
	for i := 0; i+1 < len(r.Segments) && freed < r.Bytes; i++ {
		next := r.Segments[i+1]
		if next.BaseSequence > c.mark {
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

// dropAgain repeats the deletion of segments below the start that survived an error or a crash.
func (c *Core) dropAgain(segments []Segment, eff *Effects) {
	if len(segments) > 1 && segments[1].BaseSequence <= c.start.Sequence {
		eff.Drop = c.start.Sequence
	}
}
