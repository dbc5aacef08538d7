// SPDX-License-Identifier: Apache-2.0

package leader

import (
	"errors"
	"log/slog"
	"slices"
	"syscall"
	"time"

	"margay.dev/broker/internal/disk/diskhealth"
	"margay.dev/broker/internal/disk/diskspace"
	"margay.dev/broker/internal/disk/logstore"
	"margay.dev/broker/internal/reading/shardlog"
	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// logWriter appends a shard's batches to its log. The replica creates, flushes and closes the
// log. The shard's loop owns the writer.
type logWriter struct {
	ref    control.ShardRef
	cfg    *shard.Config
	opts   storage.Options
	log    *shardlog.Log
	store  *logstore.Store
	logger *slog.Logger

	schedule flushSchedule
	failure  error     // error of a failed flush, after which the shard must close
	refused  bool      // the latest write to the disk failed
	probeAt  time.Time // when to check again whether a read-only disk is writable
}

// append writes batches, and returns the log's state even after an error: some may be in the log.
func (w *logWriter) append(batches []batch.Batch) (storage.State, error) {
	l := w.log.Load()
	err := w.store.Disk.CountWrite(l.Append(batches...))
	if !w.cfg.Memory {
		w.store.Disk.NoteWrite(w.ref, err)
	}
	if err == nil {
		w.refused = false
	}
	return l.State(), err
}

// count accounts for appended batches. It returns their size, and whether one began a segment.
func (w *logWriter) count(batches []batch.Batch) (bytes int64, rolled bool) {
	for _, b := range batches {
		bytes += int64(b.Size())
		rolled = rolled || b.IsCheckpointStart()
	}
	w.store.Wrote(bytes, len(batches))
	return bytes, rolled
}

// refusal records a failed write, and returns the error for the requests that it rolls back.
func (w *logWriter) refusal(err error) *code.Error {
	repeated := w.refused
	w.refused = !w.cfg.Memory
	switch {
	case errors.Is(err, diskspace.ErrNoDescriptor):
		return code.New(code.TooMany, "%w", err).Retry(time.Second)
	case errors.Is(err, storage.ErrFull) && w.cfg.Memory:
		return code.New(code.StorageFull, "the log in memory is full").Retry(spaceInterval)
	case errors.Is(err, storage.ErrFull):
		return code.New(code.StorageFull, "the disk is full: the record was not stored; free space to resume publishing").Retry(time.Second)
	}
	if logstore.IsDiskFault(err) && !repeated { // clients retry, and each attempt would log a line
		w.logger.Error("write failed and was rolled back", "error", err)
	}
	return code.New(code.Unavailable, "the disk refused a write: %w", err).Retry(time.Second)
}

// FlushFailed ends the shard's writes. Unflushed batches may not be on the disk even though reads would
// return them from the page cache, so the replica must reopen the log at its last flushed length.
func (s *Loop) FlushFailed(now int64, err error) {
	s.writer.failure = err
	s.core.Step(now, shard.Lost{Err: code.New(code.OutcomeUnknown, "the disk failed to flush: %w", err)}, &s.eff)
}

// Failure returns the error that has ended the shard's writes, or nil.
func (s *Loop) Failure() error { return s.writer.failure }

// FailRequests ends every client request that waits: with an unknown outcome if the core has seen it,
// and with why if it is still in the inbox.
func (s *Loop) FailRequests(now int64, why *code.Error) {
	unknown := code.New(code.OutcomeUnknown, "%s", why.Message)
	s.core.Step(now, shard.Stalled{Err: unknown}, &s.eff)
	for i, a := range s.eff.Answers { // a success or a conflict could be outdated too
		s.eff.Answers[i] = shard.Answer{To: a.To, Err: unknown}
	}
	s.refuseQueued(why, fromClient)
}

// StayOpenForReads reports whether a shard whose flush failed should stay open. Reopening has to write,
// so on a read-only file system it would only stop the reads too. The shard refuses all changes
// until the file system is writable, and then reopens as after any failed flush.
func (s *Loop) StayOpenForReads() bool {
	known := s.writer.readOnly()
	if readOnly := s.writer.probe(); !readOnly {
		return false
	}
	if !known {
		s.logger.Error("the file system is read-only; serving reads until it is writable")
		refusal := code.New(code.Unavailable, "the disk refused a write: %w", syscall.EROFS)
		s.core.Step(s.Now(), shard.Lost{Err: refusal.Retry(spaceInterval)}, &s.eff)
		s.Deliver()
	}
	return true
}

// readOnly reports whether a probe has found the file system read-only.
func (w *logWriter) readOnly() bool { return !w.probeAt.IsZero() }

// probe reports whether the file system is read-only. It checks at most once per spaceInterval.
func (w *logWriter) probe() (readOnly bool) {
	now := w.store.Clock()
	if now.Before(w.probeAt) {
		return true
	}
	err := diskhealth.ProbeWrite(w.opts.FS, w.opts.Dir, w.log.Load())
	if !errors.Is(err, syscall.EROFS) { // the reopening reports any other fault
		w.store.Disk.NoteWrite(w.ref, nil)
		return false
	}
	w.store.Disk.NoteWrite(w.ref, err)
	w.probeAt = now.Add(spaceInterval)
	return true
}

// noteUnvouched notes the first record that the shard appends while its log may have been deleted, so that
// the deletion spares it. It must succeed before the batches in eff are written. A memory log promises no
// durability.
func (s *Shard) noteUnvouched() error {
	if s.cfg.Memory || s.catalog.Vouched() {
		return nil
	}
	first := slices.IndexFunc(s.eff.Append, isPublished)
	if first < 0 {
		return nil
	}
	return s.catalog.NoteUnvouched(s.Ref, s.eff.Append[first].Sequence(), s.inbox.wake.MayBlock)
}

// isPublished reports whether a batch holds records that a client sent.
func isPublished(b batch.Batch) bool { return (b.HasOffsets() && !b.IsExpired()) || b.IsStaged() }
