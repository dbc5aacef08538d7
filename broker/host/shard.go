// SPDX-License-Identifier: Apache-2.0

package host

import (
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/broker/fanout"
	"margay.dev/broker/internal/diskhealth"
	"margay.dev/broker/internal/timeindex"
	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// Bounds of one shard's inbox. Beyond them a publish is refused as overloaded.
const (
	maxInboxBytes = 32 << 20
	maxInbox      = 16 << 10
	maxRound      = 16 << 20 // maximum size of one write
)

// Shard is a shard that this broker leads, for one generation. One goroutine steps its core and
// writes its log: the shard's own if it has one copy, and otherwise its [Replica]'s. Each iteration
// of that loop runs these steps:
//
//  1. Drain one round from the inbox: publishes up to a size limit, and all events.
//  2. Apply changed settings, and check for disk space.
//  3. Step the core with the publishes, then the events, then the timers that are due. The core
//     does no I/O except to read a stored record. It collects its effects in eff.
//  4. Append the new batches in one write. With one copy, flush them if the settings require it.
//     With several, ship them and let a later iteration commit them. The core learns each result
//     and advances the high-water mark.
//  5. Deliver: publish the view, respond, fan out, start background reads, and delete segments.
//  6. Run the functions passed to [Shard.Ask].
//
// Requests that arrive during a write or flush share the next one: the group commit.
//
// Invariants:
//
//   - Only the loop touches the core. Other goroutines read the view, the hub and the committed
//     part of the log. Background work posts its result to the inbox.
//   - The view is published before the responses, so a client can read its own write, and before
//     segments are deleted, so a reader sees the new start first.
//   - Every request that the inbox accepts gets exactly one response, which may be a refusal.
//   - After a failed flush, nothing more is written. The shard closes and is opened again at the
//     last flushed length.
type Shard struct {
	Ref  Ref
	host *Host
	// opening is unique in the process and keys the batch caches. Another opening may have
	// different batches at the same sequences.
	opening uint64
	cfg     shard.Config
	opts    storage.Options

	// Owned by the loop.
	core      *shard.Core
	eff       shard.Effects
	touched   []Replier // lanes with responses to send
	writer    logWriter
	retention retention
	keys      keyState
	lead      *leadership       // nil for a shard with one copy
	watch     *diskhealth.Watch // of the loop; shared with the replica, if any

	// Safe for concurrent use.
	inbox    inbox
	log      atomic.Pointer[logBox] // nil until the first append of a new shard
	hub      *fanout.Hub
	times    *timeindex.Index
	view     atomic.Pointer[shard.View]
	clock    shardClock
	settings atomic.Pointer[control.Log]           // changed and not yet applied
	damage   *atomic.Pointer[storage.CorruptError] // found by a read; shared with the replica, if any
	ahead    atomic.Uint64                         // sequence after the last batch read by SharedBatch
	quit     chan struct{}                         // closed when the shard ends, to stop its background work
	tasks    sync.WaitGroup                        // background work
}

type logBox struct{ storage.Log }

// Hub returns the fan-out to the shard's live subscribers.
func (s *Shard) Hub() *fanout.Hub { return s.hub }

// View is the shard's state as of its last step.
func (s *Shard) View() shard.View { return *s.view.Load() }

// Memory reports whether the log is held in memory only.
func (s *Shard) Memory() bool { return s.cfg.Memory }

// run is the goroutine of a shard with one copy.
func (s *Shard) run() {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		runtime.Gosched() // let runnable publishers join this round's write and flush
		if s.turn() {
			return
		}
		if s.inbox.more() { // requests arrived during the write
			continue
		}
		timer.Reset(s.Pause())
		select {
		case <-s.inbox.wake:
		case <-timer.C:
		}
	}
}

// Pause returns how long the shard may go without a turn if nothing arrives.
func (s *Shard) Pause() time.Duration {
	w := &s.writer
	if !w.probeAt.IsZero() {
		return spaceInterval
	}
	now := s.host.cfg.Clock()
	d := s.retention.pause(now)
	if w.schedule.dirty() && s.cfg.Fsync == shard.FsyncInterval {
		d = min(d, w.schedule.due().Sub(now))
	}
	if at := s.core.Next(); at != 0 {
		d = min(d, time.Duration(at-s.Now())*time.Microsecond)
	}
	if w.refused {
		return max(d, spaceInterval) // the work that could not be written is still due
	}
	return max(d, time.Millisecond)
}

// turn runs one iteration of the shard's loop and reports whether it was the last. The simulator
// calls it directly.
func (s *Shard) turn() (ended bool) {
	s.watch.BeginTurn()
	defer func() { s.watch.EndTurn(ended) }()
	select {
	case <-s.inbox.wake:
	default:
	}
	taken, closed := s.takeRequests()
	if s.writer.failure == nil && (closed == nil || taken > 0) {
		return false
	}
	if closed == nil && s.writer.holdForReads() {
		return false
	}
	s.finish(closed)
	return true
}

// takeRequests steps the core with one round from the inbox, and returns the number of publishes in it.
func (s *Shard) takeRequests() (taken int, closed *code.Error) {
	limit := maxRound
	if s.lead != nil && !s.cfg.Memory {
		limit = s.host.space.ReplicatedRound(maxRound)
	}
	r := s.inbox.drain(limit)
	s.step(r.publishes, r.events)
	s.inbox.endRound()
	s.publishView()
	for _, ask := range r.asks {
		ask(s.core)
	}
	return len(r.publishes), r.closed
}

// step passes requests and events to the core and performs the effects.
func (s *Shard) step(reqs []*Request, events []posted) {
	held := s.host.timeUnconfirmed() // first, because the hold may end at any moment
	now := s.Now()
	s.applySettings()
	if len(reqs) > 0 {
		s.retention.freeSpace(now, sizeOf(reqs))
	}
	s.retention.checkSpace()
	skew := s.Skew().Microseconds()
	for _, r := range reqs {
		if err := s.refuseIfHeld(held, r.Publish.Batch); err != nil {
			s.eff.Answers = append(s.eff.Answers, shard.Answer{To: r.Publish.To, Err: err})
			continue
		}
		if r.Publish.Deadline != 0 { // it was taken from the wall clock
			r.Publish.Deadline += skew
		}
		s.core.Step(now, &r.Publish, &s.eff)
	}
	s.stepEvents(now, events)
	s.retention.tickIfDue(now)
	s.keys.count(now)
	s.perform(now)
	s.writer.flushIfDue(now)
}

// perform writes, flushes, responds, fans out and deletes segments, in this order.
func (s *Shard) perform(now int64) {
	if s.lead != nil {
		s.lead.replicate(now)
	} else {
		s.writer.commit(now)
	}
	s.deliver()
}

// deliver responds, fans out and deletes segments. Readers see the new start before its segments
// are deleted.
func (s *Shard) deliver() {
	if s.lead != nil && !s.lead.mayDeliver() {
		return
	}
	s.publishView() // first, so that a client that has its response can read its write
	s.respond()
	if len(s.eff.Committed) > 0 {
		v := s.core.View()
		envs := make([]*fanout.Envelope, 0, len(s.eff.Committed))
		for _, c := range s.eff.Committed {
			if r, ok := c.To.(*Request); ok && !r.Publish.Derived {
				envs = append(envs, r.envelope(s.Ref.Shard, v.Ceiling))
			} else if c.Batch.HasOffsets() {
				envs = append(envs, envelopeOf(c.Batch, s.Ref.Shard, v.Ceiling))
			}
		}
		s.hub.Publish(envs, fanout.Position{Sequence: v.Mark, Offset: v.Ceiling}, s.Now())
	}
	if s.eff.Keys != nil {
		s.keys.build(s.eff.Keys)
	}
	if s.eff.Places != nil {
		groupFeed{s}.buildPlaces(s.eff.Places)
	}
	if s.eff.Reclaim != nil {
		startCompaction(s, *s.eff.Reclaim)
	}
	if s.eff.Expiry != nil {
		startExpiryScan(s, s.eff.Expiry)
	}
	groupFeed{s}.deliver()
	s.keys.saveIfDue()
	s.retention.moved()
	if s.eff.Drop > 0 && s.writer.failure == nil { // after a failed flush the new start may not be durable
		s.retention.drop(s.eff.Drop)
	}
	s.host.metrics.did(&s.eff)
	s.eff.Reset()
}

// respond sends the collected responses, with one send per lane.
func (s *Shard) respond() {
	for _, a := range s.eff.Answers {
		switch to := a.To.(type) {
		case *Request:
			s.recoverSums(to, &a)
			if to.Lane.Answer(to, a.Ack, a.Err) {
				s.touched = append(s.touched, to.Lane)
			}
		case Waiter:
			to.Answered(a)
		}
	}
	clear(s.eff.Answers)
	s.eff.Answers = s.eff.Answers[:0]
	for i, l := range s.touched {
		l.Flush()
		s.touched[i] = nil
	}
	s.touched = s.touched[:0]
}

func (s *Shard) publishView() {
	v := s.core.View()
	if was := s.view.Load(); was == nil || *was != v {
		s.view.Store(&v)
		s.notePlacement(&v)
	}
}

// finish flushes the log, ends the readers and closes the log.
func (s *Shard) finish(why *code.Error) {
	if why == nil {
		why = code.New(code.Opening, "shard %d is reopening", s.Ref.Shard).Retry(50 * time.Millisecond)
	}
	now := s.Now()
	s.eff.Reset()
	if s.writer.failure == nil && s.log.Load() != nil {
		s.writer.flush(now)
		s.deliver()
	}
	s.inbox.close(why)
	s.release(why)
	s.keys.saveAtClose()
	if l := s.log.Load(); l != nil && !s.cfg.Memory { // the next opening reuses a memory log
		if err := l.Close(); err != nil && s.writer.failure == nil {
			s.host.log.Error("close log", "log", s.Ref.Log, "shard", s.Ref.Shard, "error", err)
		}
		s.host.descriptors.Release()
	}
}

// release refuses what is left in a closed shard's inbox, and ends its readers and background work.
func (s *Shard) release(why *code.Error) {
	close(s.quit)
	s.refuseQueued(why, func(shard.Event) bool { return true })
	s.publishView()
	s.hub.Close(why)
	s.tasks.Wait()
	s.times.Close()
	s.keys.release()
	s.core.Close()
}

// Read returns consecutive committed batches starting at seq. They may alias buf.
func (s *Shard) Read(buf []byte, seq uint64, limit int) ([]byte, error) {
	l := s.log.Load()
	if l == nil {
		return nil, nil
	}
	batches, err := l.ReadTo(buf, seq, s.hub.Sequence(), limit)
	return batches, s.checkRead(err)
}

// Find returns the sequence of the batch that holds offset.
func (s *Shard) Find(offset uint64) (uint64, error) {
	l := s.log.Load()
	if l == nil {
		return 0, nil
	}
	seq, err := l.FindOffset(offset)
	return seq, s.checkRead(err)
}

// FindTime returns the first offset appended at or after t (us).
func (s *Shard) FindTime(t int64) (uint64, error) {
	l := s.log.Load()
	if l == nil {
		return 0, nil
	}
	offset, err := l.FindTime(t)
	return offset, s.checkRead(err)
}
