// SPDX-License-Identifier: Apache-2.0

package tenancy

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/identity"
	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/audit"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

const (
	// maxBacklog bounds the buffered audit entries of each class. Further ones are only counted.
	maxBacklog = 256
	// maxUsesPerFlush bounds the keys that one commit rewrites, because elections wait behind it.
	maxUsesPerFlush = 2000
	usePrecision    = time.Minute
)

// backlog buffers what must not cost a commit each: uses of keys, and audit entries of requests that
// did not change the catalog. The zero value is empty.
type backlog struct {
	flushing sync.Mutex // held throughout a flush

	mu      sync.Mutex
	entries [2][]control.AuditEntry // by class; the brokers' entries are never buffered
	uses    map[string]time.Time    // by key id
	waiter  chan struct{}           // the channel that notEmpty has returned, or nil
}

// notEmpty returns a channel that is closed once the backlog holds anything. It serves one caller.
func (b *backlog) notEmpty() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	waiter := make(chan struct{})
	if b.waiter = waiter; len(b.entries[0])+len(b.entries[1])+len(b.uses) > 0 {
		b.wake()
	}
	return waiter
}

// wake is called with mu held.
func (b *backlog) wake() {
	if b.waiter != nil {
		close(b.waiter)
		b.waiter = nil
	}
}

func (b *backlog) add(e control.AuditEntry) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.wake()
	entries := &b.entries[store.AuditClass(&e)]
	if len(*entries) >= maxBacklog {
		e = control.AuditEntry{Time: e.Time, Action: audit.Overflow, Result: code.Overloaded.Error(), Repeats: e.Repeats}
	}
	for i, old := range *entries {
		old.Time, old.RequestID, old.Repeats = e.Time, e.RequestID, e.Repeats
		if old == e && e.Result != control.AuditOK {
			(*entries)[i].Repeats += 1 + e.Repeats
			return
		}
	}
	*entries = append(*entries, e)
}

func (b *backlog) lastUse(k *catalog.APIKey) time.Time {
	b.mu.Lock()
	defer b.mu.Unlock()
	if t := b.uses[k.ID]; t.After(k.LastUsedAt) {
		return t
	}
	return k.LastUsedAt
}

// take removes the entries, and copies the uses for one flush.
func (b *backlog) take() ([]control.AuditEntry, map[string]time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	entries, uses := slices.Concat(b.entries[:]...), map[string]time.Time{}
	clear(b.entries[:])
	slices.SortStableFunc(entries, func(x, y control.AuditEntry) int { return x.Time.Compare(y.Time) })
	for id, t := range b.uses {
		if uses[id] = t; len(uses) == maxUsesPerFlush {
			break
		}
	}
	return entries, uses
}

// Record buffers an audit entry until the next [Service.Flush].
func (s *Service) Record(e control.AuditEntry) {
	e.Time = s.Wall().UTC()
	s.backlog.add(e)
}

// RecordFromBroker commits a broker's audit entries. It works in a read-only cluster too.
func (s *Service) RecordFromBroker(ctx context.Context, node string, entries []control.AuditEntry) error {
	switch {
	case len(entries) == 0: // the broker only asks whether this release has the route
		return nil
	case len(entries) > audit.MaxBatch:
		return invalid("%d audit entries exceed the limit of %d", len(entries), audit.MaxBatch)
	case slices.ContainsFunc(entries, func(e control.AuditEntry) bool { return e.Key == "" }):
		return invalid("a broker's audit entry requires a key")
	}
	return s.Store.Transact(ctx, func(tx *store.Tx) error {
		tx.AuditFromBroker(node, entries)
		return nil
	})
}

// RecordUse notes that a valid API key was used.
func (s *Service) RecordUse(apiKey string) {
	id, _ := identity.KeyID(apiKey)
	s.recordUse(id)
}

func (s *Service) recordUse(id string) {
	b := &s.backlog
	b.mu.Lock()
	defer b.mu.Unlock()
	b.wake()
	if b.uses == nil {
		b.uses = map[string]time.Time{}
	}
	b.uses[id] = s.Wall().UTC().Truncate(time.Second)
}

// Flush stores the buffered audit entries and uses of keys. If it fails, they stay buffered.
func (s *Service) Flush(ctx context.Context) error {
	b := &s.backlog
	b.flushing.Lock()
	defer b.flushing.Unlock()
	entries, uses := b.take()
	if len(entries)+len(uses) == 0 {
		return nil
	}
	err := s.Store.Transact(ctx, func(tx *store.Tx) error {
		for _, e := range entries {
			tx.Audit(e)
		}
		for id, t := range uses {
			if k, ok := tx.Key(id); ok {
				changed := s.markElsewhere(&k)
				if t.Sub(k.LastUsedAt) >= usePrecision {
					k.LastUsedAt, changed = t, true
				}
				if changed {
					tx.PutKey(k)
				}
			}
		}
		return nil
	})
	if err != nil {
		for _, e := range entries {
			b.add(e)
		}
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	maps.DeleteFunc(b.uses, func(id string, t time.Time) bool { return t.Equal(uses[id]) })
	return nil
}

// Audit returns up to limit entries that the filter selects. If tenant is set, it returns only that
// tenant's, without the identity of callers from outside it.
func (s *Service) Audit(ctx context.Context, tenant string, filter control.AuditFilter, limit int) (control.Page[control.AuditEntry], error) {
	return s.auditPage(ctx, tenant, filter, (*store.State).AuditEntries, filter.After, limit)
}

// NewestAudit is like [Service.Audit], newest first. The entries have an ID below before.
func (s *Service) NewestAudit(
	ctx context.Context, tenant string, filter control.AuditFilter, before uint64, limit int,
) (control.Page[control.AuditEntry], error) {
	return s.auditPage(ctx, tenant, filter, (*store.State).NewestAuditEntries, before, limit)
}

// auditOrder returns up to limit matching entries that follow an ID in its order.
type auditOrder func(st *store.State, id uint64, limit int, match func(*control.AuditEntry) bool) []control.AuditEntry

func (s *Service) auditPage(
	ctx context.Context, tenant string, filter control.AuditFilter, list auditOrder, id uint64, limit int,
) (p control.Page[control.AuditEntry], err error) {
	err = s.viewAudit(ctx, tenant, func(st *store.State, visible func(*control.AuditEntry) bool) {
		p.Items = list(st, id, limit+1, func(e *control.AuditEntry) bool {
			if !visible(e) {
				return false
			}
			shown := shownTo(tenant, *e) // or a filter would reveal the names of operators
			return filter.Matches(&shown)
		})
	})
	if len(p.Items) > limit {
		p.Items, p.Next = p.Items[:limit], strconv.FormatUint(p.Items[limit-1].ID, 10)
	}
	for i, e := range p.Items {
		p.Items[i] = shownTo(tenant, e)
	}
	return p, err
}

// AuditActions returns the distinct actions of the entries that [Service.Audit] would list, in order.
func (s *Service) AuditActions(ctx context.Context, tenant string) ([]string, error) {
	actions := map[string]bool{}
	err := s.viewAudit(ctx, tenant, func(st *store.State, visible func(*control.AuditEntry) bool) {
		st.AuditEntries(0, 1, func(e *control.AuditEntry) bool {
			if visible(e) {
				actions[e.Action] = true
			}
			return false // so that every entry is visited, and none is copied
		})
	})
	return slices.Sorted(maps.Keys(actions)), err
}

// viewAudit stores the buffered entries, and calls f with the test of whether a listing may show an entry.
func (s *Service) viewAudit(ctx context.Context, tenant string, f func(st *store.State, visible func(*control.AuditEntry) bool)) error {
	if err := s.Store.Refresh(ctx); err != nil { // do not queue behind a flush to a frozen database
		return err
	}
	_ = s.Flush(ctx) // a read-only catalog can still be read, and Run reports the failure
	return s.Store.View(ctx, func(st *store.State) error {
		oldest := s.Wall().Add(-time.Duration(st.AuditRetention().MaxAge))
		created := st.Tenants.Of("")[tenant].CreatedAt // an earlier tenant may have had the name
		f(st, func(e *control.AuditEntry) bool {
			if e.Time.Before(oldest) {
				return false
			}
			return tenant == "" || (e.Tenant == tenant && !e.Time.Before(created))
		})
		return requireTenant(st, tenant)
	})
}

// shownTo hides a caller from outside the tenant, unless tenant is empty.
func shownTo(tenant string, e control.AuditEntry) control.AuditEntry {
	if tenant != "" && !strings.HasPrefix(e.Actor, tenant+"/") {
		e.Actor, e.Subject, e.Address = "operator", "", ""
	}
	return e
}

// AuditRetention returns the bounds of the audit log.
func (s *Service) AuditRetention(ctx context.Context) (r control.AuditRetention, err error) {
	err = s.Store.View(ctx, func(st *store.State) error {
		r = st.AuditRetention()
		return nil
	})
	return r, err
}

// SetAuditRetention changes the bounds of the audit log. The next upkeep applies them.
func (s *Service) SetAuditRetention(ctx context.Context, r control.AuditRetention) error {
	if time.Duration(r.MaxAge) < time.Minute {
		return invalid("max_age %v is below the minimum of 1m", r.MaxAge)
	}
	return s.Store.Transact(ctx, func(tx *store.Tx) error {
		tx.SetAuditRetention(r)
		return nil
	})
}
