// SPDX-License-Identifier: Apache-2.0

package host

import (
	"time"

	"margay.dev/broker/shard"
	"margay.dev/wire/code"
)

// flush makes the log of a shard with one copy durable.
func (s *Shard) flush(now int64) bool {
	l := s.log.Load()
	if l == nil {
		return true
	}
	began := s.host.cfg.Clock()
	length, err := s.host.flushLog(s.Ref, l.Log)
	if err != nil {
		s.lose(now, err)
		return false
	}
	s.host.metrics.flushed(s.unflushed, s.host.cfg.Clock().Sub(began))
	s.unflushed, s.dirty = 0, time.Time{}
	s.remember(length)
	s.core.Step(now, shard.Flushed{Length: length}, &s.eff)
	return true
}

// remember records in the data directory that the shard has held records, so that missing files are
// detected. A failure loses nothing and is retried at the next flush.
func (s *Shard) remember(flushed uint64) {
	if s.made || s.cfg.Memory || flushed == 0 { // zero if the first write failed
		return
	}
	if err := s.host.cfg.Dir.SetMade(s.Ref.Log, s.Ref.Shard); err != nil {
		s.host.log.Warn("recording the shard in the data directory failed; retrying at the next flush", "log", s.Ref.Log, "shard", s.Ref.Shard, "error", err)
		return
	}
	s.made = true
}

// lose closes the shard after a failed flush. Unflushed batches may not be on the disk even though
// reads would return them from the page cache. The log is reopened at its last flushed length.
func (s *Shard) lose(now int64, err error) {
	s.failure = err
	if s.lead == nil { // a replica reopens its own log
		s.host.metrics.poisoned.Inc()
		s.host.log.Error("flush failed; reopening the shard at its last flushed batch",
			"log", s.Ref.Log, "shard", s.Ref.Shard, "error", err)
	}
	s.core.Step(now, shard.Lost{Err: code.New(code.OutcomeUnknown, "the disk failed to flush: %w", err)}, &s.eff)
}
