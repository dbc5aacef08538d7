// SPDX-License-Identifier: Apache-2.0

package leader

import (
	"time"

	"margay.dev/broker/shard"
)

// This file decides when a shard's writes need a flush. The replica performs it.

// flushSchedule tracks the writes that no flush covers yet. With fsync interval, it decides when the
// next flush is due.
type flushSchedule struct {
	interval time.Duration
	oldest   time.Time // time of the oldest unflushed write that requested no flush; zero if there is none
}

// dirty reports whether a postponed write waits for a flush.
func (f *flushSchedule) dirty() bool { return !f.oldest.IsZero() }

// due returns when the postponed writes must be flushed.
func (f *flushSchedule) due() time.Time { return f.oldest.Add(f.interval) }

// Lazy reports whether the log is on disk, and acknowledges writes before they are flushed.
func (s *Loop) Lazy() bool { return s.cfg.Fsync != shard.FsyncAlways && !s.cfg.Memory }

// DemandsFlush reports whether the collected effects need a flush even if the log is lazy.
func (s *Loop) DemandsFlush() bool { return s.eff.Flush }

// PostponeFlush records a write to a lazy log.
func (s *Loop) PostponeFlush() {
	if schedule := &s.writer.schedule; !schedule.dirty() {
		schedule.oldest = s.log.Clock()
	}
}

// FlushIntervalElapsed reports whether the oldest unflushed write of a log with fsync interval is that old.
func (s *Loop) FlushIntervalElapsed() bool {
	w := &s.writer
	if w.failure != nil { // a second flush could succeed without writing the lost pages
		return false
	}
	return w.schedule.dirty() && s.cfg.Fsync == shard.FsyncInterval && !s.log.Clock().Before(w.schedule.due())
}

// NoteFlushRequested records that a flush will cover all writes so far.
func (s *Loop) NoteFlushRequested() { s.writer.schedule.oldest = time.Time{} }

// TrackFlush counts a background flush as the shard's work until ended is called, so that [Loop.Stop]
// waits for it.
func (s *Loop) TrackFlush() (ended func()) { return s.tasks.Begin() }
