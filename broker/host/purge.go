// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"
	"fmt"
	"time"

	"margay.dev/broker/internal/tiering/tierwrite"
)

// purgeAgain is the delay after a failed attempt to delete the objects of a deleted log.
const purgeAgain = 10 * time.Second

// purge is the progress of deleting a deleted log's objects. The host's loop owns it.
type purge struct {
	running, done bool
	retryAt       time.Time
}

// advancePurge starts or retries the deletion of a log's objects, once this broker has removed the log's
// files. It reports whether nothing is left to delete. Otherwise the log is reconciled again later.
//
// Every broker does this once its own uploads have ended, so the last upload is followed by a purge.
func (h *Host) advancePurge(ctx context.Context, l *catalogLog) (done bool) {
	switch p := &l.purge; {
	case !l.log.Tiered || p.done:
		return true
	case p.running:
	case h.stopping: // closeAll waits for the work in flight, so none may begin
	case h.cfg.Clock().Before(p.retryAt):
		h.retryAt(l.log.ID, p.retryAt)
	default:
		p.running = true
		id := l.log.ID
		h.spawn(func() func() {
			kept, err := h.shards.TierWriter.Purge(ctx, id)
			return func() {
				if ctx.Err() == nil {
					h.purgeEnded(l, kept, err)
				}
			}
		})
	}
	return false
}

func (h *Host) purgeEnded(l *catalogLog, kept string, err error) {
	log := h.log.With("log", l.log.ID, "name", l.log.FullName())
	first := l.purge.retryAt.IsZero()
	l.purge = purge{done: err == nil || tierwrite.IsFinal(err), retryAt: h.cfg.Clock().Add(purgeAgain)}
	h.catalog.dirty[l.log.ID] = true
	if !l.purge.done && !l.absent {
		if first {
			log.Warn("deleting the objects of a deleted log failed; retrying", "error", err)
		}
		h.notePurge(l, fmt.Errorf("delete the objects of the deleted log %s: %w", l.log.FullName(), err))
		return
	}
	h.notePurge(l, nil)
	if err != nil {
		log.Warn("the objects of a deleted log stay in the store", "error", err)
	}
	if kept != "" {
		log.Warn("keeping objects of a deleted log that a broker uploaded without contact to the control plane; "+
			"they may hold records that were acknowledged after the deletion", "objects", kept)
	}
}

// notePurge publishes why the objects of a log are not deleted yet. err is nil if nothing remains to do.
func (h *Host) notePurge(l *catalogLog, err error) {
	h.health.mu.Lock()
	defer h.health.mu.Unlock()
	if err == nil {
		delete(h.health.purges, l.log.ID)
		return
	}
	h.health.purges[l.log.ID] = err
}

// purgeFailure returns one of the errors of [Host.notePurge], or nil.
func (h *Host) purgeFailure() error {
	h.health.mu.Lock()
	defer h.health.mu.Unlock()
	for _, err := range h.health.purges {
		return err
	}
	return nil
}
