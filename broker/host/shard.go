// SPDX-License-Identifier: Apache-2.0

package host

import (
	"log/slog"
	"sync/atomic"
	"time"

	"margay.dev/broker/fanout"
	"margay.dev/broker/internal/brokertime"
	"margay.dev/broker/internal/diskhealth"
	"margay.dev/broker/internal/groupread"
	"margay.dev/broker/internal/logsearch"
	"margay.dev/broker/internal/newestindex"
	"margay.dev/broker/internal/placement"
	"margay.dev/broker/internal/shardkeys"
	"margay.dev/broker/internal/shardlog"
	"margay.dev/broker/internal/shardloop"
	"margay.dev/broker/internal/staging"
	"margay.dev/broker/internal/tierrecover"
	"margay.dev/broker/internal/tierwrite"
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
	log       shardlog.Log
	lease     *lease // nil for a shard with one copy
	tasks     *shardloop.Tasks
	hub       *fanout.Hub
	times     *timeindex.Index
	uploads   tierwrite.Shard
	parts     *tierwrite.Parts
	aging     ageSearch
	describer tierrecover.Describer
	view      atomic.Pointer[shard.View]
	clock     *brokertime.ShardClock
	settings  atomic.Pointer[shardSettings] // changed settings that the loop has yet to apply, or nil
	placement *placement.Tracker
	newest    *newestindex.Index
	holes     logsearch.Holes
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
	keys      shardkeys.State
	groups    groupread.Reader
	staging   staging.Stage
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
	now := s.log.Clock()
	d := min(s.retention.pause(now), s.uploads.Pause(now))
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
	s.tasks.Stop()
	s.uploads.Stop()
	s.describer.Stop()
	s.refuseQueued(why, func(shard.Event) bool { return true })
	s.publishView()
	s.staging.Promise(0)
	s.hub.Close(why)
	s.tasks.Wait() // they read the log, which the caller may now close or truncate
	s.times.Close()
	s.keys.Release()
	s.newest.Release()
	s.core.Close()
}
