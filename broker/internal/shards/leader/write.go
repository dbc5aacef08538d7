// SPDX-License-Identifier: Apache-2.0

package leader

import (
	"errors"
	"log/slog"
	"time"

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
