// SPDX-License-Identifier: Apache-2.0

package host

import (
	"log/slog"
	"sync/atomic"
	"time"

	"margay.dev/broker/fanout"
	"margay.dev/broker/internal/brokertime"
	"margay.dev/broker/internal/diskhealth"
	"margay.dev/broker/internal/timeindex"
	"margay.dev/broker/shard"
	"margay.dev/wire/code"
)

// Bounds of one shard's inbox. Beyond them a publish is refused as overloaded.
const (
	maxInboxBytes = 32 << 20
	maxInbox      = 16 << 10
	maxRound      = 16 << 20 // maximum size of one write
)

// Shard is a shard that this broker leads, for one generation. It does its work in rounds:
//
//  1. [Shard.beginRound] takes publishes up to a size limit, and all events, from the inbox.
//  2. [Shard.step] passes them to the core, and then the timers that are due. The core does no I/O
//     except to read a stored record. It collects its effects in eff.
//  3. [Shard.append] appends the new batches in one write.
//  4. The batches become durable, and the core advances the high-water mark.
//  5. [Shard.deliver] publishes the view, responds, fans out, starts background reads, and deletes
//     segments.
//  6. [Shard.endRound] runs the functions passed to [Shard.Ask].
//
// Two functions call these steps, and differ mainly in step 4. With one copy, [Shard.runRound]
// flushes the log. With several, [Replica.runRound] ships the batches, and a later turn commits them.
// Requests that arrive during a write or flush share the next one: the group commit. Neither
// function starts a goroutine or waits for work; [runTurns], the broker's scheduler or a simulation
// decides when they run.
//
// Calls run one way: from the replica to the shard, from the shard to its parts, and from those to
// the log. Results come back as values. A part holds only what it uses, and never the shard.
//
// Invariants:
//
//   - Only the loop, the sequence of turns that run the rounds, touches the core. Other goroutines read
//     the view, the hub and the committed part of the log. Background work posts its result to the inbox.
//   - The view is published before the responses, so a client can read its own write, and before
//     segments are deleted, so a reader sees the new start first.
//   - Every request that the inbox accepts gets exactly one response, which may be a refusal.
//   - After a failed flush, nothing more is written. The shard closes and is opened again at the
//     last flushed length.
type Shard struct {
	Ref Ref
	// The loop updates the settings that may change. Other goroutines read only the rest.
	cfg shard.Config
	loopState

	// Safe for concurrent use.
	inbox     inbox
	log       shardLog
	lease     *lease // nil for a shard with one copy
	tasks     tasks
	hub       *fanout.Hub
	times     *timeindex.Index
	view      atomic.Pointer[shard.View]
	clock     *brokertime.ShardClock
	settings  atomic.Pointer[shardSettings] // changed and not yet applied
	placement *placementState
	newest    newestRecords
	hole      atomic.Pointer[hole] // the last long one that NextRecord found
	shared    *shared
	ahead     atomic.Uint64 // sequence after the last batch read by SharedBatch
	logger    *slog.Logger  // names the log and the shard
	metrics   *metrics
}

// loopState is the part of a [Shard] that its loop owns.
type loopState struct {
	core      *shard.Core
	eff       shard.Effects
	touched   []Replier // lanes with responses to send
	writer    logWriter
	retention retention
	keys      keyState
	groups    groupReader
	staging   staging
	hold      timeHold
	watch     *diskhealth.Watch // shared with the replica, if any
}

// Hub returns the fan-out to the shard's live subscribers.
func (s *Shard) Hub() *fanout.Hub { return s.hub }

// View is the shard's state as of its last step.
func (s *Shard) View() shard.View { return *s.view.Load() }

// Memory reports whether the log is held in memory only.
func (s *Shard) Memory() bool { return s.cfg.Memory }

// Busy reports whether the shard has work for another turn.
func (s *Shard) Busy() bool { return s.inbox.more() }

// Pause returns how long the shard may go without a turn if nothing arrives.
func (s *Shard) Pause() time.Duration {
	w := &s.writer
	if w.readOnly() {
		return spaceInterval
	}
	now := s.log.clock()
	d := s.retention.pause(now)
	if w.schedule.dirty() && s.cfg.Fsync == shard.FsyncInterval {
		d = min(d, w.schedule.due().Sub(now))
	}
	if at := s.core.Next(); at != 0 {
		d = min(d, time.Duration(at-s.Now())*time.Microsecond)
	}
	if s.hold.pending() {
		d = min(d, holdPoll)
	}
	if w.refused {
		return max(d, spaceInterval) // the work that could not be written is still due
	}
	return max(d, time.Millisecond)
}

// release refuses what is left in a closed shard's inbox, and ends its readers and background work.
func (s *Shard) release(why *code.Error) {
	close(s.tasks.quit)
	s.refuseQueued(why, func(shard.Event) bool { return true })
	s.publishView()
	s.staging.promise(0)
	s.hub.Close(why)
	s.tasks.running.Wait() // they read the log, which the caller may now close or truncate
	s.times.Close()
	s.keys.release()
	s.newest.release()
	s.core.Close()
}

// Read returns consecutive committed batches starting at seq. They may alias buf.
func (s *Shard) Read(buf []byte, seq uint64, limit int) ([]byte, error) {
	l := s.log.Load()
	if l == nil {
		return nil, nil
	}
	batches, err := l.ReadTo(buf, seq, s.hub.Sequence(), limit)
	return batches, s.log.check(err)
}

// Find returns the sequence of the batch that holds offset.
func (s *Shard) Find(offset uint64) (uint64, error) { return s.log.find(offset) }

// FindTime returns the first offset appended at or after t (us).
func (s *Shard) FindTime(t int64) (uint64, error) {
	l := s.log.Load()
	if l == nil {
		return 0, nil
	}
	offset, err := l.FindTime(t)
	return offset, s.log.check(err)
}
