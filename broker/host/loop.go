// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"
	"time"

	"margay.dev/broker/internal/replication/replicaloop"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// This file is the host's loop, the one goroutine that owns the catalog and the entries. It starts
// background work for whatever touches a shard's log, and itself only removes the files of deleted logs.

// next waits for a catalog change, a background result or a retry, and then reconciles. It takes all
// results that are ready, so that a thousand openings do not build a thousand routing maps.
func (h *Host) next(ctx context.Context, changes <-chan *brokerapi.Change) error {
	if err := h.cluster.Disown(); err != nil {
		return err
	}
	select {
	case <-ctx.Done():
		return ctx.Err()
	case change := <-changes:
		if h.cfg.OnChange != nil {
			h.cfg.OnChange(change)
		}
		h.applyChange(ctx, change)
		return nil
	case result := <-h.results:
		result()
	case <-h.woken:
	case <-time.After(h.untilRetry()):
	}
	for range len(h.results) {
		(<-h.results)()
	}
	h.apply(ctx)
	return nil
}

// inLoop runs f on the host's loop.
func (h *Host) inLoop(f func()) {
	if h.stepped != nil {
		f()
		return
	}
	h.results <- f
}

// retryAt schedules another reconciliation of a log.
func (h *Host) retryAt(id batch.LogID, at time.Time) {
	if due, ok := h.retries[id]; !ok || at.Before(due) {
		h.retries[id] = at
	}
}

func (h *Host) untilRetry() time.Duration {
	d := time.Hour
	if h.cluster != nil && h.cluster.Unvouched().Len() > 0 {
		d = resolvePoll
	}
	for _, at := range h.retries {
		d = min(d, max(at.Sub(h.cfg.Clock()), 0))
	}
	return d
}

func shuttingDown() *code.Error {
	return code.New(code.ShuttingDown, "the node is shutting down").Retry(time.Second)
}

// stop asks every shard to close. The routing map stays: without it, clients would be told that
// their logs do not exist, which they treat as permanent.
func (h *Host) stop() {
	h.stopping = true
	for _, s := range h.entries {
		s.close(shuttingDown())
	}
}

// closeAll closes every shard and waits for all background work.
func (h *Host) closeAll() {
	h.stop()
	for h.running > 0 {
		(<-h.results)()
	}
}

// spawn runs work in the background and then the function that it returns on the host's loop.
func (h *Host) spawn(work func() (result func())) {
	h.running++
	h.runner.Start(&h.workers, func() {
		result := work()
		h.inLoop(func() {
			h.running--
			result()
		})
	})
}

// changeClosed runs work for a closed copy in the background. If it succeeds, the entry becomes done.
// Otherwise the log is reconciled again after a pause.
func (h *Host) changeClosed(s *shardEntry, ref Ref, what string, work func() error, done shardEntry) {
	if h.cfg.Clock().Before(s.retry.At) {
		h.retryAt(ref.Log, s.retry.At)
		return
	}
	s.changing = true
	h.spawn(func() func() {
		err := work()
		return func() {
			s.changing = false
			h.catalog.dirty[ref.Log] = true
			if err == nil {
				*s = done
				return
			}
			h.log.Error(what+" failed; retrying", "log", ref.Log, "shard", ref.Shard, "error", err)
			s.retry.Later(h.cfg.Clock(), replicaloop.MaxBackoff, err)
		}
	})
}
