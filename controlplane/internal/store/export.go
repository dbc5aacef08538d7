// SPDX-License-Identifier: Apache-2.0

package store

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"margay.dev/controlplane/catalog"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

// exported reports whether a backup keeps a row. It keeps every kind that does not describe
// the current brokers or the catalog's own history, except for the keys that sign tokens.
func exported(kind, key string) bool {
	// These rows make a release refuse the export if it cannot serve the logs. Elections do not matter,
	// because a restore assigns the shards again.
	if kind == kindFeature {
		return key != featureElections
	}
	// These describe this site. A restored or promoted copy is writable, and has no standby yet.
	if kind == kindReadOnly || kind == kindStandby {
		return false
	}
	return !slices.Contains([]string{KindMeta, KindCommit, KindNode, KindShard, KindSigningKey, kindMember, kindInvitation, kindAuthority}, kind)
}

// Export returns the rows that a backup keeps, from one version of the catalog.
func (s *Store) Export(ctx context.Context) (e control.CatalogExport, err error) {
	rows, err := s.loadAll(ctx)
	if err != nil {
		return e, wrap(err, "export catalog")
	}
	for _, r := range rows {
		if exported(r.Kind, r.Key) {
			e.Rows = append(e.Rows, control.CatalogRow{Kind: r.Kind, Key: r.Key, Value: r.Value})
		}
	}
	slices.SortFunc(e.Rows, func(a, b control.CatalogRow) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Key, b.Key))
	})
	// These only rise, so they may come from a later version.
	err = s.View(ctx, func(st *State) error {
		e.Cluster, e.Version, e.Format = st.Meta.Cluster, st.Head.Version, st.RequiredFormat()
		for _, shard := range st.Shards {
			e.Generation = max(e.Generation, shard.Generation)
		}
		return nil
	})
	return e, wrap(err, "export catalog")
}

func (s *Store) loadAll(ctx context.Context) ([]Row, error) {
	if err := s.acquire(ctx); err != nil {
		return nil, err
	}
	defer s.release()
	if err := s.load(ctx); err != nil { // a backend assumes that the store has applied what it loaded
		return nil, err
	}
	rows, _, err := s.backend.Load(ctx, Head{})
	return rows, err
}

// exportedState decodes every row of an export.
func exportedState(e *control.CatalogExport) (*State, error) {
	var rows []Row
	for _, r := range e.Rows {
		if !exported(r.Kind, r.Key) {
			return nil, fmt.Errorf("%w: unexpected row of kind %q", catalog.ErrDamaged, r.Kind)
		}
		rows = append(rows, Row{Kind: r.Kind, Key: r.Key, Value: r.Value})
	}
	st := newState(nil)
	apply, err := st.decode(rows)
	if err != nil {
		return nil, err
	}
	apply()
	return st, nil
}

// ExportedLogs checks that this release can read every row of an export, and returns the logs that
// are not deleted, in order of id.
func ExportedLogs(e *control.CatalogExport) ([]control.Log, error) {
	st, err := exportedState(e)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(st.Since(0).Logs, func(l control.Log) bool { return l.Deleted }), nil
}

// ExportedScrapers returns the metrics keys of an export, as [brokerapi.Access.IsScraper] needs them.
func ExportedScrapers(e *control.CatalogExport) (*brokerapi.Access, error) {
	st, err := exportedState(e)
	if err != nil {
		return nil, err
	}
	return &brokerapi.Access{Scrapers: st.scrapers}, nil
}

// WithoutTrust returns a copy of an export that lacks everything by which a caller or a server could
// authenticate. Roles stay, because they admit no one without a key or a provider.
func WithoutTrust(e *control.CatalogExport) *control.CatalogExport {
	out := *e
	out.Authority = ""
	out.Rows = slices.DeleteFunc(slices.Clone(e.Rows), func(r control.CatalogRow) bool {
		return r.Kind == KindAPIKey || r.Kind == kindProvider
	})
	return &out
}

// MentionsKey reports whether an export has the API key with an id, or its revocation.
func MentionsKey(e *control.CatalogExport, id string) bool {
	revocation := "/" + (&catalog.APIKey{ID: id}).Subject()
	return slices.ContainsFunc(e.Rows, func(r control.CatalogRow) bool {
		return (r.Kind == KindAPIKey && r.Key == id) || (r.Kind == kindRevocation && r.Key == revocation)
	})
}

// PutExported writes the rows of an export other than logs, whatever their kind. It renames the API
// key called own in the default tenant, or leaves it out if newName is empty.
func (tx *Tx) PutExported(rows []control.CatalogRow, own, newName string) error {
	for _, r := range rows {
		id := rowID{r.Kind, r.Key}
		var key catalog.APIKey
		if r.Kind == KindAPIKey {
			if err := json.Unmarshal(r.Value, &key); err != nil {
				return err
			}
		}
		switch {
		case r.Kind == KindLog:
		case key.Name != own || key.Tenant != control.DefaultTenant:
			tx.writes[id] = r.Value
		case newName != "":
			key.Name = newName
			tx.writes[id] = key
		}
	}
	return nil
}

// StoredLogs returns the cluster, the restored version and the logs of a catalog's rows.
func StoredLogs(rows []Row) (brokerapi.Snapshot, error) {
	st := newState(nil)
	apply, err := st.decode(slices.DeleteFunc(rows, func(r Row) bool { return r.Kind != KindMeta && r.Kind != KindLog }))
	if err != nil {
		return brokerapi.Snapshot{}, err
	}
	apply()
	return brokerapi.Snapshot{Cluster: st.Meta.Cluster, RestoredVersion: st.Meta.RestoredVersion, Logs: st.Since(0).Logs}, nil
}
