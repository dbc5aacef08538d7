// SPDX-License-Identifier: Apache-2.0

package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"margay.dev/broker/internal/promise"
	"margay.dev/storage"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// This file opens and reopens shards with one copy. Each opening takes a new generation. If the
// shard's assignment says so, the broker elects itself; otherwise it asks the control plane.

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
func (h *Host) reconcileSingle(ref Ref, s *shardEntry, l *control.Log) (open bool) {
	switch {
	case s.shard != nil:
		if applied := h.shards.update(s.shard, s.config, l); applied {
			s.config = l
		} else {
			s.shard.inbox.close(code.New(code.Opening, "shard %d is reopening because the log's settings changed", ref.Shard).Retry(50 * time.Millisecond))
		}
	case s.inUse(): // the log is reconciled again when that work ends
	case s.damaged != nil: // the files stay untouched for an operator
	case h.stopping:
	case h.cfg.Clock().Before(s.retry.at):
		h.retryAt(ref.Log, s.retry.at)
	default:
		s.opening, s.config = true, l
		h.opening++
		return true
	}
	return false
}

// open takes generations for the shards, and then opens them.
func (h *Host) open(ctx context.Context, refs []Ref) {
	var asking, electing []Ref
	known := map[Ref]control.Assignment{}
	for _, ref := range refs {
		if a := h.catalog.logs[ref.Log].assignments[ref.Shard]; a.Elects() && h.cfg.Cluster != nil {
			electing, known[ref] = append(electing, ref), a
		} else {
			asking = append(asking, ref)
		}
	}
	h.openWith(ctx, asking, func(call context.Context) ([]control.Assignment, error) {
		led, err := h.cfg.ControlPlane.Lead(call, h.cfg.Node, asking)
		if err != nil && ctx.Err() == nil {
			h.log.Warn("the control plane did not assign leader generations; the shards stay closed", "shards", len(asking), "error", err)
		}
		return led, err
	})
	h.openWith(ctx, electing, func(context.Context) ([]control.Assignment, error) { return h.cfg.Cluster.electSelf(electing, known) })
}

// electSelf durably starts a generation of each shard that is still this broker's, in one write.
func (c *Cluster) electSelf(refs []Ref, known map[Ref]control.Assignment) (led []control.Assignment, err error) {
	err = c.storeRecords(func(ref Ref, e *promise.Entry) {
		if next, ok := e.ElectSelf(c.node, c.cfg.Incarnation.Disk, known[ref], e.Promised); ok {
			e.Record, led = next, append(led, next.Assignment)
		}
	}, refs...)
	if err != nil {
		c.log.Error("storing new leader generations failed; the shards stay closed", "shards", len(refs), "error", err)
	}
	return led, err
}

// checkUnused fails if a broker has elected itself at a generation that the log already holds, as it
// may after losing its promise files. The next attempt is above it. c may be nil.
func (c *Cluster) checkUnused(ref Ref, generation, inLog uint64) error {
	if inLog < generation || c == nil || !c.promises.Get(ref).Assignment.Elects() {
		return nil
	}
	return errors.Join(fmt.Errorf("the log already holds generation %d", inLog), c.promises.Raise(ref, inLog))
}

// openWith opens the shards for which lead returns a generation. It calls lead in the background.
func (h *Host) openWith(ctx context.Context, refs []Ref, lead func(context.Context) ([]control.Assignment, error)) {
	if len(refs) == 0 {
		return
	}
	h.spawn(func() func() {
		call, cancel := context.WithTimeout(ctx, controlTimeout)
		defer cancel()
		led, err := lead(call)
		if err == nil {
			h.awaitTime(call)
		}
		granted := make(map[Ref]uint64, len(led))
		for _, a := range led {
			granted[a.Ref()] = a.Generation
		}
		return func() {
			for _, ref := range refs {
				if generation, ok := granted[ref]; ok && err == nil && !h.stopping && h.time.HasTime() {
					h.openAt(ref, generation)
				} else {
					h.endOpening(ref).retry.later(h.cfg.Clock(), feedMaxBackoff, cmp.Or(err, errNotGranted))
				}
			}
		}
	})
}

func (h *Host) openAt(ref Ref, generation uint64) {
	s := h.entries[ref]
	l, cut, kept := s.config, s.retry.cut, s.kept
	s.kept = nil
	h.spawn(func() func() {
		defer h.disk.BeginRecovery()()
		opened, err := h.openShard(ref, l, generation, cut, kept)
		return func() { h.opened(ref, opened, err) }
	})
}

func (h *Host) endOpening(ref Ref) *shardEntry {
	s := h.entries[ref]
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
		if h.stopping { // it was not there to be closed when the host stopped
			opened.inbox.close(shuttingDown())
		}
		if h.stepped == nil {
			h.spawn(func() func() {
				runTurns(opened)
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
	s := h.entries[ended.Ref]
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
