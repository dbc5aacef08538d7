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

import "time"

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
