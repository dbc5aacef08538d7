// SPDX-License-Identifier: Apache-2.0

package host

import (
	"cmp"
	"context"
	"errors"
	"time"

	"margay.dev/storage"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// This file opens and reopens shards with one copy. Each opening takes a new generation from the
// control plane. Replicated shards get theirs from elections; see [Replica].

var errNotGranted = errors.New("the control plane has not granted the shard to this node")

// retryOpen is the state of a shard whose opening or flush failed.
type retryOpen struct {
	err     error
	at      time.Time
	backoff time.Duration
	cut     *uint64 // after a failed flush, the length known to be durable
}

// later schedules the next attempt, at most limit from now.
func (r *retryOpen) later(now time.Time, limit time.Duration, why error) {
	r.backoff = min(max(r.backoff*2, firstBackoff), limit)
	r.at, r.err = now.Add(r.backoff), why
}

// reconcileSingle applies a log's settings to a shard and reports whether the shard is due to open.
func (h *Host) reconcileSingle(ref Ref, s *slot, l *control.Log) (open bool) {
	switch {
	case s.shard != nil && s.shard.update(s.config, l):
		s.config = l
	case s.shard != nil:
		s.shard.inbox.close(code.New(code.Opening, "shard %d is reopening because the log's settings changed", ref.Shard).Retry(50 * time.Millisecond))
	case s.inUse() || s.damaged != nil || h.stopping:
	case h.cfg.Clock().Before(s.retry.at):
		h.retryAt(ref.Log, s.retry.at)
	default:
		s.opening, s.config = true, l
		h.opening++
		return true
	}
	return false
}

// open takes generations for the shards in one request, and then opens them.
func (h *Host) open(ctx context.Context, refs []Ref) {
	if len(refs) == 0 {
		return
	}
	h.spawn(func() func() {
		call, cancel := context.WithTimeout(ctx, controlTimeout)
		defer cancel()
		led, err := h.cfg.ControlPlane.Lead(call, h.cfg.Node, refs)
		if err != nil && ctx.Err() == nil {
			h.log.Warn("the control plane did not assign leader generations; the shards stay closed", "shards", len(refs), "error", err)
		}
		if err == nil {
			h.awaitTime(call)
		}
		granted := make(map[Ref]uint64, len(led))
		for _, a := range led {
			granted[a.Ref()] = a.Generation
		}
		return func() {
			for _, ref := range refs {
				if generation, ok := granted[ref]; ok && err == nil && !h.stopping && h.hasTime() {
					h.openAt(ref, generation)
				} else {
					h.endOpening(ref).retry.later(h.cfg.Clock(), feedMaxBackoff, cmp.Or(err, errNotGranted))
				}
			}
		}
	})
}

func (h *Host) openAt(ref Ref, generation uint64) {
	s := h.slots[ref]
	l, cut, kept := s.config, s.retry.cut, s.kept
	s.kept = nil
	h.spawn(func() func() {
		defer h.beginRecovery()()
		opened, err := h.openShard(ref, l, generation, cut, kept)
		return func() { h.opened(ref, opened, err) }
	})
}

// beginRecovery waits until another log may be replayed, and returns the function that ends the replay.
func (h *Host) beginRecovery() (end func()) {
	h.noteRecoveries(1)
	h.recovering <- struct{}{}
	began := h.cfg.Clock()
	return func() {
		h.metrics.openSeconds.Observe(h.cfg.Clock().Sub(began).Seconds())
		<-h.recovering
		h.noteRecoveries(-1)
	}
}

func (h *Host) endOpening(ref Ref) *slot {
	s := h.slots[ref]
	s.opening, h.catalog.dirty[ref.Log] = false, true
	h.opening--
	return s
}

// opened takes the result of an opening.
func (h *Host) opened(ref Ref, opened *Shard, err error) {
	s := h.endOpening(ref)
	switch {
	case err == nil:
		s.shard, s.retry = opened, retryOpen{}
		if h.stopping {
			opened.inbox.close(shuttingDown())
		}
		if h.stepped == nil {
			h.spawn(func() func() {
				opened.run()
				return func() { h.reap(opened) }
			})
		}
	case isDamage(err):
		s.damaged, s.retry = err, retryOpen{}
		h.log.Error("the shard's data is damaged: it stays closed and untouched", "log", s.config.FullName(), "shard", ref.Shard, "error", err)
	default:
		h.log.Error("open shard", "log", s.config.FullName(), "shard", ref.Shard, "error", err)
		s.retry.later(h.cfg.Clock(), maxBackoff, err)
	}
}

// isDamage reports whether opening the log again cannot help.
func isDamage(err error) bool {
	var corrupt *storage.CorruptError
	return errors.As(err, &corrupt) || errors.Is(err, storage.ErrForeign) || isNewer(err)
}

// isNewer reports whether a later release wrote the log.
func isNewer(err error) bool {
	return errors.Is(err, storage.ErrNewerFormat) || errors.Is(err, batch.ErrUnknownEntry)
}

// reap removes a shard whose goroutine has returned. If its flush failed, it reopens after a pause,
// truncated to the length known to be durable.
func (h *Host) reap(ended *Shard) {
	s := h.slots[ended.Ref]
	s.shard, h.catalog.dirty[ended.Ref.Log] = nil, true
	l := ended.log.Load()
	if l != nil && ended.cfg.Memory {
		s.kept = l.Log
	}
	if ended.writer.failure == nil {
		return
	}
	s.retry.later(h.cfg.Clock(), maxBackoff, ended.writer.failure)
	if l != nil {
		flushed := l.State().Flushed
		s.retry.cut = &flushed
	}
}
