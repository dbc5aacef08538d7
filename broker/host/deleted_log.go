// SPDX-License-Identifier: Apache-2.0

package host

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"time"

	"margay.dev/storage"
	"margay.dev/storage/tier"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// A deletion returns once every broker that the control plane hears has applied it. A broker that is
// cut off keeps serving the log, because it cannot tell that from an outage. The deletion does not
// cover the records that it acknowledges meanwhile, so it must not delete them (S11):
//
//  1. [Shard.noteUnvouched] durably notes the sequence of the first record that a shard appends while
//     the control plane does not vouch for the broker's catalog.
//  2. Once it vouches again, [Host.resolveUnvouched] removes the notes of the logs that still exist.
//  3. If a log with a note is deleted, [Host.keepUnvouched] first copies the batches from that sequence
//     on to lost/.
//
// No step compares clocks. A log that was not written during a loss of contact has no note, and its
// deletion frees all its space.

// resolvePoll is how often the host checks whether notes can be removed.
const resolvePoll = time.Second

// vouched reports whether no log can have been deleted without this broker's knowledge. c may be nil.
func (c *Cluster) vouched() bool {
	return c == nil || c.cfg.CatalogVouched == nil || c.cfg.CatalogVouched()
}

// noteUnvouched must succeed before the batches in eff are written. A memory log promises no durability.
func (s *Shard) noteUnvouched() error {
	c := s.retention.guard.cluster
	if s.cfg.Memory || c.vouched() {
		return nil
	}
	first := slices.IndexFunc(s.eff.Append, isPublished)
	if first < 0 {
		return nil
	}
	return c.unvouched.Add(s.Ref, s.eff.Append[first].Sequence(), func() {
		wait.Signal(c.woken) // so that the host starts to poll
		s.inbox.wake.mayBlock()
	})
}

// isPublished reports whether a batch holds records that a client sent.
func isPublished(b batch.Batch) bool { return b.HasOffsets() && !b.IsExpired() || b.IsStaged() }

// resolveUnvouched removes the notes of the logs that no deletion can have preceded.
func (h *Host) resolveUnvouched() {
	c := h.cfg.Cluster
	if c == nil || c.unvouched.Len() == 0 || !c.vouched() {
		return
	}
	err := c.unvouched.RemoveFunc(func(ref Ref) bool {
		l := h.catalog.logs[ref.Log]
		deleted := l != nil && l.log.Deleted && !l.removed
		// Ask again, because a shard that has lost contact since then relies on its note.
		return !deleted && c.vouched()
	})
	if err != nil { // the next start removes them
		h.log.Warn("cannot record that logs are confirmed", "error", err)
	}
}

// keepUnvouched reports whether the closed shards of a deleted log have no note left. If one has, it
// starts to keep that shard's records, and the log is reconciled again afterwards.
func (h *Host) keepUnvouched(l *control.Log) (done bool) {
	c := h.cfg.Cluster
	if c == nil {
		return true
	}
	for shard := range uint32(l.Shards) {
		ref := Ref{Log: l.ID, Shard: shard}
		from, noted := c.unvouched.From(ref)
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
	c := h.cfg.Cluster
	kept, err := h.store.copyTail(ref, l, from)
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
		c.reportKept(control.Loss{Shard: ref, Node: h.cfg.Node, Reason: reason})
	}
	if err := c.unvouched.Remove(ref); err != nil { // a deletion must free space on a full disk
		h.log.Warn("cannot record that records are kept", "error", err)
	}
	return nil
}

// copyTail copies a closed shard's batches from a sequence on to lost/. It returns a description of the
// entry, or "" if there are no such batches.
func (st *logStore) copyTail(ref Ref, l *control.Log, from uint64) (kept string, err error) {
	d, _, err := st.open(st.options(ref, l), nil)
	if d == nil {
		return "", err
	}
	defer st.descriptors.Release()
	defer func() { err = errors.Join(err, d.Close()) }()
	state := d.State()
	from = max(from, state.StartSequence)
	if from >= state.Length {
		return "", nil
	}
	first, err := firstChange(d, from)
	if first == nil {
		return "", err
	}
	entry, err := st.dir.KeepTail(d, from)
	return fmt.Sprintf("the records from offset %d on are kept in %s/%s", *first, storage.LostName, path.Base(entry)), err
}
