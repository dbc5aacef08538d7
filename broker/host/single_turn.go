// SPDX-License-Identifier: Apache-2.0

package host

import (
	"time"

	"margay.dev/broker/shard"
	"margay.dev/wire/code"
)

// This file runs the rounds of a shard with one copy. It commits a batch by flushing its own log.

// turn runs one round of a shard with one copy, and reports whether the shard has ended.
func (s *Shard) turn() (ended bool) {
	s.watch.BeginTurn()
	defer func() { s.watch.EndTurn(ended) }()
	s.inbox.wake.clear()
	taken, closed := s.runRound()
	switch {
	case s.writer.failure == nil && closed == nil:
		return false
	case s.writer.failure == nil && taken > 0: // a closing shard first commits all that it accepted
		return false
	case closed == nil:
		if held := s.holdForReads(); held {
			return false
		}
	}
	s.finish(closed)
	return true
}

// runRound takes one round from the inbox and commits it. It returns the number of publishes in it,
// and the reason if the inbox is closed.
func (s *Shard) runRound() (taken int, closed *code.Error) {
	r := s.beginRound(maxRound)
	if s.hasRecords(&r) && s.retention.dropsOldest() {
		s.dropOldest(r.now, sizeOf(r.publishes))
	}
	full := s.retention.outOfSpace()
	s.retention.observeDisks(full)
	s.reportSpace(full)
	s.step(&r)
	s.commit(r.now)
	s.deliver()
	if s.writer.flushDue() {
		s.flush(r.now)
		s.deliver()
	}
	s.endRound(&r)
	return len(r.publishes), r.closed
}

// commit appends the batches in eff, and flushes them if the core or the settings require it.
func (s *Shard) commit(now int64) {
	if len(s.eff.Append) > 0 {
		if err := s.append(now); err != nil {
			return // the core has refused the batches
		}
	}
	unflushed := len(s.eff.Append) > 0 && !s.cfg.Memory
	switch {
	case s.eff.Flush, unflushed && s.cfg.Fsync == shard.FsyncAlways:
		if s.cfg.MinAck == shard.AckNone {
			s.respond() // publishes with ack none do not wait for the flush
		}
		s.flush(now)
	case unflushed:
		s.writer.postponeFlush()
	}
}

// flush makes the log durable, and reports the result to the core.
func (s *Shard) flush(now int64) {
	if s.log.Load() == nil {
		return
	}
	length, err := s.writer.flush()
	if err != nil {
		s.lose(now, err)
		return
	}
	s.core.Step(now, shard.Flushed{Length: length}, &s.eff)
}

// finish flushes the log, ends the readers and closes the log.
func (s *Shard) finish(why *code.Error) {
	if why == nil {
		why = code.New(code.Opening, "shard %d is reopening", s.Ref.Shard).Retry(50 * time.Millisecond)
	}
	now := s.Now()
	s.eff.Reset()
	// After a failed flush, a second one could succeed without writing the lost pages.
	if s.writer.failure == nil && s.log.Load() != nil {
		s.flush(now)
		s.deliver()
	}
	s.inbox.close(why)
	s.release(why)
	s.saveKeysAtClose()
	s.writer.close()
}
