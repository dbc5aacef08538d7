// SPDX-License-Identifier: Apache-2.0

package host

import (
	"time"

	"margay.dev/broker/shard"
)

// flushSchedule tracks the writes that no flush covers yet. With fsync interval, it decides when the
// next flush is due.
type flushSchedule struct {
	interval time.Duration
	oldest   time.Time // time of the oldest unflushed write that requested no flush; zero if there is none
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

// postponeFlush records a write that is not flushed at once.
func (w *logWriter) postponeFlush() { w.schedule.postpone(w.store.clock) }

// flushDue reports whether the oldest unflushed write of a log with fsync interval is that old.
func (w *logWriter) flushDue() bool {
	if w.failure != nil { // a second flush could succeed without writing the lost pages
		return false
	}
	return w.schedule.dirty() && w.cfg.Fsync == shard.FsyncInterval && !w.cfg.Memory && !w.store.clock().Before(w.schedule.due())
}

// flush makes the log of a shard with one copy durable, and returns the flushed length.
func (w *logWriter) flush() (length uint64, err error) {
	began := w.store.clock()
	length, err = w.store.flush(w.log.Load().Log)
	if err != nil {
		return 0, err
	}
	w.store.metrics.flushed(w.schedule.reset(), w.store.clock().Sub(began))
	w.remember(length)
	return length, nil
}

// remember records in the data directory that the shard has held records, so that missing files are
// detected. A failure loses nothing and is retried at the next flush.
func (w *logWriter) remember(flushed uint64) {
	if w.made || w.cfg.Memory || flushed == 0 { // zero if the first write failed
		return
	}
	if err := w.store.dir.SetMade(w.ref.Log, w.ref.Shard); err != nil {
		w.logger.Warn("recording the shard in the data directory failed; retrying at the next flush", "error", err)
		return
	}
	w.made = true
}

// opened records what recovery found. Earlier releases did not note a shard in the data directory.
func (w *logWriter) opened(made bool, length uint64) {
	w.made = made
	w.remember(length)
}
