// SPDX-License-Identifier: Apache-2.0

package host

import (
	"time"

	"margay.dev/broker/shard"
	"margay.dev/wire/code"
)

// flushSchedule tracks the writes that no flush covers yet. With fsync interval, it decides when the
// next flush is due.
type flushSchedule struct {
	interval time.Duration
	oldest   time.Time // of the writes that did not request a flush; zero if there are none
	records  int64     // written since the last flush of a shard with one copy
}

func (f *flushSchedule) wrote(records int) { f.records += int64(records) }

func (f *flushSchedule) setInterval(d time.Duration) { f.interval = d }

// postpone records a write that is not flushed at once.
func (f *flushSchedule) postpone(clock func() time.Time) {
	if !f.dirty() {
		f.oldest = clock()
	}
}

// dirty reports whether a postponed write waits for a flush.
func (f *flushSchedule) dirty() bool { return !f.oldest.IsZero() }

// due returns when the postponed writes must be flushed.
func (f *flushSchedule) due() time.Time { return f.oldest.Add(f.interval) }

// reset records that a flush covers all writes so far, and returns their number of records.
func (f *flushSchedule) reset() (records int64) {
	records, f.records, f.oldest = f.records, 0, time.Time{}
	return records
}

// commit writes the step's batches to the log of a shard with one copy, and flushes them if needed.
func (w *logWriter) commit(now int64) {
	s := w.shard
	if len(s.eff.Append) > 0 && !w.write(now) {
		return
	}
	always := s.cfg.Fsync == shard.FsyncAlways && !s.cfg.Memory
	if s.eff.Flush || (always && len(s.eff.Append) > 0) {
		if s.cfg.MinAck == shard.AckNone {
			s.respond() // publishes with ack none do not wait for the flush
		}
		w.flush(now)
	} else if len(s.eff.Append) > 0 && !s.cfg.Memory {
		w.schedule.postpone(s.host.cfg.Clock)
	}
}

// flushIfDue flushes a log with fsync interval once its oldest unflushed write is that old.
func (w *logWriter) flushIfDue(now int64) {
	s := w.shard
	if w.failure != nil || !w.schedule.dirty() || s.cfg.Fsync != shard.FsyncInterval || s.cfg.Memory {
		return
	}
	if s.host.cfg.Clock().Before(w.schedule.due()) {
		return
	}
	if s.lead != nil {
		w.schedule.reset()
		s.lead.requestFlush()
		return
	}
	w.flush(now)
	s.deliver()
}

// flush makes the log of a shard with one copy durable.
func (w *logWriter) flush(now int64) {
	s := w.shard
	l := s.log.Load()
	if l == nil {
		return
	}
	began := s.host.cfg.Clock()
	length, err := s.host.flushLog(l.Log)
	if err != nil {
		w.lose(now, err)
		return
	}
	s.host.metrics.flushed(w.schedule.reset(), s.host.cfg.Clock().Sub(began))
	w.remember(length)
	s.core.Step(now, shard.Flushed{Length: length}, &s.eff)
}

// remember records in the data directory that the shard has held records, so that missing files are
// detected. A failure loses nothing and is retried at the next flush.
func (w *logWriter) remember(flushed uint64) {
	s := w.shard
	if w.made || s.cfg.Memory || flushed == 0 { // zero if the first write failed
		return
	}
	if err := s.host.cfg.Dir.SetMade(s.Ref.Log, s.Ref.Shard); err != nil {
		s.host.log.Warn("recording the shard in the data directory failed; retrying at the next flush", "log", s.Ref.Log, "shard", s.Ref.Shard, "error", err)
		return
	}
	w.made = true
}

// lose closes the shard after a failed flush. Unflushed batches may not be on the disk even though
// reads would return them from the page cache. The log is reopened at its last flushed length.
func (w *logWriter) lose(now int64, err error) {
	s := w.shard
	w.failure = err
	if s.lead == nil { // a replica reopens its own log
		s.host.metrics.poisoned.Inc()
		s.host.log.Error("flush failed; reopening the shard at its last flushed batch",
			"log", s.Ref.Log, "shard", s.Ref.Shard, "error", err)
	}
	s.core.Step(now, shard.Lost{Err: code.New(code.OutcomeUnknown, "the disk failed to flush: %w", err)}, &s.eff)
}

// opened records what recovery found. Earlier releases did not note a shard in the data directory.
func (w *logWriter) opened(made bool, length uint64) {
	w.made = made
	w.remember(length)
}
