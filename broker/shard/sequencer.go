// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"errors"
	"slices"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// sequencer owns the positions of a shard's log and its pending batches. All other parts of the core
// append through it.
type sequencer struct {
	cfg    *Config
	tables tables

	length     uint64 // sequence of the next batch
	nextOffset uint64
	mark       uint64  // high-water mark: batches below it are committed
	ceiling    uint64  // offset after the last committed record
	pending    []entry // sequences [mark, length), in order
	durable    durability

	lastAppend int64
	notBefore  int64 // lower bound of the shard's time
	hold       hold

	start     LogStart
	horizon   horizon
	passes    []batch.Pass // ascending
	moves     []move       // pending changes of the start or the local start, in order
	tier      tiering
	segment   segmentStats
	gens      generations
	lastLossy uint64 // latest generation with a lossy opening
	fork      fork
	repairs   Repairs
	skips     skipList
	adoption  adoption

	openings   *batch.Generations // copy of gens that views share
	lastShared generation         // last of gens when that copy was made

	opened          bool // this generation's opening batch is appended
	needsCheckpoint bool // the next append begins a segment: the log is empty, or a repair left a gap
	lost            *code.Error
	readOnly        *code.Error // see [ReadOnly]
	full            bool
}

// tables is the state of the core's other parts.
type tables interface {
	// begin precedes the first checkpoint of a log.
	begin()
	snapshot() []batch.Entry
}

// entry is one appended batch that is not committed.
type entry struct {
	batch    batch.Batch
	to       any
	level    AckLevel
	deadline int64        // deadline, 0 for none
	sums     []int64      // for Ack.Sums
	losers   []Loser      // for Ack.Losers
	waiting  bool         // the response has not been sent
	before   segmentStats // sequencer.segment before this batch, for a rollback
	needed   bool         // sequencer.needsCheckpoint before this batch
}

// segmentStats describes the newest segment. It depends only on the log, so a replay reproduces it.
type segmentStats struct {
	bytes      int64 // after its checkpoint
	first      int64 // append time of its first batch after the checkpoint
	checkpoint int64 // bytes of its checkpoint
	records    bool  // it holds records or skips, not only the shard's state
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
		a.records = a.records || b.TakesOffsets() || b.IsStaged()
	}
}

// at returns the shard's time, which never decreases. A record appended now would get this time.
func (seq *sequencer) at(now int64) int64 { return max(now, seq.lastAppend, seq.notBefore) }

// maxClockSkip keeps the offsets after a skip exact in JavaScript, whatever the clock shows.
const maxClockSkip = 1<<53 - 1<<50

// open prepares the log for any append. The skip follows the opening, so that a reader whose position was
// lost with an earlier generation is still told of that.
func (seq *sequencer) open(now int64, eff *Effects) {
	seq.appendOpening(now, eff)
	if !seq.mustSkip() {
		return
	}
	if seq.cfg.Memory && seq.nextOffset == 0 { // an earlier process may have used the offsets after SkipTo
		seq.cfg.SkipTo = max(seq.cfg.SkipTo, uint64(min(max(now, 0), maxClockSkip)))
	}
	seq.skipTo(now, seq.cfg.SkipTo, eff)
}

// appendOpening appends this generation's opening batch if it is missing, after a checkpoint if the log
// needs one. A single-copy shard does so lazily, so restarting an idle shard costs no write.
func (seq *sequencer) appendOpening(now int64, eff *Effects) {
	if seq.opened {
		return
	}
	if seq.needsCheckpoint {
		seq.checkpoint(now, eff)
	}
	seq.opened = true
	o := batch.Opening{Generation: seq.cfg.Generation, Leader: seq.cfg.Node, Replicas: seq.cfg.Replicas}
	switch {
	case !seq.cfg.replicated():
		o.Replicas = []string{seq.cfg.Node}
		o.Lossy = seq.cfg.Memory && seq.nextOffset == 0 // all records of earlier generations are lost
	case seq.cfg.Forced:
		o.Lossy, o.LossySequence, o.LossyOffset = true, seq.length, seq.nextOffset
	}
	seq.addGeneration(generation{seq.cfg.Generation, seq.length, seq.nextOffset, o.Lossy})
	seq.control(now, eff, slices.Concat([]batch.Entry{o}, seq.forkEntries(), seq.repairs.entries())...)
	eff.Flush = eff.Flush || !seq.cfg.Memory
}

// control appends one control batch.
func (seq *sequencer) control(now int64, eff *Effects, entries ...batch.Entry) {
	seq.append(now, entry{batch: batch.BuildControl(entries...)}, eff)
}

// append assigns the next sequence, offset and append time to the entry's batch.
func (seq *sequencer) append(now int64, e entry, eff *Effects) {
	seq.appendFrom(now, batch.OriginUnknown, e, eff)
}

// appendFrom is like append for a batch whose records take offsets. It stores their origin.
func (seq *sequencer) appendFrom(now int64, origin batch.Origin, e entry, eff *Effects) {
	b := e.batch
	e.before, e.needed = seq.segment, seq.needsCheckpoint
	seq.lastAppend = seq.at(now)
	b.Assign(batch.Assigned{
		Sequence: seq.length, BaseOffset: seq.nextOffset, Generation: seq.cfg.Generation,
		AppendTime: seq.lastAppend, Flushed: seq.durable.flushed, Origin: origin,
	})
	seq.length++
	seq.nextOffset = b.NextOffset()
	seq.segment.grow(b)
	seq.pending = append(seq.pending, e)
	eff.Append = append(eff.Append, b)
}

// entrySize is the estimated size of an encoded control entry.
const entrySize = 128

// beginControl prepares the log for a control batch of n bytes and returns its sequence and append
// time.
func (seq *sequencer) beginControl(now, n int64, eff *Effects) (sequence uint64, at int64) {
	seq.rollFor(now, batch.HeaderSize+n, eff)
	seq.open(now, eff)
	return seq.length, seq.at(now)
}

// checkpoint starts a segment with a snapshot of the state. It includes pending batches, which is
// safe because rolling them back also removes the checkpoint.
func (seq *sequencer) checkpoint(now int64, eff *Effects) {
	if seq.length == 0 {
		seq.tables.begin()
	}
	for _, b := range batch.BuildCheckpoint(seq.checkpointEntries()...) {
		seq.append(now, entry{batch: b}, eff)
	}
	seq.needsCheckpoint = false
}

// checkpointEntries returns the whole state.
func (seq *sequencer) checkpointEntries() []batch.Entry {
	entries := append([]batch.Entry{seq.gens.entry()}, seq.startEntries(seq.pendingStart(), seq.pendingHorizon())...)
	entries = append(entries, seq.forkEntries()...)
	entries = append(entries, seq.repairs.entries()...)
	entries = append(entries, seq.skips.entries()...)
	entries = append(entries, seq.adoption.entries()...)
	entries = append(entries, seq.tierEntries()...)
	return append(entries, seq.tables.snapshot()...)
}

// rollFor starts a new segment if a batch of n bytes would overfill the current one. The size
// excludes the checkpoint and must be a multiple of it, or large checkpoints would dominate the
// log.
func (seq *sequencer) rollFor(now, n int64, eff *Effects) {
	s := seq.segment
	if s.bytes > 0 && s.bytes+n > seq.cfg.SegmentBytes && s.bytes >= checkpointShare*s.checkpoint && !seq.keepsSegment() {
		seq.checkpoint(now, eff)
	}
}

// rollByAge ends a segment whose oldest batch has reached the segment age.
func (seq *sequencer) rollByAge(now int64, eff *Effects) {
	age := seq.cfg.SegmentAge
	if age <= 0 && seq.cfg.MaxAge > 0 {
		age = seq.cfg.MaxAge / ageSegments
	}
	age = shorter(age, seq.cfg.Cleanup.segmentAge())
	// Ignore a segment without records, or an idle log would roll forever.
	if age <= 0 || !seq.segment.records || now-seq.segment.first < age.Microseconds() || seq.keepsSegment() {
		return
	}
	seq.open(now, eff)
	seq.checkpoint(now, eff)
}

// pendingStart returns the log's start once all pending batches commit.
func (seq *sequencer) pendingStart() LogStart {
	if n := len(seq.moves); n > 0 {
		return seq.moves[n-1].to
	}
	return seq.start
}

// cutMoves rolls back the pending starts from sequence at onwards.
func (seq *sequencer) cutMoves(at uint64) {
	for n := len(seq.moves); n > 0 && seq.moves[n-1].sequence >= at; n-- {
		seq.moves = seq.moves[:n-1]
	}
}

// errNoReader is returned if Config.Read is nil.
var errNoReader = errors.New("no log reader is configured")

// read returns the record for an index entry, from a pending batch or from the log.
func (seq *sequencer) read(n newestKey) (batch.Record, error) {
	if n.Sequence >= seq.mark && int(n.Sequence-seq.mark) < len(seq.pending) {
		return FindRecord(seq.pending[n.Sequence-seq.mark].batch, n.Offset)
	}
	if seq.cfg.Read == nil {
		return batch.Record{}, errNoReader
	}
	return seq.cfg.Read(n.Sequence, n.Offset)
}

// commit advances the high-water mark and forgets the pending batches below it.
func (seq *sequencer) commit(mark uint64) {
	rest := copy(seq.pending, seq.pending[mark-seq.mark:])
	clear(seq.pending[rest:])
	seq.pending, seq.mark = seq.pending[:rest], mark
}

// cut rolls back the pending batches from sequence at onwards.
func (seq *sequencer) cut(at uint64) {
	keep := at - seq.mark
	first := &seq.pending[keep]
	seq.length, seq.nextOffset, seq.segment = first.batch.Sequence(), first.batch.BaseOffset(), first.before
	seq.needsCheckpoint = first.needed
	seq.durable.strict = min(seq.durable.strict, at)
	seq.gens.cut(at)
	if seq.gens.last() != seq.cfg.Generation {
		seq.opened = false
	}
	clear(seq.pending[keep:])
	seq.pending = seq.pending[:keep]
	seq.cutMoves(at)
	seq.tier.cut(at)
	seq.adoption.cut(at)
	seq.skips.cut(seq.nextOffset, seq.lastAppend)
}

// restore sets the end of the log during a replay. Everything before it counts as committed.
func (seq *sequencer) restore(length, nextOffset uint64) {
	seq.length, seq.mark, seq.durable.written, seq.durable.flushed = length, length, length, length
	seq.nextOffset, seq.ceiling = nextOffset, nextOffset
}

func (seq *sequencer) outOfRange(offset uint64) *code.Error {
	return View{Start: seq.start, Ceiling: seq.ceiling}.OutOfRange(offset)
}
