// SPDX-License-Identifier: Apache-2.0

package tierrecover

import (
	"context"
	"maps"
	"slices"

	"golang.org/x/sync/errgroup"

	"margay.dev/internal/brokerapi"
	"margay.dev/storage/tier"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

func list(ctx context.Context, store tier.Store, prefix string) ([]tier.Object, error) {
	ctx, cancel := wait.WithStallTimeout(ctx, listTimeout)
	defer cancel()
	return store.List(ctx, prefix)
}

// listLogs describes the logs in a store in order of id, or only the given one.
func listLogs(ctx context.Context, store tier.Store, only batch.LogID) ([]brokerapi.StoredLog, error) {
	prefix := ""
	if !only.IsZero() {
		prefix = tier.LogPrefix(only)
	}
	listed, err := list(ctx, store, prefix)
	if err != nil {
		return nil, err
	}
	if len(listed) == 0 { // an unmounted directory must not pass for a store without streams
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		_, err := tier.ReadOwner(ctx, store)
		return nil, err
	}
	logs, described := map[batch.LogID]brokerapi.StoredLog{}, map[batch.LogID][]uint32{}
	for _, o := range listed {
		id, shard, isDescription := tier.ParseDescriptionName(o.Name)
		name, isObject := tier.ParseName(o.Name)
		if part, ok := tier.ParsePart(o.Name); ok {
			name, isObject = part.Name, true
		}
		if isObject {
			id, shard = name.Log, name.Shard
		}
		l := logs[id]
		switch {
		case shard >= control.MaxShards, !isObject && !isDescription:
			continue
		case isObject:
			l.Objects++
			l.Bytes += o.Size
		default:
			described[id] = append(described[id], shard)
		}
		l.ID, l.Shards = id, max(l.Shards, int(shard)+1)
		logs[id] = l
	}
	all := slices.SortedFunc(maps.Values(logs), func(a, b brokerapi.StoredLog) int { return brokerapi.CompareLogs(a.ID, b.ID) })
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallel)
	for i := range all {
		g.Go(func() error { return readSettings(ctx, store, &all[i], described[all[i].ID]) })
	}
	return all, g.Wait()
}

// readSettings adds the latest settings that any of the shards describes.
func readSettings(ctx context.Context, store tier.Store, l *brokerapi.StoredLog, shards []uint32) error {
	all := make([]*description, len(shards))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallelReads)
	for i, shard := range shards {
		g.Go(func() error {
			d, err := readDescription(ctx, store, control.ShardRef{Log: l.ID, Shard: shard})
			if d != nil { // without its histories, which may be large
				all[i] = &description{Owner: d.Owner, Written: d.Written, Log: d.Log}
			}
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	var latest *description
	for _, d := range all {
		if d != nil && d.supersedes(latest) {
			latest = d
		}
	}
	if latest != nil {
		l.Settings = &latest.Log
		l.Shards = max(l.Shards, latest.Log.Shards)
	}
	return nil
}
