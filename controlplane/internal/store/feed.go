// SPDX-License-Identifier: Apache-2.0

package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"margay.dev/controlplane/catalog"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// Since returns what changed after a version, at a cost proportional to the result. If the version
// is zero, in the future or older than the journal, it returns the whole catalog.
func (st *State) Since(after uint64) brokerapi.Change {
	c := brokerapi.Change{
		Version: st.Head.Version, Cluster: st.Meta.Cluster, Issuer: catalog.Issuer(st.Meta.Cluster), Nodes: st.NodeList(),
		Transactions: st.Transactions, Format: st.Format, NextFormat: st.NextFormat, RestoredVersion: st.Meta.RestoredVersion,
		ReadOnly: st.ReadOnly(),
	}
	for i, n := range c.Nodes {
		c.Nodes[i].Key = st.Member(n.ID).Key
	}
	for _, k := range st.sortedSigningKeys() {
		c.SigningKeys = append(c.SigningKeys, brokerapi.TokenKey{ID: k.ID, Public: bytes.Clone(k.public)})
	}
	var logs []batch.LogID
	var shards []control.ShardRef
	from := st.Head.Version
	for _, d := range slices.Backward(st.journal) {
		if d.to <= after {
			break
		}
		from, logs, shards = d.from, append(logs, d.logs...), append(shards, d.shards...)
		if len(d.access) > 0 {
			c.Access = st.access
		}
	}
	if c.Full = after == 0 || after < from || after > st.Head.Version; c.Full {
		c.Access = st.access
		logs, shards = slices.Collect(maps.Keys(st.Logs)), slices.Collect(maps.Keys(st.Shards))
	}
	slices.SortFunc(logs, brokerapi.CompareLogs)
	for _, id := range slices.Compact(logs) {
		if l, ok := st.Logs[id]; ok {
			c.Logs = append(c.Logs, l.Log)
		} else {
			c.Forgotten = append(c.Forgotten, id)
		}
	}
	slices.SortFunc(shards, brokerapi.CompareShards)
	for _, ref := range slices.Compact(shards) {
		if s, ok := st.Shards[ref]; ok {
			c.Assignments = append(c.Assignments, s.Assignment)
		}
	}
	return c
}

// Snapshot implements catalog.Feed.
func (s *Store) Snapshot(ctx context.Context) (snap brokerapi.Snapshot, err error) {
	err = s.View(ctx, func(st *State) error {
		snap = st.Since(0).Snapshot
		return nil
	})
	return snap, wrap(err, "catalog snapshot")
}

// Changes waits until the catalog's version differs from after and returns the difference.
func (s *Store) Changes(ctx context.Context, after uint64) (c brokerapi.Change, err error) {
	if _, err := s.Wait(ctx, after); err != nil && !errors.Is(err, catalog.ErrVersion) {
		return c, err
	}
	s.Cached(func(st *State) { c = st.Since(after) })
	return c, nil
}

// Wait implements catalog.Feed.
func (s *Store) Wait(ctx context.Context, after uint64) (uint64, error) {
	if s.Head().Version < after {
		if err := s.Refresh(ctx); err != nil {
			return 0, err
		}
	}
	for {
		changed := s.Changed()
		if err := s.usable(ctx); err != nil {
			return 0, err
		}
		switch version := s.Head().Version; {
		case version > after:
			return version, nil
		case version < after:
			return 0, fmt.Errorf("wait for catalog version above %d: %w: the catalog is at %d, so it was restored from an older copy",
				after, catalog.ErrVersion, version)
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// Lead implements catalog.Feed.
func (s *Store) Lead(ctx context.Context, node string, refs []control.ShardRef) (granted []brokerapi.Assignment, err error) {
	err = s.Transact(ctx, func(tx *Tx) error {
		granted = tx.Lead(node, refs)
		return nil
	})
	if err != nil {
		return nil, wrap(err, "assign leader generations to %d shards", len(refs))
	}
	return granted, nil
}

// Lead raises the generation of each one-copy shard in refs that is assigned to node, and returns
// those assignments. Any other shard, and one that elects its own leader, gets none.
func (tx *Tx) Lead(node string, refs []control.ShardRef) []brokerapi.Assignment {
	granted := make([]brokerapi.Assignment, 0, len(refs))
	seen := make(map[control.ShardRef]bool, len(refs))
	for _, ref := range refs {
		a := tx.Shards[ref].Assignment
		if node != "" && a.Leader == node && a.Replication == nil && !a.Elects() && !seen[ref] {
			seen[ref] = true
			a.Generation++
			tx.Assign(a)
			granted = append(granted, a)
		}
	}
	return granted
}

// SetNode implements catalog.Feed.
func (s *Store) SetNode(ctx context.Context, n brokerapi.Node) error {
	return wrap(s.Transact(ctx, func(tx *Tx) error {
		if n.ID == "" {
			return errors.New("an id is required")
		}
		if tx.Nodes[n.ID].Node != n {
			tx.PutNode(Node{Node: n, Registered: tx.Now()})
		}
		return nil
	}), "set node %q", n.ID)
}

// Bind implements catalog.Feed.
func (s *Store) Bind(ctx context.Context, cluster string) error {
	return wrap(s.Transact(ctx, func(tx *Tx) error {
		if cluster == "" {
			return errors.New("a cluster name is required")
		}
		if tx.Meta.Cluster == "" {
			tx.PutMeta(Meta{Cluster: cluster})
		}
		return tx.CheckCluster(cluster)
	}), "bind catalog")
}

// CheckCluster returns catalog.ErrForeign if the catalog is bound to another cluster.
func (st *State) CheckCluster(cluster string) error {
	if have := st.Meta.Cluster; have != "" && have != cluster {
		return fmt.Errorf("the catalog %w cluster: %q, not %q", catalog.ErrForeign, have, cluster)
	}
	return nil
}

// Cluster implements catalog.Feed.
func (s *Store) Cluster(ctx context.Context) (name string, err error) {
	err = s.View(ctx, func(st *State) error {
		name = st.Meta.Cluster
		return nil
	})
	return name, err
}

// kindScraper takes the place of a row's kind for a metrics key, which [brokerapi.Access] lists by its hash.
const kindScraper = "scraper"

// reachesBrokers reports whether a table is part of [brokerapi.Access].
func reachesBrokers(kind string) bool { return kind == kindQuota || kind == kindRevocation }

// AccessSince returns what changed in the Access after a version for which [State.Since] is not full.
func (st *State) AccessSince(after uint64) *brokerapi.AccessDiff {
	var changed []rowID
	for _, d := range slices.Backward(st.journal) {
		if d.to <= after {
			break
		}
		changed = append(changed, d.access...)
	}
	return st.accessDiff(changed)
}

// accessDiff returns the current values of the entries that some rows stand for.
func (st *State) accessDiff(rows []rowID) *brokerapi.AccessDiff {
	diff := &brokerapi.AccessDiff{Revoked: map[string]bool{}, Quotas: map[string]*control.Quota{}, Scrapers: map[string]*time.Time{}}
	for _, row := range rows {
		tenant, name, _ := strings.Cut(row.key, "/")
		switch row.kind {
		case kindRevocation:
			diff.Revoked[name] = st.Revoked(name)
		case kindQuota:
			var limits *control.Quota
			if q := st.Quotas.Of(tenant)[name].Spec; q != (control.Quota{}) {
				limits = &q
			}
			diff.Quotas[path.Join(tenant, name)] = limits
		case kindScraper:
			var expiry *time.Time
			if at, ok := st.scrapers[row.key]; ok {
				expiry = &at
			}
			diff.Scrapers[row.key] = expiry
		}
	}
	return diff
}
