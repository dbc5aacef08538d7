// SPDX-License-Identifier: Apache-2.0

package leader

import (
	"errors"
	"syscall"

	"margay.dev/broker/internal/disk/diskhealth"
	"margay.dev/broker/shard"
	"margay.dev/wire/code"
)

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
