// SPDX-License-Identifier: Apache-2.0

package host

import (
	"errors"
	"path"
	"syscall"

	"margay.dev/broker/shard"
	"margay.dev/storage/segment"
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
	err := w.probeWrite()
	if !errors.Is(err, syscall.EROFS) {
		s.host.noteWrite(s.Ref, nil)
		return false
	}
	if w.probeAt.IsZero() {
		s.host.log.Error("the file system is read-only; serving reads until it is writable",
			"log", s.Ref.Log, "shard", s.Ref.Shard)
		refusal := code.New(code.Unavailable, "the disk refused a write: %w", syscall.EROFS)
		s.core.Step(s.Now(), shard.Lost{Err: refusal.Retry(spaceInterval)}, &s.eff)
		s.deliver()
	}
	s.host.noteWrite(s.Ref, err)
	w.probeAt = now.Add(spaceInterval)
	return true
}

// probeWrite opens one of the shard's segments for writing, and changes nothing.
func (w *logWriter) probeWrite() error {
	s := w.shard
	segments := s.log.Load().Segments()
	if len(segments) == 0 {
		return nil
	}
	f, err := s.opts.FS.OpenFile(path.Join(s.opts.Dir, segment.Name(segments[0].BaseSequence)))
	if err != nil {
		return err
	}
	return f.Close()
}
