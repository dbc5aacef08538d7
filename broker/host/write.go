// SPDX-License-Identifier: Apache-2.0

package host

import (
	"errors"
	"time"

	"margay.dev/broker/internal/diskspace"
	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/wire/code"
)

// logWriter appends a shard's batches to its log, flushes them, and reports the results to the core.
// A leader's flushes run in the background instead; see [leadership]. The shard's goroutine owns it.
type logWriter struct {
	shard    *Shard
	schedule flushSchedule
	made     bool      // the data directory records that the shard has held records
	failure  error     // of a flush; the shard must close
	refused  bool      // the latest write to the disk failed
	probeAt  time.Time // when to check again whether a read-only disk is writable
}

// write appends the step's batches. Batches that cannot be written are refused and rolled back.
func (w *logWriter) write(now int64) bool {
	s := w.shard
	l := s.log.Load()
	if l == nil {
		created, err := w.create()
		if err != nil {
			s.host.disk.NoteWrite(s.Ref, err)
			w.writeFailed(now, err)
			return false
		}
		l = created
	}
	err := s.host.disk.CountWrite(l.Append(s.eff.Append...))
	if !s.cfg.Memory {
		s.host.disk.NoteWrite(s.Ref, err)
	}
	st := l.State()
	s.core.Step(now, shard.Written{Length: st.Length}, &s.eff)
	if err != nil {
		// If the write rolled a segment, the batches before the roll are flushed and must be
		// acknowledged.
		s.core.Step(now, shard.Flushed{Length: st.Flushed}, &s.eff)
		w.writeFailed(now, err)
		return false
	}
	w.refused = false
	var n int64
	for _, b := range s.eff.Append {
		n += int64(b.Size())
		if b.HasOffsets() {
			w.schedule.wrote(b.Count())
		}
		if b.IsCheckpointStart() {
			s.retention.tickSoon() // a sealed segment may be more than retention allows
		}
	}
	s.keys.wrote(n)
	s.host.metrics.wrote(n, len(s.eff.Append))
	s.host.space.Wrote(n)
	return true
}

func (w *logWriter) create() (*logBox, error) {
	s := w.shard
	var l storage.Log
	if s.cfg.Memory {
		l = storage.NewMemory(s.opts)
	} else {
		d, err := s.host.createLog(s.opts)
		if err != nil {
			return nil, err
		}
		l = d
	}
	box := &logBox{l}
	s.log.Store(box)
	return box, nil
}

func (w *logWriter) writeFailed(now int64, err error) {
	s := w.shard
	repeated := w.refused
	w.refused = !s.cfg.Memory
	switch {
	case errors.Is(err, storage.ErrPoisoned):
		w.lose(now, err)
	case errors.Is(err, diskspace.ErrNoDescriptor):
		s.core.Step(now, shard.WriteFailed{Err: code.New(code.TooMany, "%w", err).Retry(time.Second)}, &s.eff)
	case errors.Is(err, storage.ErrFull) && s.cfg.Memory: // retention frees memory at the next step
		s.retention.tickSoon()
		s.core.Step(now, shard.WriteFailed{Err: code.New(code.StorageFull, "the log in memory is full").Retry(spaceInterval)}, &s.eff)
	case errors.Is(err, storage.ErrFull):
		s.host.space.MarkFull()
		s.retention.setFull(now, true)
		s.core.Step(now, shard.WriteFailed{Err: code.New(code.StorageFull, "the disk is full: the record was not stored").Retry(time.Second)}, &s.eff)
	default:
		if s.lead != nil {
			s.lead.writeFailed(err)
		}
		if !repeated {
			s.host.log.Error("write failed and was rolled back", "log", s.Ref.Log, "shard", s.Ref.Shard, "error", err)
		}
		s.core.Step(now, shard.WriteFailed{Err: code.New(code.Unavailable, "the disk refused a write: %w", err).Retry(time.Second)}, &s.eff)
	}
}
