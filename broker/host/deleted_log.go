// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"
	"errors"
	"fmt"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/storage"
	"margay.dev/storage/tier"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// A deletion returns once every broker that the control plane hears has applied it. A broker that is
// cut off keeps serving the log, because it cannot tell that from an outage. The deletion does not
// cover the records that it acknowledges meanwhile, so it must not delete them (S11):
//
//  1. The shard durably notes the sequence of the first record that it appends while
//     the control plane does not vouch for the broker's catalog.
//  2. Once it vouches again, [Host.resolveUnvouched] removes the notes of the logs that still exist.
//  3. If a log with a note is deleted, [Host.keepUnvouched] first copies the batches from that sequence
//     on to lost/.
//
// No step compares clocks. A log that was not written during a loss of contact has no note, and its
// deletion frees all its space.

// resolvePoll is how often the host checks whether notes can be removed.
const resolvePoll = time.Second

// resolveUnvouched removes the notes of the logs that no deletion can have preceded.
func (h *Host) resolveUnvouched() {
	c := h.cluster
	if c == nil || c.Unvouched().Len() == 0 || !c.Vouched() {
		return
	}
	err := c.Unvouched().RemoveFunc(func(ref Ref) bool {
		l := h.catalog.logs[ref.Log]
		deleted := l != nil && l.log.Deleted && !l.removed
		// Ask again, because a shard that has lost contact since then relies on its note.
		return !deleted && c.Vouched()
	})
	if err != nil { // the next start removes them
		h.log.Warn("cannot record that logs are confirmed", "error", err)
	}
}

// keepUnvouched reports whether the closed shards of a deleted log have no note left. If one has, it
// starts to keep that shard's records, and the log is reconciled again afterwards.
func (h *Host) keepUnvouched(l *control.Log) (done bool) {
	c := h.cluster
	if c == nil {
		return true
	}
	for shard := range uint32(l.Shards) {
		ref := Ref{Log: l.ID, Shard: shard}
		from, noted := c.Unvouched().From(ref)
		if !noted {
			continue
		}
		if h.stopping { // closeAll waits for the work in flight, so none may begin
			return false
		}
		s := &shardEntry{changing: true}
		h.entries[ref] = s
		h.spawn(func() func() {
			err := h.keepTail(ref, l, from)
			return func() {
				delete(h.entries, ref)
				if err == nil {
					h.catalog.dirty[l.ID] = true
					return
				}
				h.log.Error("keeping the last records of a deleted log failed; its files stay until that succeeds",
					"log", l.FullName(), "shard", shard, "error", err)
				h.retryAt(l.ID, h.cfg.Clock().Add(maxBackoff))
			}
		})
		return false
	}
	return true
}

// keepTail moves a closed shard's batches from a sequence on to lost/, reports that, and removes the note.
func (h *Host) keepTail(ref Ref, l *control.Log, from uint64) error {
	defer h.disk.BeginRecovery()()
	c := h.cluster
	kept, err := h.store.CopyTail(ref, l, from)
	if err != nil { // the copy is damaged, or there is no space; a rename needs neither
		kept = fmt.Sprintf("the whole copy is kept in %s/%s-%d-0", storage.LostName, ref.Log, ref.Shard)
		if asideErr := h.cfg.Dir.SetAside(ref.Log, ref.Shard, 0); asideErr != nil {
			return errors.Join(err, asideErr)
		}
	}
	if kept != "" && l.Tiered { // see [tierwrite.Writer.Purge]
		kept += ", and any earlier ones that had left the disk are kept in the store under " + tier.ShardPrefix(ref.Log, ref.Shard)
	}
	if kept != "" {
		reason := fmt.Sprintf("%s was deleted while this broker had no contact with the control plane and acknowledged writes to it; %s",
			l.FullName(), kept)
		h.log.Warn(reason, "shard", ref.Shard)
		c.ReportKept(brokerapi.Loss{Shard: ref, Node: h.cfg.Node, Reason: reason})
	}
	if err := c.Unvouched().Remove(ref); err != nil { // a deletion must free space on a full disk
		h.log.Warn("cannot record that records are kept", "error", err)
	}
	return nil
}

// removeFiles deletes the files of a log that the catalog marks as deleted. A log that is merely
// missing from the catalog is never deleted (S11).
func (h *Host) removeFiles(l *catalogLog) {
	if h.cluster != nil && !h.catalog.current { // the mark comes from a saved catalog
		return
	}
	if saver, ok := h.cfg.ControlPlane.(CatalogSaver); ok && saver.SaveAttempted() < l.deletedAt {
		h.retryAt(l.log.ID, h.cfg.Clock().Add(savePoll))
		return
	}
	if done := h.keepUnvouched(l.log); !done {
		return
	}
	if err := h.cfg.Dir.RemoveLog(l.log.ID); err != nil {
		h.log.Error("removing the data of a deleted log failed; retrying", "log", l.log.ID, "error", err)
		h.retryAt(l.log.ID, h.cfg.Clock().Add(maxBackoff))
		return
	}
	h.store.EraseJournalWithin(journalKeepsRemoved)
	if h.cluster != nil {
		h.cluster.ForgetLog(l.log.ID)
	}
	l.removed = true
}

// forget reports to the control plane that this broker has removed the files of deleted logs.
func (h *Host) forget(ctx context.Context, ids []batch.LogID) {
	if len(ids) == 0 {
		return
	}
	h.spawn(func() func() {
		call, cancel := context.WithTimeout(ctx, controlTimeout)
		defer cancel()
		err := h.cfg.ControlPlane.Forget(call, ids...)
		return func() {
			if err == nil || ctx.Err() != nil {
				return
			}
			h.log.Warn("confirming the removal of deleted logs failed; retrying", "error", err)
			for _, id := range ids {
				if l := h.catalog.logs[id]; l != nil {
					l.removed = false
					h.retryAt(id, h.cfg.Clock().Add(controlTimeout))
				}
			}
		}
	})
}
