// SPDX-License-Identifier: Apache-2.0

package host

import (
	"errors"
	"syscall"

	"margay.dev/broker/internal/diskhealth"
	"margay.dev/broker/shard"
	"margay.dev/wire/code"
)

// holdForReads reports whether a shard whose flush failed should stay open. Reopening has to write,
// so on a read-only file system it would only stop the reads too. The shard refuses all changes
// until the file system is writable, and then reopens as after any failed flush.
func (w *logWriter) holdForReads() bool {
	s := w.shard
	now := s.host.cfg.Clock()
	if now.Before(w.probeAt) {
		return true
	}
	err := diskhealth.ProbeWrite(s.opts.FS, s.opts.Dir, s.log.Load())
	if !errors.Is(err, syscall.EROFS) {
		s.host.disk.NoteWrite(s.Ref, nil)
		return false
	}
	if w.probeAt.IsZero() {
		s.host.log.Error("the file system is read-only; serving reads until it is writable",
			"log", s.Ref.Log, "shard", s.Ref.Shard)
		refusal := code.New(code.Unavailable, "the disk refused a write: %w", syscall.EROFS)
		s.core.Step(s.Now(), shard.Lost{Err: refusal.Retry(spaceInterval)}, &s.eff)
		s.deliver()
	}
	s.host.disk.NoteWrite(s.Ref, err)
	w.probeAt = now.Add(spaceInterval)
	return true
}
