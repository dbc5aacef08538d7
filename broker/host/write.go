// SPDX-License-Identifier: Apache-2.0

package host

import (
	"errors"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/wire/code"
)

// write appends the step's batches. Batches that cannot be written are refused and rolled back.
func (s *Shard) write(now int64) bool {
	l := s.log.Load()
	if l == nil {
		created, err := s.create()
		if err != nil {
			s.host.noteWrite(s.Ref, err)
			s.writeFailed(now, err)
			return false
		}
		l = created
	}
	err := s.host.watchDisk(s.Ref, "write", func() error { return l.Append(s.eff.Append...) })
	if !s.cfg.Memory {
		s.host.noteWrite(s.Ref, err)
	}
	st := l.State()
	s.core.Step(now, shard.Written{Length: st.Length}, &s.eff)
	if err != nil {
		// If the write rolled a segment, the batches before the roll are flushed and must be
		// acknowledged.
		s.core.Step(now, shard.Flushed{Length: st.Flushed}, &s.eff)
		s.writeFailed(now, err)
		return false
	}
	s.diskRefused = false
	var n int64
	for _, b := range s.eff.Append {
		n += int64(b.Size())
		if b.HasOffsets() {
			s.unflushed += int64(b.Count())
		}
		if b.IsCheckpointStart() {
			s.nextTick = time.Time{} // a sealed segment may be more than retention allows
		}
	}
	s.saved.written += n
	s.host.metrics.wrote(n, len(s.eff.Append))
	s.host.space.wrote(n)
	return true
}

func (s *Shard) create() (*logBox, error) {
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

func (s *Shard) writeFailed(now int64, err error) {
	repeated := s.diskRefused
	s.diskRefused = !s.cfg.Memory
	switch {
	case errors.Is(err, storage.ErrPoisoned):
		s.lose(now, err)
	case errors.Is(err, errNoRoom):
		s.core.Step(now, shard.WriteFailed{Err: code.New(code.TooMany, "%w", err).Retry(time.Second)}, &s.eff)
	case errors.Is(err, storage.ErrFull) && s.cfg.Memory: // retention frees memory at the next step
		s.nextTick = time.Time{}
		s.core.Step(now, shard.WriteFailed{Err: code.New(code.StorageFull, "the log in memory is full").Retry(spaceInterval)}, &s.eff)
	case errors.Is(err, storage.ErrFull):
		s.full, s.spaceAt = true, s.host.cfg.Clock().Add(spaceInterval)
		s.host.space.fill()
		s.core.Step(now, shard.Space{Full: true}, &s.eff)
		s.core.Step(now, shard.WriteFailed{Err: code.New(code.StorageFull, "the disk is full: the record was not stored").Retry(time.Second)}, &s.eff)
	default:
		if s.lead != nil {
			s.lead.resign = s.host.faultText(s.lead.replica.log.check(err))
		}
		if !repeated {
			s.host.log.Error("write failed and was rolled back", "log", s.Ref.Log, "shard", s.Ref.Shard, "error", err)
		}
		s.core.Step(now, shard.WriteFailed{Err: code.New(code.Unavailable, "the disk refused a write: %w", err).Retry(time.Second)}, &s.eff)
	}
}
