// SPDX-License-Identifier: Apache-2.0

package store

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"margay.dev/wire/control"
)

// followed reports whether the rows of a kind affect an export. That includes the CA of joined nodes,
// although it lacks the row of their rotation.
func followed(kind string) bool { return exported(kind, "") || kind == kindAuthority }

// digest is a hash of a set, which does not depend on the order of its members.
type digest uint64

func (d *digest) add(member ...any) {
	sum := sha256.Sum256(fmt.Appendln(nil, member...))
	*d += digest(binary.LittleEndian.Uint64(sum[:]))
}

func (d *digest) text() string { return fmt.Sprintf("%016x", uint64(*d)) }

// summary is the result of [Store.Summary] at one head.
type summary struct {
	head   Head
	result control.CatalogHead
}

// Summary describes the current catalog. It reads the whole state once per commit.
func (s *Store) Summary(ctx context.Context) (result control.CatalogHead, err error) {
	err = s.View(ctx, func(st *State) error {
		cached := s.summary.Load()
		if cached == nil || cached.head != st.Head {
			cached = &summary{st.Head, st.summarize()}
			s.summary.Store(cached)
		}
		result = cached.result
		return nil
	})
	return result, wrap(err, "summarize catalog")
}

// Identity returns the cluster's identity as last loaded. It needs no database.
func (s *Store) Identity() (id control.ClusterIdentity) {
	s.Cached(func(st *State) {
		id = control.ClusterIdentity{Cluster: st.Meta.Cluster, RestoredVersion: st.Meta.RestoredVersion}
	})
	return id
}

// summarize must ignore audit entries and the use of keys, or each export would call for the next.
func (st *State) summarize() control.CatalogHead {
	h := control.CatalogHead{Cluster: st.Meta.Cluster, Version: st.Head.Version, Tag: st.Head.Tag, RestoredVersion: st.Meta.RestoredVersion}
	var contents, placement digest
	contents.add(h.Cluster, h.RestoredVersion, st.RequiredFormat(), st.Transactions)
	for id, l := range st.Logs {
		contents.add(id, l.Version, l.Deleted, l.Shards)
	}
	for id, k := range st.apiKeys {
		contents.add(id, k.Name, k.Version)
	}
	for kind, t := range st.tables {
		if followed(kind) {
			t.addTo(&contents)
		}
	}
	for _, shard := range st.Shards {
		h.Generation = max(h.Generation, shard.Generation)
		placement.add(shard.Log, shard.Shard, shard.Leader)
	}
	for id, n := range st.Nodes {
		placement.add(id, n.Address)
	}
	h.Contents, h.Placement = contents.text(), placement.text()
	return h
}

func (t *table[Spec]) addTo(d *digest) {
	for tenant, records := range t.records {
		for name, r := range records {
			d.add(t.kind, tenant, name, r.Version)
		}
	}
}
