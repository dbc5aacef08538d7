// SPDX-License-Identifier: Apache-2.0

package host

import (
	"errors"
	"log/slog"
	"time"

	"margay.dev/broker/internal/diskspace"
	"margay.dev/broker/internal/shardlog"
	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// logWriter appends a shard's batches to its log. For a shard with one copy, it also creates,
// flushes and closes the log; otherwise [replicaLog] does. The shard's loop owns it.
type logWriter struct {
	ref    Ref
	cfg    *shard.Config
	opts   storage.Options
	log    *shardlog.Log
	store  *logStore
	logger *slog.Logger

	schedule flushSchedule
	made     bool      // the data directory records that the shard has held records
	failure  error     // error of a failed flush, after which the shard must close
	refused  bool      // the latest write to the disk failed
	probeAt  time.Time // when to check again whether a read-only disk is writable
}

// create creates the log unless it exists. A shard that is never written thus needs no file.
func (w *logWriter) create() error {
	if w.log.Load() != nil {
		return nil
	}
	if w.cfg.Memory {
		w.log.Store(&shardlog.Stored{Log: storage.NewMemory(w.opts)})
		return nil
	}
	d, err := w.store.create(w.opts)
	if err != nil {
		w.store.disk.NoteWrite(w.ref, err)
		return err
	}
	w.log.Store(&shardlog.Stored{Log: d})
	return nil
}

// append writes batches, and returns the log's state even after an error: some may be in the log.
func (w *logWriter) append(batches []batch.Batch) (storage.State, error) {
	l := w.log.Load()
	err := w.store.disk.CountWrite(l.Append(batches...))
	if !w.cfg.Memory {
		w.store.disk.NoteWrite(w.ref, err)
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
		if b.HasOffsets() {
			w.schedule.wrote(b.Count())
		}
		rolled = rolled || b.IsCheckpointStart()
	}
	w.store.wrote(bytes, len(batches))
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
		return code.New(code.StorageFull, "the disk is full: the record was not stored").Retry(time.Second)
	}
	if isDiskFault(err) && !repeated { // clients retry, and each attempt would log a line
		w.logger.Error("write failed and was rolled back", "error", err)
	}
	return code.New(code.Unavailable, "the disk refused a write: %w", err).Retry(time.Second)
}

// isDiskFault reports whether a write failed for a reason that nothing else handles. A poisoned log
// is reopened, and space and descriptors return by themselves.
func isDiskFault(err error) bool {
	return !errors.Is(err, storage.ErrPoisoned) && !errors.Is(err, diskspace.ErrNoDescriptor) && !errors.Is(err, storage.ErrFull)
}

// close closes the log of a shard with one copy.
func (w *logWriter) close() {
	l := w.log.Load()
	if l == nil || w.cfg.Memory { // the next opening reuses a memory log
		return
	}
	if err := l.Close(); err != nil && w.failure == nil { // a failed flush is logged already
		w.logger.Error("close log", "error", err)
	}
	w.store.descriptors.Release()
}
