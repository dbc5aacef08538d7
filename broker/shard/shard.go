// SPDX-License-Identifier: Apache-2.0

// Package shard is the state machine of one shard (partition) in one generation (leader epoch). It
// assigns offsets, detects retries, advances the high-water mark and decides when to respond. The
// host calls [Core.Step] from one goroutine and performs the resulting [Effects]. The core does no
// I/O and reads no clock; times are Unix microseconds (us).
//
// Batches are numbered by sequence and records by offset. A batch that is appended but not
// committed is pending. Later appends see its effects, but readers do not, and a failed write or
// flush (fsync) rolls it back. A response that depends on a pending batch waits until that batch
// commits.
package shard

import (
	"time"

	"margay.dev/broker/group"
	"margay.dev/storage/keyindex"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// AckLevel is how durable a record must be before it is acknowledged.
type AckLevel uint8

// The ack levels, weakest first. The zero value asks for the log's rule.
const (
	AckDefault AckLevel = iota
	AckNone             // appended; may be lost
	AckLeader           // flushed at the leader
	AckQuorum           // flushed at a majority of the replicas, leader included
)

// Fsync is when a log's bytes are flushed.
type Fsync uint8

// The fsync modes of a log.
const (
	FsyncAlways Fsync = iota
	FsyncInterval
	FsyncNever
)

// Defaults and bounds of a shard.
const (
	DefaultSegmentBytes = 256 << 20
	MinSegmentBytes     = 4 << 10
	MaxProducers        = 10_000
	ProducerIdle        = 15 * time.Minute // a producer idle for longer may be forgotten
	ProducerWindow      = 256              // batches per producer that a retry is recognized among
	MaxGenerations      = 4096             // entries of the generation table kept
	DefaultDedupWindow  = 2 * time.Minute  // how long a dedup id counts, by append time
	MaxDedupIDs         = 100_000          // within the window; beyond it records with an id are refused
	checkpointShare     = 16               // a segment rolls only when it holds this many times its checkpoint
)

// Publish asks for one produced batch to be appended. The core owns the batch from the step that takes it.
type Publish struct {
	Batch    batch.Batch
	Previous uint64 // the producer's previous sequence that the client has not abandoned
	// Conditions must all hold, or nothing is stored. They are sorted by record index.
	Conditions []Condition
	// Derives lists the records to compute from their keys' values, sorted by record index. The
	// core then replaces Batch, keeping its producer ID and sequence, and sets Derived.
	Derives  []Derive
	Derived  bool
	Level    AckLevel
	Deadline int64 // us; 0 for none
	To       any   // opaque; copied to Answer.To
}

// Ack acknowledges a stored batch.
type Ack struct {
	BaseOffset uint64
	Generation uint64
	AppendTime int64
	Count      uint32
	Replicas   uint8
	Flushed    bool
	Committed  bool
	Duplicate  bool
	Sums       []int64 // results of OpAdd, in order; nil for a duplicate
}

// Answer is the single response to a request. Err is nil on success.
type Answer struct {
	To     any
	Ack    Ack
	Cursor *Cursor        // of an OpenCursor
	Joined *group.Joined  // of a JoinGroup
	Failed []group.Failed // of a Settlement or ExtendClaims: the tokens that were refused
	Done   *group.Done    // of a GroupCommand
	Err    *code.Error
}

// Effects lists what the host must do after a step, in this order: write, flush, respond, fan out,
// delete segments.
type Effects struct {
	Append    []batch.Batch // write these as one run at the tail
	Flush     bool          // flush regardless of the fsync mode
	Answers   []Answer
	Committed []Committed // newly committed, in sequence, control batches too
	Moves     []Move      // newly committed changes of the log's start
	Drop      uint64      // delete the segments wholly below this sequence, if not 0

	CursorsExpired int // for metrics, like the next two
	LastsPublished int
	Expired        int // keys
	Keys           *BuildKeys
	Places         *BuildPlaces
	Reclaim        *ReclaimHead

	Hands []group.Hand      // deliveries, to send after the responses
	Scans []group.Scan      // reads of the log, each completed by GroupsScanned
	Gone  []*group.Consumer // consumers removed from their group
}

// Committed is a batch that readers may now see. To is [Publish.To], or nil if the core created the
// batch.
type Committed struct {
	Batch batch.Batch
	To    any
}

// Reset empties the effects for reuse.
func (e *Effects) Reset() {
	clear(e.Append)
	clear(e.Answers)
	clear(e.Committed)
	clear(e.Hands)
	*e = Effects{
		Append: e.Append[:0], Answers: e.Answers[:0], Committed: e.Committed[:0], Moves: e.Moves[:0], Hands: e.Hands[:0],
	}
}

// Event is an input to [Core.Step].
type Event interface{ shardEvent() }

// Written reports that the batches below Length are written.
type Written struct{ Length uint64 }

// Flushed reports that the batches below Length are durable on this node.
type Flushed struct{ Length uint64 }

// WriteFailed reports that no batch beyond the written length was stored. Their requests fail with
// Err.
type WriteFailed struct{ Err *code.Error }

// Lost stops the core. Pending batches may or may not survive, and all requests fail with Err.
type Lost struct{ Err *code.Error }

// Space reports whether storage is full. If it is, records are refused but control batches are
// still appended.
type Space struct{ Full bool }

// Tick runs retention and compaction. Segments lists the log's segments, oldest first.
type Tick struct{ Segments []Segment }

// Segment describes one segment of the log.
type Segment struct {
	BaseSequence   uint64
	BaseOffset     uint64
	LastAppendTime int64
	Bytes          int64
}

func (*Publish) shardEvent()    {}
func (Written) shardEvent()     {}
func (Flushed) shardEvent()     {}
func (WriteFailed) shardEvent() {}
func (Lost) shardEvent()        {}
func (Space) shardEvent()       {}
func (Tick) shardEvent()        {}

// entry is one appended batch that is not committed.
type entry struct {
	batch    batch.Batch
	to       any
	level    AckLevel
	deadline int64        // deadline, 0 for none
	sums     []int64      // for Ack.Sums
	waiting  bool         // the response has not been sent
	before   segmentStats // Core.segment before this batch, for a rollback
	needed   bool         // Core.needsCheckpoint before this batch
}

// segmentStats describes the newest segment. It depends only on the log, so a replay reproduces it.
type segmentStats struct {
	bytes      int64 // after its checkpoint
	first      int64 // append time of its first batch after the checkpoint
	checkpoint int64 // bytes of its checkpoint
	records    bool  // it holds records, not only control batches
}

// retry is a publish response that depends on a pending record: a retry's original, or the cause of
// a refusal.
type retry struct {
	dependsOn uint64 // sent once all offsets below this are committed
	ack       Ack
	err       *code.Error // instead of ack
	to        any
}

// Core is the state of one shard. It is not safe for concurrent use.
type Core struct {
	cfg Config

	length     uint64 // sequence of the next batch
	nextOffset uint64
	lastAppend int64
	notBefore  int64 // lower bound of the shard's time
	durable    durability
	mark       uint64 // high-water mark: batches below it are committed
	ceiling    uint64 // offset after the last committed record

	opened          bool // this generation's opening batch is appended
	needsCheckpoint bool // the next append begins a segment: the log is empty, or a repair left a gap
	lost            *code.Error
	full            bool

	start LogStart
	moves []move // pending changes of the start, in order

	segment segmentStats

	pending      []entry // sequences [mark, length), in order
	retries      []retry
	waiters      []waiter
	nextDeadline int64
	producers    producers
	cursors      cursors
	lasts        lasts
	gens         generations
	dedups       dedups
	keys         keys
	sums         sums
	groups       *group.Groups
	grouping     bool // groups.Open was called
	places       places

	sweepAgain  uint64 // key expiry waits until mark reaches this
	reclaiming  bool   // a compaction is running
	reclaimAt   int64  // earliest start of the next compaction (us)
	futileBytes int64  // bytes relocated by consecutive compactions that freed little
}

// New returns the core of an empty shard. Use [Core.Replay] to restore an existing log.
func New(cfg Config) *Core {
	cfg.setDefaults()
	c := &Core{
		cfg: cfg, needsCheckpoint: true, producers: newProducers(cfg.MaxProducers),
		cursors: newCursors(cfg.MaxCursors), lasts: newLasts(cfg.MaxLasts), dedups: newDedups(cfg.DedupWindow, cfg.MaxDedupIDs),
	}
	c.durable = durability{cfg: &c.cfg, quorum: Quorum{Copies: len(cfg.Replicas)/2 + 1}}
	c.groups = c.newGroups()
	return c
}

// Step handles one event at time now (us) and adds its effects to eff. It returns the earliest
// publish deadline (us), or 0. [Core.Next] covers all timers.
func (c *Core) Step(now int64, ev Event, eff *Effects) (wake int64) {
	switch ev := ev.(type) {
	case *Publish:
		c.publish(now, ev, eff)
	case CloseProducer:
		c.closeProducer(now, ev, eff)
	case Written:
		c.durable.written = max(c.durable.written, ev.Length)
		c.commit(eff)
	case Flushed:
		c.durable.flushed = max(c.durable.flushed, ev.Length)
		c.durable.written = max(c.durable.written, ev.Length)
		c.commit(eff)
	case Quorum:
		c.durable.confirm(ev)
		c.commit(eff)
	case Stalled:
		c.failWaiting(ev.Err, eff)
		// Without a lease nothing can be sent, so a claim made now could expire undelivered.
		return c.nextDeadline
	case WriteFailed:
		c.cut(c.durable.written, ev.Err, eff)
	case Lost:
		c.lost = ev.Err
		c.cut(c.mark, ev.Err, eff)
	case Space:
		c.full = ev.Full
	case Tick:
		c.retain(now, ev.Segments, eff)
	case *OpenCursor:
		c.openCursor(now, ev, eff)
	case *CommitCursors:
		c.commitCursors(now, ev, eff)
	case *DeleteCursor:
		c.deleteCursor(now, ev, eff)
	case *SetLast:
		c.setLast(now, ev, eff)
	case *ClearLast:
		c.clearLast(now, ev, eff)
	case LastAlive:
		c.lasts.alive(ev.ID)
	case ConnectionLost:
		c.publishLast(now, ev.ID, eff)
	case Time:
		c.passTime(now, eff)
	case *Trim:
		c.trim(now, ev, eff)
	case Reclaim:
		c.reclaim(now, ev, eff)
	case KeysBuilt:
		c.keysBuilt(now, ev)
	case WantKeys:
		c.wantKeys(now, ev, eff)
	case KeyRoom:
		c.keyRoom(now, ev)
	case *Carry:
		c.carry(now, ev, eff)
	case Carried:
		c.carried(now, ev, eff)
	case PlacesBuilt:
		c.placesBuilt(now, ev)
	default:
		c.groupEvent(now, ev, eff)
	}
	c.forgetKeys(now)
	c.learnPlaces(now, eff)
	c.groupsTurn(now, mayAppend(ev), eff)
	c.expire(now, eff)
	return c.nextDeadline
}

// mayAppend reports whether the host still writes batches appended during this event. It reports
// write results after it has consumed Effects.Append.
func mayAppend(ev Event) bool {
	switch ev.(type) {
	case Written, Flushed, Quorum, Stalled, WriteFailed, Lost:
		return false
	}
	return true
}

// View is a snapshot of a shard's state for readers and reports.
type View struct {
	Generation  uint64
	Start       LogStart
	Mark        uint64 // high-water mark: batches below this sequence are committed
	Ceiling     uint64 // offset after the last committed record
	Length      uint64
	NextOffset  uint64
	LastAppend  int64
	Producers   int
	Cursors     int
	Lasts       int
	Uncommitted int
	Groups      int
	Keys        *keyindex.Index // nil if no index is ready
}

// View returns the shard's state.
func (c *Core) View() View {
	return View{
		Generation: c.cfg.Generation, Start: c.start, Mark: c.mark, Ceiling: c.ceiling, Length: c.length,
		NextOffset: c.nextOffset, LastAppend: c.lastAppend, Producers: c.producers.len(),
		Cursors: c.cursors.len(), Lasts: c.lasts.len(), Uncommitted: len(c.pending), Groups: c.groups.Len(),
		Keys: c.keys.index,
	}
}

// OutOfRange returns the error for an offset outside the log.
func (v View) OutOfRange(offset uint64) *code.Error {
	return code.New(code.OutOfRange, "offset %d is outside the log, which holds offsets %d up to %d", offset, v.Start.Offset, v.Ceiling).
		With(code.DetailEarliest, v.Start.Offset).With(code.DetailLatest, v.Ceiling)
}
