// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"golang.org/x/sync/errgroup"

	"margay.dev/kafka/internal/groupstore"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// onEachShard calls list for all shards of the groups' cache at once, and joins the results. If it also
// returns an error, some are missing.
func onEachShard[T any](ctx context.Context, o *Operator, list func(store groupstore.Store, shard uint32) ([]T, error)) ([]T, error) {
	store, err := o.store(ctx)
	if err != nil {
		return nil, err
	}
	results := make([][]T, control.KafkaGroupsShards)
	var shards errgroup.Group
	for i := range results {
		shards.Go(func() (err error) {
			results[i], err = list(store, uint32(i))
			return err
		})
	}
	err = shards.Wait()
	return slices.Concat(results...), err
}

// Groups returns the groups of the namespaces that match accepts, by tenant, namespace and name. If it
// also returns an error, some are missing.
func (o *Operator) Groups(ctx context.Context, match func(tenant, namespace string) bool) (all []control.KafkaGroup, err error) {
	stored, err := onEachShard(ctx, o, func(store groupstore.Store, shard uint32) ([]*groupstore.Group, error) {
		return store.ReadMatching(ctx, shard, match)
	})
	all = protocol.ForEachGroup(stored, func(g *groupstore.Group) control.KafkaGroup { return o.describe(ctx, g) })
	slices.SortFunc(all, func(a, b control.KafkaGroup) int {
		return cmp.Or(cmp.Compare(a.Tenant, b.Tenant), cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Name, b.Name))
	})
	return all, err
}

// Names returns the sorted names of a namespace's groups. If it also returns an error, some are missing.
func (o *Operator) Names(ctx context.Context, tenant, namespace string) ([]string, error) {
	listed, err := onEachShard(ctx, o, func(store groupstore.Store, shard uint32) ([]groupstore.Listed, error) {
		return store.List(ctx, shard, tenant, namespace)
	})
	names := make([]string, len(listed))
	for i, l := range listed {
		names[i] = l.Name.Group
	}
	slices.Sort(names)
	return names, err
}

// Named returns those of the named groups that exist, in the same order. If it also returns an error,
// some are missing.
func (o *Operator) Named(ctx context.Context, tenant, namespace string, names []string) (all []control.KafkaGroup, err error) {
	type result struct {
		group control.KafkaGroup
		err   error
	}
	results := protocol.ForEachGroup(names, func(name string) (r result) {
		r.group, r.err = o.Group(ctx, tenant, namespace, name)
		return r
	})
	for _, r := range results {
		switch {
		case r.err == nil:
			all = append(all, r.group)
		case !errors.Is(r.err, code.NotFound): // otherwise it was deleted meanwhile
			err = r.err
		}
	}
	return all, err
}
