// SPDX-License-Identifier: Apache-2.0

package host

import (
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/broker/fanout"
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

// Shard is a shard that this broker leads, for one generation. A single goroutine steps its core
// and writes its log. Requests that arrive during a write or flush share the next one: the group
// commit.
type Shard struct {
	Ref  Ref
	host *Host
	// opening is unique in the process and keys the batch caches. Another opening may have
	// different batches at the same sequences.
	opening uint64
	cfg     shard.Config
	opts    storage.Options

	lead *lead // nil for a shard with one copy
	core *shard.Core
	eff  shard.Effects
	log  atomic.Pointer[logBox] // nil until the first append of a new shard
	hub  *fanout.Hub
	view atomic.Pointer[shard.View]

	clock    shardClock
	settings atomic.Pointer[control.Log]           // changed and not yet applied
	damage   *atomic.Pointer[storage.CorruptError] // found by a read; shared with the replica, if any

	mu     sync.Mutex
	inbox  []*Request
	round  []*Request // the requests of the last drain; swapped with inbox
	asks   []func(*shard.Core)
	events []posted
	bytes  int
	closed *code.Error // why new requests are refused

	wake    chan struct{}
	quit    chan struct{} // closed when the shard ends, to stop its background work
	touched []Replier
	took    []posted // events of the current step

	full       bool
	made       bool // the data directory remembers that the shard has held records
	dropFailed bool // segments below the start could not be removed
	spaceAt    time.Time
	dirty      time.Time // of the oldest unflushed write under fsync interval
	nextTick   time.Time
	interval   time.Duration // of fsync interval
	unflushed  int64
	failure    error
	tasks      sync.WaitGroup // background work

	diskRefused bool      // the latest write to the disk failed
	probeAt     time.Time // when to check again whether a read-only disk is writable

	keyBytes int64        // of the core's index, as counted in the host's
	noRoom   bool         // the core takes no new keys
	asked    atomic.Int64 // when the core was last told that its key index is in use (us)
	saved    savedKeys
	ahead    atomic.Uint64 // sequence after the last batch read by SharedBatch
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
		if s.more() { // requests arrived during the write
			continue
		}
		timer.Reset(s.pause())
		select {
		case <-s.wake:
		case <-timer.C:
		}
	}
}

// turn runs one iteration of the shard's loop and reports whether it was the last. The simulator
// calls it directly.
func (s *Shard) turn() (ended bool) {
	select {
	case <-s.wake:
	default:
	}
	taken, closed := s.takeRequests()
	if s.failure == nil && (closed == nil || taken > 0) {
		return false
	}
	if closed == nil && s.holdForReads() {
		return false
	}
	s.finish(closed)
	return true
}

// takeRequests steps the core with one round from the inbox, and returns the number of publishes in it.
func (s *Shard) takeRequests() (taken int, closed *code.Error) {
	reqs, asks, closed := s.drain()
	s.step(reqs)
	clear(s.round) // an idle shard must not keep request buffers alive
	s.publishView()
	for _, ask := range asks {
		ask(s.core)
	}
	return len(reqs), closed
}

// step passes requests and events to the core and performs the effects.
func (s *Shard) step(reqs []*Request) {
	now := s.Now()
	s.applySettings()
	if len(reqs) > 0 {
		s.makeRoom(now, sizeOf(reqs))
	}
	s.checkSpace()
	skew := s.Skew().Microseconds()
	for _, r := range reqs {
		if r.Publish.Deadline != 0 { // it was taken from the wall clock
			r.Publish.Deadline += skew
		}
		s.core.Step(now, &r.Publish, &s.eff)
	}
	s.stepEvents(now)
	if t := s.host.cfg.Clock(); !t.Before(s.nextTick) {
		s.tick(t, now)
	}
	s.countKeys(now)
	s.perform(now)
	s.flushDue(now)
}

// perform writes, flushes, responds, fans out and deletes segments, in this order.
func (s *Shard) perform(now int64) {
	if s.lead != nil {
		s.replicate(now)
		s.deliver()
		return
	}
	if len(s.eff.Append) > 0 && !s.write(now) {
		s.deliver()
		return
	}
	always := s.cfg.Fsync == shard.FsyncAlways && !s.cfg.Memory
	if s.eff.Flush || (always && len(s.eff.Append) > 0) {
		if s.cfg.MinAck == shard.AckNone {
			s.answer() // publishes with ack none do not wait for the flush
		}
		if !s.flush(now) {
			s.deliver()
			return
		}
	} else if len(s.eff.Append) > 0 && s.dirty.IsZero() && !s.cfg.Memory {
		s.dirty = s.host.cfg.Clock()
	}
	s.deliver()
}

// deliver responds, fans out and deletes segments. Readers see the new start before its segments
// are deleted.
func (s *Shard) deliver() {
	if s.lead != nil && !s.mayDeliver() {
		return
	}
	s.publishView() // first, so that a client that has its response can read its write
	s.answer()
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
		s.buildKeys(s.eff.Keys)
	}
	if s.eff.Places != nil {
		s.buildPlaces(s.eff.Places)
	}
	if s.eff.Reclaim != nil {
		s.reclaim(*s.eff.Reclaim)
	}
	s.handOut()
	s.saveKeys()
	s.moved()
	if s.eff.Drop > 0 && s.failure == nil { // after a failed flush the new start may not be durable
		s.drop(s.eff.Drop)
	}
	s.host.metrics.did(&s.eff)
	s.eff.Reset()
}

func (s *Shard) drop(below uint64) {
	n, err := s.host.dropSegments(s.log.Load().Log, s.opts.Dir, below)
	if err != nil {
		s.dropFailed, s.nextTick = true, s.host.cfg.Clock().Add(dropAgain)
		s.host.log.Error("drop segments", "log", s.Ref.Log, "shard", s.Ref.Shard, "error", err)
		return
	}
	s.dropFailed = false
	forgetDeletedDamage(s.damage, s.log.Load())
	s.host.metrics.reclaimed.Add(float64(n))
}

// answer sends the collected responses, with one send per lane.
func (s *Shard) answer() {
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
	}
}

// finish flushes the log, ends the readers and closes the log.
func (s *Shard) finish(why *code.Error) {
	if why == nil {
		why = code.New(code.Opening, "shard %d is reopening", s.Ref.Shard).Retry(50 * time.Millisecond)
	}
	now := s.Now()
	s.eff.Reset()
	if s.failure == nil && s.log.Load() != nil {
		s.flush(now)
		s.deliver()
	}
	s.close(why)
	s.release(why)
	s.saveKeysAtClose()
	if l := s.log.Load(); l != nil && !s.cfg.Memory { // the next opening reuses a memory log
		if err := l.Close(); err != nil && s.failure == nil {
			s.host.log.Error("close log", "log", s.Ref.Log, "shard", s.Ref.Shard, "error", err)
		}
		s.host.budget.give()
	}
}

// release refuses what is left in a closed shard's inbox, and ends its readers and background work.
func (s *Shard) release(why *code.Error) {
	close(s.quit)
	s.refuseQueued(why, func(shard.Event) bool { return true })
	s.publishView()
	s.hub.Close(why)
	s.tasks.Wait()
	s.host.keyBytes.Add(-s.keyBytes)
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
	return l.FindTime(t)
}
