// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"slices"

	"margay.dev/wire"
)

// Purge permanently deletes every message that was pushed before the call, whether it is ready, delayed, in
// flight or a dead letter. Groups and schedules stay, and the groups count the messages in
// [GroupTotals.Lost]. It requires the manage grant.
//
// It returns the number of messages that the group with the largest backlog had just before, or without a
// group, that the queue had. If all groups have a filter, it adds up the backlogs of different filters and
// the messages that none selects, so overlapping filters make it too high. After an error, some shards may
// be purged.
func (q *Queue) Purge(ctx context.Context) (uint64, error) {
	ctx, cancel := withDefaultTimeout(ctx, DefaultRequestTimeout)
	defer cancel()
	// The ends are read once, so that a retry of a trim cannot delete later messages.
	ends, n, err := q.PlanPurge(ctx)
	if err != nil {
		return 0, err
	}
	shards := make([]uint32, len(ends))
	for i := range ends {
		shards[i] = ends[i].Shard
	}
	if err := changeShards(shards, func(i int) *Error {
		_, err := q.c.Trim(ctx, q.name, TrimBeforeOffset(shards[i], ends[i].Latest))
		return AsError(err)
	}); err != nil {
		return 0, err
	}
	return n, nil
}

// PlanPurge changes nothing. It returns the number that [Queue.Purge] would return now, and the shards, which
// that would trim to their [Offsets.Latest].
func (q *Queue) PlanPurge(ctx context.Context) (shards []Offsets, n uint64, err error) {
	if shards, err = q.c.Offsets(ctx, q.name); err != nil {
		return nil, 0, err
	}
	groups, err := q.Groups(ctx)
	if err != nil {
		return nil, 0, err
	}
	if len(groups) == 0 {
		n, err = q.retained(ctx, shards)
		return shards, n, err
	}
	if slices.ContainsFunc(groups, func(g *GroupInfo) bool { return g.Config.Filter == nil }) {
		return shards, largestBacklog(groups), nil
	}
	if n, err = q.unmatched(ctx); err != nil {
		return nil, 0, err
	}
	byFilter := map[string][]*GroupInfo{}
	for _, g := range groups {
		filter := g.Config.Filter.String()
		byFilter[filter] = append(byFilter[filter], g)
	}
	for _, alike := range byFilter {
		n += largestBacklog(alike)
	}
	return shards, n, nil
}

// unmatched counts the messages that the queue keeps because no group selects them.
func (q *Queue) unmatched(ctx context.Context) (uint64, error) {
	ctx, cancel := withDefaultTimeout(ctx, DefaultRequestTimeout)
	defer cancel()
	r, err := q.resolve(ctx)
	if err != nil {
		return 0, err
	}
	counts := make([]uint64, len(r.lanes))
	err = together(len(counts), func(i int) *Error {
		var page wire.GroupInfos
		err := q.c.caller.call(ctx, &wire.GroupQuery{Log: r.info.Log, Shard: uint32(i), Limit: 1}, &page)
		counts[i] = page.Unmatched
		return err
	})
	return sum(counts), orNil(err)
}

// retained counts the messages in the shards' readable ranges.
func (q *Queue) retained(ctx context.Context, shards []Offsets) (n uint64, _ error) {
	holes, err := q.c.Holes(ctx, q.name, shards)
	if err != nil {
		return 0, err
	}
	for _, s := range shards {
		n += holes.Records(s, s.Earliest, s.Latest)
	}
	return n, nil
}

func largestBacklog(groups []*GroupInfo) (n uint64) {
	for _, g := range groups {
		n = max(n, g.Ready+g.Delayed+g.InFlight+g.Dead)
	}
	return n
}
