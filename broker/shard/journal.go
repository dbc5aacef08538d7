// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"errors"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// journal owns the positions of a shard's log and its pending batches. All other parts of the core
// append through it.
type journal struct {
	cfg    *Config
	tables interface{ snapshot() []batch.Entry } // the other parts' state, for a checkpoint

	length     uint64 // sequence of the next batch
	nextOffset uint64
	mark       uint64  // high-water mark: batches below it are committed
	ceiling    uint64  // offset after the last committed record
	pending    []entry // sequences [mark, length), in order
	durable    durability

	lastAppend int64
	notBefore  int64 // lower bound of the shard's time

	start     LogStart
	horizon   horizon
	passes    []pass // ascending
	moves     []move // pending changes of the start, in order
	segment   segmentStats
	gens      generations
	lastLossy uint64 // latest generation with a lossy opening

	opened          bool // this generation's opening batch is appended
	needsCheckpoint bool // the next append begins a segment: the log is empty, or a repair left a gap
	lost            *code.Error
	full            bool
}

// entry is one appended batch that is not committed.
type entry struct {
	batch    batch.Batch
	to       any
	level    AckLevel
	deadline int64        // deadline, 0 for none
	sums     []int64      // for Ack.Sums
	waiting  bool         // the response has not been sent
	before   segmentStats // journal.segment before this batch, for a rollback
	needed   bool         // journal.needsCheckpoint before this batch
}

// segmentStats describes the newest segment. It depends only on the log, so a replay reproduces it.
type segmentStats struct {
	bytes      int64 // after its checkpoint
	first      int64 // append time of its first batch after the checkpoint
	checkpoint int64 // bytes of its checkpoint
	records    bool  // it holds records, not only control batches
}

func (a *segmentStats) grow(b batch.Batch) {
	size := int64(b.Size())
	switch {
	case b.IsCheckpointStart():
		*a = segmentStats{checkpoint: size}
	case b.IsCheckpoint():
		a.checkpoint += size
	default:
		if a.first == 0 {
			a.first = b.AppendTime()
		}
		a.bytes += size
		a.records = a.records || b.HasOffsets() || b.IsStaged()
	}
}

// at returns the shard's time, which never decreases. A record appended now would get this time.
func (j *journal) at(now int64) int64 { return max(now, j.lastAppend, j.notBefore) }

// open appends this generation's opening batch if it is missing, after a checkpoint if the log
// needs one. A single-copy shard does so lazily, so restarting an idle shard costs no write.
func (j *journal) open(now int64, eff *Effects) {
	if j.opened {
		return
	}
	if j.needsCheckpoint {
		j.checkpoint(now, eff)
	}
	j.opened = true
	o := batch.Opening{Generation: j.cfg.Generation, Leader: j.cfg.Node, Replicas: j.cfg.Replicas}
	switch {
	case !j.cfg.replicated():
		o.Replicas = []string{j.cfg.Node}
		o.Lossy = j.cfg.Memory && j.nextOffset == 0 // all records of earlier generations are lost
	case j.cfg.Forced:
		o.Lossy, o.LossySequence, o.LossyOffset = true, j.length, j.nextOffset
	}
	j.addGeneration(generation{j.cfg.Generation, j.length, j.nextOffset, o.Lossy})
	j.control(now, eff, o)
	eff.Flush = eff.Flush || !j.cfg.Memory
}

// control appends one control batch.
func (j *journal) control(now int64, eff *Effects, entries ...batch.Entry) {
	j.append(now, entry{batch: batch.BuildControl(entries...)}, eff)
}

// append assigns the next sequence, offset and append time to the entry's batch.
func (j *journal) append(now int64, e entry, eff *Effects) {
	b := e.batch
	e.before, e.needed = j.segment, j.needsCheckpoint
	j.lastAppend = j.at(now)
	b.Assign(batch.Assigned{
		Sequence: j.length, BaseOffset: j.nextOffset, Generation: j.cfg.Generation,
		AppendTime: j.lastAppend, Flushed: j.durable.flushed,
	})
	j.length++
	j.nextOffset = b.NextOffset()
	j.segment.grow(b)
	j.pending = append(j.pending, e)
	eff.Append = append(eff.Append, b)
}

// entrySize is the estimated size of an encoded control entry.
const entrySize = 128

// beginControl prepares the log for a control batch of n bytes and returns its sequence and append
// time.
func (j *journal) beginControl(now, n int64, eff *Effects) (sequence uint64, at int64) {
	j.rollFor(now, batch.HeaderSize+n, eff)
	j.open(now, eff)
	return j.length, j.at(now)
}

// checkpoint starts a segment with a snapshot of the state. It includes pending batches, which is
// safe because rolling them back also removes the checkpoint.
func (j *journal) checkpoint(now int64, eff *Effects) {
	entries := append([]batch.Entry{j.gens.entry()}, j.startEntries(j.pendingStart(), j.pendingHorizon())...)
	entries = append(entries, j.tables.snapshot()...)
	for _, b := range batch.BuildCheckpoint(entries...) {
		j.append(now, entry{batch: b}, eff)
	}
	j.needsCheckpoint = false
}

// rollFor starts a new segment if a batch of n bytes would overfill the current one. The size
// excludes the checkpoint and must be a multiple of it, or large checkpoints would dominate the
// log.
func (j *journal) rollFor(now, n int64, eff *Effects) {
	s := j.segment
	if s.bytes > 0 && s.bytes+n > j.cfg.SegmentBytes && s.bytes >= checkpointShare*s.checkpoint {
		j.checkpoint(now, eff)
	}
}

// rollByAge ends a segment whose oldest batch has reached the segment age.
func (j *journal) rollByAge(now int64, eff *Effects) {
	age := j.cfg.SegmentAge
	if age <= 0 && j.cfg.MaxAge > 0 {
		age = j.cfg.MaxAge / ageSegments
	}
	age = shorter(age, j.cfg.Cleanup.segmentAge())
	// Ignore a segment without records, or an idle log would roll forever.
	if age <= 0 || !j.segment.records || now-j.segment.first < age.Microseconds() {
		return
	}
	j.open(now, eff)
	j.checkpoint(now, eff)
}

// pendingStart returns the log's start once all pending batches commit.
func (j *journal) pendingStart() LogStart {
	if n := len(j.moves); n > 0 {
		return j.moves[n-1].to
	}
	return j.start
}

// cutMoves rolls back the pending starts from sequence at onwards.
func (j *journal) cutMoves(at uint64) {
	for n := len(j.moves); n > 0 && j.moves[n-1].sequence >= at; n-- {
		j.moves = j.moves[:n-1]
	}
}

// errNoReader is returned if Config.Read is nil.
var errNoReader = errors.New("no log reader is configured")

// read returns the record for an index entry, from a pending batch or from the log.
func (j *journal) read(n newestKey) (batch.Record, error) {
	if n.Sequence >= j.mark && int(n.Sequence-j.mark) < len(j.pending) {
		return FindRecord(j.pending[n.Sequence-j.mark].batch, n.Offset)
	}
	if j.cfg.Read == nil {
		return batch.Record{}, errNoReader
	}
	return j.cfg.Read(n.Sequence, n.Offset)
}

// commit advances the high-water mark and forgets the pending batches below it.
func (j *journal) commit(mark uint64) {
	rest := copy(j.pending, j.pending[mark-j.mark:])
	clear(j.pending[rest:])
	j.pending, j.mark = j.pending[:rest], mark
}

// cut rolls back the pending batches from sequence at onwards.
func (j *journal) cut(at uint64) {
	keep := at - j.mark
	first := &j.pending[keep]
	j.length, j.nextOffset, j.segment = first.batch.Sequence(), first.batch.BaseOffset(), first.before
	j.needsCheckpoint = first.needed
	j.durable.strict = min(j.durable.strict, at)
	j.gens.cut(at)
	if j.gens.last() != j.cfg.Generation {
		j.opened = false
	}
	clear(j.pending[keep:])
	j.pending = j.pending[:keep]
	j.cutMoves(at)
}

// restore sets the end of the log during a replay. Everything before it counts as committed.
func (j *journal) restore(length, nextOffset uint64) {
	j.length, j.mark, j.durable.written, j.durable.flushed = length, length, length, length
	j.nextOffset, j.ceiling = nextOffset, nextOffset
}

func (j *journal) outOfRange(offset uint64) *code.Error {
	return View{Start: j.start, Ceiling: j.ceiling}.OutOfRange(offset)
}
