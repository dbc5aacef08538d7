// SPDX-License-Identifier: Apache-2.0

// Package leader serves one shard that this broker leads. A [Shard] is the side that clients' requests
// and readers use. Its [Loop] is the side that the shard's replica drives.
//
// The package neither elects, ships nor flushes. It appends
// batches to the log that it is given, and is told how many have committed.
package leader

import (
	"log/slog"
	"sync/atomic"
	"time"

	"margay.dev/broker/internal/clock/brokertime"
	"margay.dev/broker/internal/delivery/fanout"
	"margay.dev/broker/internal/indexes/newestindex"
	"margay.dev/broker/internal/indexes/shardkeys"
	"margay.dev/broker/internal/indexes/timeindex"
	"margay.dev/broker/internal/reading/logsearch"
	"margay.dev/broker/internal/reading/shardlog"
	"margay.dev/broker/internal/shards/compaction"
	"margay.dev/broker/internal/shards/shardjobs"
	"margay.dev/broker/internal/shards/shardloop"
	"margay.dev/broker/internal/tiering/tierrecover"
	"margay.dev/broker/internal/tiering/tierwrite"
	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// Bounds of one shard's inbox. Beyond them a publish is refused as overloaded.
const (
	maxInboxBytes = 32 << 20
	maxInbox      = 16 << 10
)

// MaxRound is the most bytes of publishes that one round takes, and so the size of the largest write.
const MaxRound = 16 << 20

// Shard is a shard that this broker leads, for one generation. Clients' requests reach it through its
// inbox, and readers use its view, its hub and the committed part of its log. Its methods are safe for
// concurrent use, except for [Shard.Pause].
type Shard struct {
	Ref control.ShardRef
	// The loop updates the settings that may change. Other goroutines read only the rest.
	cfg shard.Config
	loopState

	// Safe for concurrent use.
	inbox     inbox
	log       shardlog.Log
	lease     Lease
	catalog   Catalog
	tasks     *shardloop.Tasks
	hub       *fanout.Hub
	times     *timeindex.Index // finds records by their timestamps
	uploads   tierwrite.Shard
	parts     *tierwrite.Parts
	aging     ageSearch // finds the records of a tiered shard that exceed the age limit
	describer tierrecover.Describer
	view      atomic.Pointer[shard.View]
	openings  []batch.GenerationStart // starts of all known generations; fixed by [Loop.Start]
	clock     *brokertime.ShardClock
	settings  atomic.Pointer[shardSettings] // changed settings that the loop has yet to apply, or nil
	placement *shardjobs.PlacementTracker
	newest    *newestindex.Index
	holes     logsearch.Holes // finds the next record after offsets that hold none
	shared    *shared         // batches that consumer groups are delivering, of all shards
	dedups    dedupUse        // the loop owns all but its atomic field
	ahead     atomic.Uint64   // sequence after the last batch read by SharedBatch
	logger    *slog.Logger    // names the log and the shard
	metrics   *Metrics

	lagObstacle atomic.Pointer[code.Error] // why the erasure for the longest lag does not fit, or nil
	conditions  conditionWatch
}

// loopState is the part of a [Shard] that its loop owns.
type loopState struct {
	core      *shard.Core
	eff       shard.Effects // what the core has decided, and the loop has yet to perform
	touched   []Replier     // lanes with responses to send
	writer    logWriter
	retention retention
	keys      shardkeys.State
	groups    shardjobs.GroupReader
	staging   shardjobs.Stage
	hold      timeHold
	stalls    stallWatch

	reservation compaction.Reservation
}

// Hub returns the fan-out to the shard's live subscribers.
func (s *Shard) Hub() *fanout.Hub { return s.hub }

// View is the shard's state as of its last step.
func (s *Shard) View() shard.View { return *s.view.Load() }

// CheckLease returns a retryable error if another broker may have taken over the shard. Call it
// after reading the shard's state and before responding. A shard with one copy needs no lease.
func (s *Shard) CheckLease() *code.Error { return s.lease.Check() }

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
	if pulse := s.core.Pulse(); pulse != 0 {
		d = min(d, time.Duration(pulse)*time.Microsecond)
	}
	if s.hold.pending() {
		d = min(d, holdPoll)
	}
	if w.refused {
		return max(d, spaceInterval) // the work that could not be written is still due
	}
	return max(d, time.Millisecond)
}

// LogState is the state of the shard's log, if it has one.
func (s *Shard) LogState() (storage.State, bool) {
	l := s.log.Load()
	if l == nil {
		return storage.State{}, false
	}
	return l.State(), true
}
