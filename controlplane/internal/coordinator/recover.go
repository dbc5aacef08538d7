// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"context"
	"fmt"
	"time"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/election"
	"margay.dev/controlplane/identity"
	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// recover merges what a broker knows into a catalog that was restored from a backup, and returns
// the whole result. Until then the broker's other requests are refused, so it does not follow the
// old state.
func (c *Coordinator) recover(ctx context.Context, from caller, r brokerapi.Recovery) (out brokerapi.Changes, err error) {
	if err := checkRecoveryFormat(from.node, &r); err != nil {
		return out, err
	}
	var diverged bool
	var merged store.Head
	err = c.store.Transact(ctx, func(tx *store.Tx) error {
		if err := from.checkMember(tx.State); err != nil { // a merge can delete logs and revoke keys
			return err
		}
		m := merger{
			tx: tx, seen: time.UnixMicro(from.head.Time),
			exists: map[batch.LogID]bool{}, shards: map[control.ShardRef]brokerapi.Assignment{},
		}
		if diverged = !tx.Knows(from.head); diverged {
			m.snapshot(from, &r.Snapshot)
		}
		if tx.RemovesAllSigningKeys() { // brokers have only the public halves of their successors
			k, err := identity.NewSigningKey(tx.Now())
			if err != nil {
				return err
			}
			tx.PutSigningKey(k)
		}
		for _, a := range m.shards {
			tx.Assign(a)
		}
		merged = tx.Result()
		return nil
	})
	if err != nil {
		return out, err
	}
	if diverged {
		c.log.Warn("the catalog is older than a broker's copy; merged that copy", "node", from.node, "version", from.head.Version)
	}
	c.store.Cached(func(st *store.State) {
		if out = (brokerapi.Changes{Head: st.Head, Change: new(st.Since(0))}); !st.Knows(merged) {
			err = refusalError(brokerapi.Diverged) // restored once more
		}
	})
	return out, err
}

// merger merges one broker's snapshot.
type merger struct {
	tx     *store.Tx
	seen   time.Time                                 // when the snapshot's head was committed
	exists map[batch.LogID]bool                      // logs that the merge adds (true) or removes (false)
	shards map[control.ShardRef]brokerapi.Assignment // merged assignments
}

func (m *merger) snapshot(from caller, snap *brokerapi.Snapshot) {
	tx := m.tx
	tx.SkipPast(from.head.Version)
	tx.Record(control.Event{
		Kind: control.EventRestored, Node: from.node,
		Message: fmt.Sprintf("merged version %d from %s into the restored catalog", from.head.Version, from.node),
	})
	// An older snapshot than one merged before would bring deleted logs back.
	newest := from.head.Version > tx.Meta.RecoveredVersion
	if meta := tx.Meta; newest {
		meta.RecoveredVersion, meta.Unconfirmed = from.head.Version, tx.Now()
		tx.PutMeta(meta)
		tx.AuditRestore(nil)
		m.logs(snap)
		if snap.ReadOnly.Version != 0 { // another site may have taken over
			tx.RecoverReadOnly(snap.ReadOnly)
		}
	}
	// The brokers' directories hold what that version permits, so a release without it must stay out.
	tx.RaiseFormat(snap.Format, snap.NextFormat)
	m.addedShards(snap)
	if snap.Access != nil {
		tx.Revoke(snap.Access.Revoked...)
	}
	sinceSnapshot, sinceBackup := m.nodes(snap.Nodes)
	storage := map[batch.LogID]string{}
	for _, l := range snap.Logs {
		storage[l.ID] = l.Storage
	}
	then := election.NewView(snap.Nodes, nil) // the disks that held the snapshot's copies
	for _, seen := range snap.Assignments {
		a, _ := then.Switch(seen)
		a = sinceSnapshot.apply(a, storage[a.Log])
		stored, ok := m.assignment(a.Ref())
		if !ok && !m.exists[a.Log] {
			continue
		}
		stored = sinceBackup.apply(stored, storage[a.Log])
		switch {
		case !ok:
		case seen.Elects():
			a = election.Merge(stored, a)
		case !election.Supersedes(seen, stored):
			a = stored
		}
		m.shards[a.Ref()] = a
	}
}

// restarts maps each broker that has restarted to whether it was also wiped.
type restarts map[string]bool

func (r restarts) apply(a brokerapi.Assignment, storage string) brokerapi.Assignment {
	for _, node := range (store.Shard{Assignment: a}).Holders() {
		if wiped, ok := r[node]; ok {
			a, _ = afterRestart(a, storage, node, wiped)
		}
	}
	return a
}

func (m *merger) logs(snap *brokerapi.Snapshot) {
	tx := m.tx
	ids, names := map[batch.LogID]bool{}, map[catalog.Name]bool{}
	for _, l := range snap.Logs {
		ids[l.ID] = true
		stored, ok := tx.Logs[l.ID]
		switch {
		case stored.Deleted:
			continue
		case l.Deleted:
			var everyone []string
			for _, n := range snap.Nodes {
				everyone = append(everyone, n.ID)
			}
			tx.MarkDeleted(l, everyone...)
			m.exists[l.ID] = false
			continue
		case !ok || (l.Version > stored.Version && l.Shards >= stored.Shards): // a merge never removes shards
			tx.PutLog(store.Log{Log: l})
			m.exists[l.ID] = true
		}
		names[catalog.NameOf(&l)] = true
	}
	// A log that the snapshot lacks was either deleted before the snapshot or created after the
	// restore. It is never marked deleted on that inference: any data stays on disk as an orphan.
	for name, id := range tx.Names {
		if !ids[id] && (names[name] || !tx.Logs[id].CreatedAt.After(m.seen)) {
			tx.RemoveLog(id)
			m.exists[id] = false
			tx.Record(control.Event{
				Kind: control.EventRestored, Log: name.String(),
				Message: fmt.Sprintf("removed log %s, which was deleted or replaced after the backup", id),
			})
		}
	}
}

// addedShards adopts the logs that have more shards in a snapshot than in the catalog. It does so even
// if the catalog's version is higher, because those shards' records would otherwise be unreachable.
func (m *merger) addedShards(snap *brokerapi.Snapshot) {
	for _, l := range snap.Logs {
		stored, known := m.tx.Logs[l.ID]
		_, merged := m.exists[l.ID]
		if known && !merged && !stored.Deleted && !l.Deleted && l.Shards > stored.Shards {
			m.tx.ChangeLog(l)
			m.exists[l.ID] = true
		}
	}
}

// nodes adopts later registrations. It returns the restarts that the snapshot does not know of, and
// those that the catalog does not know of.
func (m *merger) nodes(seen []brokerapi.Node) (sinceSnapshot, sinceBackup restarts) {
	sinceSnapshot, sinceBackup = restarts{}, restarts{}
	for _, n := range seen {
		stored, ok := m.tx.Nodes[n.ID]
		if !ok {
			stored, ok = m.tx.Removed[n.ID]
		}
		switch continues := ok && stored.Incarnation.Continues(n.Incarnation); {
		case continues && stored.Incarnation == n.Incarnation && !stored.Removed:
		case continues || stored.Registered.After(m.seen):
			sinceSnapshot[n.ID] = !continues || stored.Removed
		default:
			sinceBackup[n.ID] = !n.Incarnation.Continues(stored.Incarnation)
			m.tx.PutNode(store.Node{Node: n, Registered: m.seen, Former: stored.Former, Draining: stored.Draining && !stored.Removed})
		}
	}
	return sinceSnapshot, sinceBackup
}

func (m *merger) assignment(ref control.ShardRef) (brokerapi.Assignment, bool) {
	if a, ok := m.shards[ref]; ok {
		return a, true
	}
	exists, merged := m.exists[ref.Log]
	s, ok := m.tx.Shards[ref]
	return s.Assignment, ok && (exists || !merged)
}

// confirmationCheck warns from the merge of a broker's catalog until [Coordinator.ConfirmCatalog].
// Brokers restore only logs, so only an operator can know what else is missing. It returns no check
// at other times.
func (s *clusterState) confirmationCheck() []control.StatusCheck {
	if s.Meta.Unconfirmed.IsZero() {
		return nil
	}
	return []control.StatusCheck{{
		Name: "catalog_confirmed", Advisory: true,
		Reason: "the catalog was lost or rolled back, and brokers restored its logs at " + s.Meta.Unconfirmed.Format(time.RFC3339) +
			"; API keys, roles, providers and quotas may be missing: restore them, then run `margay catalog confirm`",
	}}
}

// ConfirmCatalog ends the warning that the catalog was lost or rolled back, if there is one.
func (c *Coordinator) ConfirmCatalog(ctx context.Context) error {
	return c.store.Transact(ctx, func(tx *store.Tx) error {
		if meta := tx.Meta; !meta.Unconfirmed.IsZero() {
			meta.Unconfirmed = time.Time{}
			tx.PutMeta(meta)
			tx.Record(control.Event{Kind: control.EventRestored, Message: "an operator confirmed the restored catalog"})
		}
		return nil
	})
}
