// SPDX-License-Identifier: Apache-2.0

// Package shard is the state machine of one shard (partition) in one generation (leader epoch). It
// assigns offsets, detects retries, advances the high-water mark and decides when to respond. The
// host calls [Core.Step], never concurrently, and performs the resulting [Effects]. The core does no
// I/O and reads no clock; times are Unix microseconds (us).
//
// Batches are numbered by sequence and records by offset. A batch that is appended but not
// committed is pending. To flush is to fsync. [Core] explains how a batch commits.
//
// This package is not an API: it changes freely between releases.
package shard

import (
	"time"

	"margay.dev/broker/group"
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
	MaxDedupIDs         = 2_000_000        // by default, within the window; beyond it records with an id are refused
	checkpointShare     = 16               // a segment rolls only when it holds this many times its checkpoint
)

// Publish asks for one produced batch to be appended. The core owns the batch from the step that takes it.
type Publish struct {
	Batch    batch.Batch
	Previous uint64 // the producer's previous sequence that the client has not abandoned
	// Passable lets the producer's later batches follow this one if it is a duplicate or a conflict; see
	// [producers.pass].
	Passable bool
	// Independent gives each record its own outcome; see independent.go. It requires [Config.SharedIDs].
	Independent bool
	// RetryWindow is how many of the producer's newest batches this one may repeat. Zero means
	// [ProducerWindow].
	RetryWindow int
	// Epoch is set if the producer is an idempotent Kafka producer.
	Epoch Epoch
	// Connection, unless 0, stages the batch in the open transaction of its producer. It is the number of
	// the producer's Kafka connection. The batch is refused if the producer has used a higher one.
	Connection uint64
	// External is set if the producer is an external one, and has proved its id; see [externals].
	External bool
	// Kept, unless zero, is the state cache of a kept producer that has proved its id; see [keptProducers].
	Kept batch.LogID
	// Doubt is the time since an external producer's first attempt, if that may be stored.
	Doubt time.Duration
	// Attempt, unless 0, numbers a retry instead of Doubt; see [verdicts.fence].
	Attempt uint32
	// FenceCopies is set if the producer never repeats a refused attempt; see [verdicts.fenceCopies].
	FenceCopies bool
	// SlowOriginal is set if this is the first attempt, and Doubt is the time that it took to arrive.
	SlowOriginal bool
	// Refusal, unless nil, is the response if the batch is no duplicate. The caller sets it instead of
	// responding itself, so that earlier attempts are fenced.
	Refusal *code.Error
	// Probe, unless 0, is the log's number of shards, and the batch is only checked for being a duplicate.
	Probe uint32
	// Earliest is set by the core: [View.Earliest] when it took the publish.
	Earliest uint64
	// FromKafka is set if a Kafka client wrote the records, so that [Cleanup.Retention] may apply.
	FromKafka bool
	// KeysChecked is set if the caller has made sure that the batch's misplaced keys are declared. A Kafka
	// producer's batch needs that after [PlaceReview].
	KeysChecked bool
	// KeysMoved is set if shards were added to the log, so that this one may lack a key's newest record.
	KeysMoved bool
	// Conditions must all hold, or nothing is stored, unless Independent is set. They are sorted by record index.
	Conditions []Condition
	// Derives lists the records to compute from their keys' values, sorted by record index. The
	// core then replaces Batch, keeping its producer ID and sequence, and sets Derived.
	Derives []Derive
	Derived bool // also set if the core has replaced Batch for another reason
	// Call, unless nil, makes the records calls.
	Call *group.CallSettings
	// Import, unless nil, gives the records their offsets.
	Import   *Import
	Level    AckLevel
	Deadline int64 // us; 0 for none
	To       any   // opaque; copied to Answer.To

	fenced bool    // a verdict, which may be pending, excludes all earlier attempts
	losers []Loser // outcomes to report with a refusal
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
	Sums       []int64 // results of increments, in order; nil for a duplicate
	// Losers lists the records of an independent batch that are not stored, in order. The other fields describe the
	// winners. If there are none, Count is 0.
	Losers []Loser
	// Refusal, unless nil, is the error of an independent batch that stores nothing. It takes the place of
	// [Answer.Err] if there are Losers to report.
	Refusal *code.Error
}

// Answer is the single response to a request. Err is nil on success.
type Answer struct {
	To     any
	Ack    Ack
	Cursor *Cursor        // result of an OpenCursor
	Joined *group.Joined  // result of a JoinGroup
	Failed []group.Failed // tokens of a Settlement or ExtendClaims that were refused
	Done   *group.Done    // result of a GroupCommand
	Err    *code.Error

	Outcome    *batch.Outcome // result of an AwaitCall
	Compaction *Compaction    // result of a Compact
	KeptLast   uint64         // result of a ReadKept
}

// Effects lists what the caller must do after a step, in this order: write, flush, respond, fan out,
// delete segments.
type Effects struct {
	Append    []batch.Batch // write these as one run at the tail
	Flush     bool          // flush regardless of the fsync mode
	Answers   []Answer
	Committed []Committed // newly committed, in sequence, control batches too
	Moves     []Move      // newly committed changes of the log's start
	Drop      uint64      // delete the segments wholly below this sequence, if not 0
	Rows      int         // newly committed rows of the manifest

	Check batch.TierRow // if valid, its file leaves the disks once it is [Tick.Checked]

	CursorsExpired int // for metrics, like the next three
	LastsPublished int
	Expired        int // keys
	Ticks          int // ticks of schedules
	Keys           *BuildKeys
	Places         *BuildPlaces
	Measure        *Measure
	Reclaim        *ReclaimHead
	Survey         *ReclaimHead // range to search for garbage; completed by Surveyed
	Expiry         *ExpiryScan
	Staged         *ReadStaged

	Hands []group.Hand      // deliveries, to send after the responses
	Scans []group.Scan      // reads of the log, each completed by GroupsScanned
	Gone  []*group.Consumer // consumers removed from their group

	Abandoned []group.Abandoned // temporary groups whose deletion has committed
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
type Tick struct {
	Segments []Segment
	// StaleLimits suspends the age and size limits and those of [Cleanup], which may have been raised.
	StaleLimits bool
	// DiskFull means that a member's disk is full. A tiered log then keeps no file that is in the store.
	DiskFull bool
	// Pressure has a tiered log free the leader's disk before that is full.
	Pressure Pressure
	// CheckObjects keeps each file of a tiered log until its row is Checked. [Effects.Check] requests that.
	CheckObjects bool
	// Checked is the row whose object the caller has just found intact, or the zero row.
	Checked batch.TierRow
	Spare   *Spare // limits the records that a [Compact] relocates; nil for no limit
}

// Segment describes one segment of the log.
type Segment struct {
	BaseSequence   uint64
	BaseOffset     uint64
	LastAppendTime int64
	Bytes          int64

	FirstAppendTime int64
	NextSequence    uint64 // before the next segment's base if a repair has left a gap
}

func (*Publish) shardEvent()    {}
func (Written) shardEvent()     {}
func (Flushed) shardEvent()     {}
func (WriteFailed) shardEvent() {}
func (Lost) shardEvent()        {}
func (Space) shardEvent()       {}
func (Tick) shardEvent()        {}

// Core is the state of one shard. It routes each event to the part that owns the affected state,
// and coordinates what involves all parts: publishing, committing, rolling back and replaying. It is
// not safe for concurrent use.
//
// # The commit path
//
// Two sequences divide the log. Batches below the high-water mark are committed, and those from the
// mark up to the log's length are pending. Every batch takes the same steps, whether it holds a
// client's records or the core's own state:
//
//  1. Decide. The core checks for retries, conditions and limits against the newest state,
//     including pending batches. A refused request appends nothing.
//  2. Append. The sequencer assigns the sequence, offsets and time, and adds the batch to
//     [Effects.Append]. Each part of the core records the batch's effect as pending.
//  3. Store. The caller writes, flushes and replicates the batch. It reports progress with
//     [Written], [Flushed] and [Quorum].
//  4. Commit. On each report the mark advances as far as the log's ack and fsync settings allow.
//     Each part then makes its pending state below the mark visible.
//  5. Respond. The same step adds the responses that waited for those batches to
//     [Effects.Answers], and the batches to [Effects.Committed] for readers.
//
// A request can end before step 5 in three ways:
//
//   - Rollback. [WriteFailed] removes the unwritten batches, and [Lost] all pending ones. Each part
//     undoes their effects, and every request that depends on them fails. After WriteFailed the
//     next append reuses their offsets. After Lost the core appends nothing more.
//   - Timeout. If a publish's deadline passes or the caller reports [Stalled], the request fails with
//     an unknown outcome. Its batch stays pending and may still commit.
//   - Early acknowledgement. A publish that asks for a weaker [AckLevel] than the log's is
//     acknowledged when its batch reaches that level. Readers still wait for the commit.
//
// These invariants hold after every step:
//
//   - Order is fixed in step 2, so it does not depend on disk timing or on cancellation. Batches
//     commit in sequence, and the mark never moves back.
//   - Appends see pending state. Otherwise two conditional writes could both succeed.
//   - Readers see only committed state, so no rollback removes a record that they have read (S4).
//   - A response that depends on a pending batch waits for its commit, early acknowledgements
//     aside. This includes a duplicate's acknowledgement and a refusal, such as a conflict with a
//     pending write, because a rollback would make them false.
//   - A batch that moves the log's start or its local start commits only when it is as durable as the
//     log's storage allows, whatever the settings. Segments are deleted after that, which cannot be
//     undone (R19).
type Core struct {
	// The explorer deep-copies cores, so parts refer to each other only by pointers to whole
	// allocations, never by closures.
	cfg     *Config
	log     *sequencer
	replies *responder

	producers producers
	externals externals
	kept      keptProducers
	verdicts  *verdicts
	dedups    dedups
	cursors   cursors
	lasts     lasts
	schedules *schedules
	slots     *slots
	keys      *keys
	queue     *groupDriver
	compactor compactor

	placements placements
}

// env is what a part of the core needs to append and to respond.
type env struct {
	cfg      *Config
	log      *sequencer
	replies  *responder
	verdicts *verdicts
}

func (c *Core) env() env { return env{c.cfg, c.log, c.replies, c.verdicts} }

// New returns the core of an empty shard. Use [Core.Replay] to restore an existing log.
func New(cfg Config) *Core {
	cfg.setDefaults()
	c := &Core{cfg: &cfg}
	c.log = &sequencer{
		cfg: c.cfg, tables: c, needsCheckpoint: true, fork: fork{due: cfg.Generation > 1},
		durable: durability{cfg: c.cfg, quorum: Quorum{Copies: len(cfg.Replicas)/2 + 1}},
	}
	c.replies = &responder{log: c.log}
	c.verdicts = &verdicts{log: c.log}
	c.keys = &keys{env: c.env()}
	c.queue = &groupDriver{env: c.env(), places: places{log: c.log}}
	c.slots = &slots{env: c.env(), keys: c.keys, queue: c.queue, records: c}
	c.compactor = compactor{env: c.env(), keys: c.keys, queue: c.queue, slots: c.slots}
	c.resetTables()
	return c
}

// Step handles one event at time now (us) and adds its effects to eff. It returns the earliest
// publish deadline (us), or 0. [Core.Next] covers all timers.
func (c *Core) Step(now int64, ev Event, eff *Effects) (wake int64) {
	switch ev := ev.(type) {
	case *Publish:
		c.log.skipIfDue(now, eff)
		c.schedules.pushBeforeRequest(now, eff)
		c.publish(now, ev, eff)
	case CloseProducer:
		c.producers.retire(now, ev, eff)
	case ReadKept:
		c.kept.read(ev, eff)
	case ForgetKept:
		c.kept.forget(now, ev, eff)
	case Written:
		c.log.durable.written = max(c.log.durable.written, ev.Length)
		c.commit(eff)
	case Flushed:
		c.log.durable.flushed = max(c.log.durable.flushed, ev.Length)
		c.log.durable.written = max(c.log.durable.written, ev.Length)
		c.commit(eff)
	case Quorum:
		c.log.durable.confirm(ev)
		c.commit(eff)
	case Stalled:
		c.stall(ev.Err, eff)
		// Without a lease nothing can be sent, so a claim made now could expire undelivered.
		return c.replies.nextDeadline
	case WriteFailed:
		c.cut(c.log.durable.written, ev.Err, eff)
		c.queue.awaitSpace(now, ev.Err, eff)
		c.queue.dismissCallers(ev.Err, eff)
	case Lost:
		c.log.lost = ev.Err
		c.cut(c.log.mark, ev.Err, eff)
		c.slots.failWaiters(ev.Err, eff)
		c.queue.dismissCallers(ev.Err, eff)
	case Space:
		c.log.full = ev.Full
	case ReadOnly:
		c.setReadOnly(now, ev, eff)
	case Tick:
		c.queue.noteSegments(ev.Segments)
		c.compactor.retain(now, ev, eff)
	case *OpenCursor:
		c.cursors.open(now, ev, eff)
	case *CommitCursors:
		c.cursors.advance(now, ev, eff)
	case *DeleteCursor:
		c.cursors.delete(now, ev, eff)
	case *SetLast:
		c.setLast(now, ev, eff)
	case *ClearLast:
		c.lasts.unregister(now, ev, eff)
	case LastAlive:
		c.lasts.alive(ev.ID)
	case ConnectionLost:
		c.lasts.publish(now, ev.ID, eff)
	case *ChangeSchedule:
		c.schedules.change(now, ev, eff)
	case *ListSchedules:
		c.schedules.list(now, ev, eff)
	case *ChangeSlot:
		c.slots.change(now, ev, eff)
	case *AwaitEnd:
		c.slots.awaitEnd(ev, eff)
	case *Release:
		c.slots.release(now, ev, eff)
	case Time:
		c.passTime(now, eff)
	case *Trim:
		c.compactor.trim(now, ev, eff)
	case *Upload:
		c.compactor.upload(now, ev, eff)
	case *ReplaceRows:
		c.compactor.replaceRows(now, ev, eff)
	case *AcceptLoss:
		c.compactor.acceptLoss(now, ev, eff)
	case *AgeOut:
		c.compactor.ageOut(now, ev, eff)
	case *TrimKeys:
		c.compactor.trimKeys(now, ev, eff)
	case Reclaim:
		c.compactor.freeDiskSpace(now, ev, eff)
	case RaisePlacement:
		c.raisePlacement(now, ev, eff)
	case ChangePlacement:
		c.changePlacement(now, ev, eff)
	case KeysBuilt:
		c.keys.built(now, ev)
	case WantKeys:
		c.keys.want(now, ev, eff)
	case KeyRoom:
		c.keys.setMemory(now, ev)
	case *Carry:
		c.compactor.relocate(now, ev, eff)
	case Carried:
		c.compactor.finishCompaction(now, ev, eff)
	case *Compact:
		c.compact(now, ev, eff)
	case Surveyed:
		c.compactor.finishSurvey(now, ev)
	case *Expire:
		c.compactor.expire(now, ev, eff)
	case ExpiryScanned:
		c.compactor.finishExpiry(now, ev, eff)
	case PlacesBuilt:
		c.queue.placesBuilt(now, ev)
	case Measured:
		c.queue.sizes.measured(now, ev, eff)
	default:
		c.queue.handle(now, ev, eff)
	}
	c.keys.dropIfIdle(now)
	c.dedups.sweep(now)
	c.slots.readNext(now, eff)
	c.queue.learnPlaces(now, eff)
	c.queue.resumeIfWritten(now, eff)
	c.queue.turn(now, mayAppend(ev), eff)
	if mayAppend(ev) {
		c.compactor.repeatTrim(now, eff)
	}
	c.queue.respondToCallers(now, eff)
	c.replies.expire(now, eff)
	return c.replies.nextDeadline
}

// passTime pushes due ticks and overdue last wills, expires keys, and starts a due index build or
// probe for disk space.
func (c *Core) passTime(now int64, eff *Effects) {
	c.log.skipIfDue(now, eff)
	c.schedules.pushDue(now, eff)
	c.lasts.publishOverdue(now, eff)
	if at := c.keys.buildAt(); at > 0 && at <= now {
		c.keys.startBuild(now, eff)
	}
	c.keys.sweep(now, eff)
	c.queue.probeSpace(now, eff)
}

// Next returns when the core needs a [Time] event (us), or 0 for never. It may be in the past.
func (c *Core) Next() int64 {
	if c.log.lost != nil {
		return 0
	}
	next := c.lasts.next
	for _, at := range [...]int64{
		c.keys.idleAt(), c.keys.buildAt(), c.keys.sweepAt(), c.queue.placesAt(), c.queue.groups.Next(), c.replies.nextDeadline,
		c.slots.releases.retryAt, c.schedules.nextAt(), c.queue.callers.reviewAt, c.log.skipAt(), c.dedups.sweepAt(),
		c.queue.spaceProbeAt(),
	} {
		if at > 0 && (next == 0 || at < next) {
			next = at
		}
	}
	return next
}
