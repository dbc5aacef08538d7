// SPDX-License-Identifier: Apache-2.0

package txncoordinator

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/groupstore"
	"margay.dev/wire/code"
)

const (
	// TenantIDs limits a tenant's transactional ids in each shard.
	TenantIDs = 100_000
	// MinIdle is how long an id without a transaction is safe from being deleted for a new one. A flood of
	// new ids must not delete those of running producers.
	MinIdle = time.Hour

	// countInterval is how long a count of a tenant's ids is used, and how long a search for ids to delete
	// is not repeated if it has found none.
	countInterval = time.Minute
	// maxSpare is how many ids one search keeps for deletion. It reads all of the tenant's.
	maxSpare = 2000
)

// tenantIDs keeps a tenant within its limit in one shard.
type tenantIDs struct {
	turn      chan struct{} // held to use the other fields
	count     int
	countedAt time.Time
	spare     []groupstore.Transactional // to delete, oldest first
	emptyAt   time.Time                  // when a search last found none
}

// admitID counts a new id of a tenant. At the limit, it deletes the tenant's oldest finished id: Flink
// uses each id once. Concurrent requests can exceed the limit slightly.
func (s *Shard) admitID(ctx context.Context, tenant string) int16 {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	t := s.idsOf(tenant)
	select {
	case t.turn <- struct{}{}:
		defer func() { <-t.turn }()
	case <-ctx.Done():
		return errcode.CoordinatorLoadInProgress
	}
	if time.Since(t.countedAt) >= countInterval {
		count, err := s.cfg.Store.CountTransactional(ctx, s.cfg.Index, tenant)
		if err != nil {
			return errcode.CoordinatorLoadInProgress
		}
		t.count, t.countedAt = count, time.Now()
	}
	if t.count < TenantIDs {
		t.count++
		return errcode.None
	}
	switch deleted, err := s.deleteOldest(ctx, tenant, t); {
	case err != nil:
		return errcode.CoordinatorLoadInProgress
	case deleted:
		return errcode.None
	}
	s.cfg.Warn("a tenant has reached its limit of recently used transactional ids: reuse them, as Flink's POOLING strategy does",
		"tenant", tenant, "limit_per_shard", TenantIDs)
	return errcode.TransactionalIDAuthorizationFailed
}

func (s *Shard) idsOf(tenant string) *tenantIDs {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.tenants[tenant] == nil {
		s.tenants[tenant] = &tenantIDs{turn: make(chan struct{}, 1)}
	}
	return s.tenants[tenant]
}

// deleteOldest deletes one of a tenant's ids, and reports whether there was one to delete.
func (s *Shard) deleteOldest(ctx context.Context, tenant string, t *tenantIDs) (deleted bool, err error) {
	for {
		if len(t.spare) == 0 && time.Since(t.emptyAt) >= countInterval {
			if t.spare, err = s.findSpare(ctx, tenant); err != nil {
				return false, err
			}
			if len(t.spare) == 0 {
				t.emptyAt = time.Now()
			}
		}
		if len(t.spare) == 0 {
			return false, nil
		}
		oldest := t.spare[0]
		t.spare = t.spare[1:]
		// The condition fails if the id has been used since the search.
		err = s.cfg.Store.DeleteTransactional(ctx, oldest.Name, oldest.Fence)
		if !errors.Is(err, code.Conflict) {
			return err == nil, err
		}
	}
}

// findSpare returns the oldest ids of a tenant that may be deleted.
func (s *Shard) findSpare(ctx context.Context, tenant string) (spare []groupstore.Transactional, err error) {
	keepOldest := func() {
		slices.SortFunc(spare, func(a, b groupstore.Transactional) int { return cmp.Compare(a.Fence.Version, b.Fence.Version) })
		spare = spare[:min(len(spare), maxSpare)]
	}
	err = s.cfg.Store.EachTransactional(ctx, s.cfg.Index, tenant, "", func(t groupstore.Transactional) {
		// An unfinished transaction would lose its decision.
		if t.Record.Transaction.Unfinished() || time.Since(t.Written) < MinIdle {
			return
		}
		spare = append(spare, t)
		if len(spare) == 2*maxSpare {
			keepOldest()
		}
	})
	if err != nil {
		return nil, err
	}
	keepOldest()
	return spare, nil
}
