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
// It returns [PurgePlan.Messages]. To learn whether that is exact, call [Queue.PreparePurge] and
// [PurgePlan.Run] instead. After an error, some shards may be purged.
func (q *Queue) Purge(ctx context.Context) (uint64, error) {
	ctx, cancel := withDefaultTimeout(ctx, DefaultRequestTimeout)
	defer cancel()
	plan, err := q.PreparePurge(ctx)
	if err != nil {
		return 0, err
	}
	if err := plan.Run(ctx); err != nil {
		return 0, err
	}
	return plan.Messages, nil
}

// PurgePlan describes a purge that [Queue.PreparePurge] has prepared.
type PurgePlan struct {
	// Shards lists the shards, which the purge trims to their [Offsets.Latest].
	Shards []Offsets
	// Messages counts those that any group had yet to settle, the dead letters, and those that were kept
	// because no group selects them. A message counts once, however many groups have it.
	Messages uint64
	// Exact is false if Messages is an estimate. That is so while a broker is still comparing the messages with
	// the groups' filters, if the count may include skipped offsets, and if the token may consume only some keys.
	Exact bool

	q *Queue
}

// PreparePurge changes nothing. It counts the messages that [Queue.Purge] would delete now.
func (q *Queue) PreparePurge(ctx context.Context) (*PurgePlan, error) {
	ctx, cancel := withDefaultTimeout(ctx, DefaultRequestTimeout)
	defer cancel()
	// The ends are read once, so that a retry of a trim cannot delete later messages.
	shards, err := q.c.Offsets(ctx, q.name)
	if err != nil {
		return nil, err
	}
	pages, err := q.countBelow(ctx, shards)
	if err != nil {
		return nil, err
	}
	plan := &PurgePlan{Shards: shards, Exact: true, q: q}
	if slices.ContainsFunc(pages, func(page wire.GroupInfos) bool { return !page.Counted }) {
		plan.Exact = false
		plan.Messages, err = q.estimatePurge(ctx, shards, pages)
		if err != nil {
			return nil, err
		}
		return plan, nil
	}
	for _, page := range pages {
		plan.Messages += page.Messages
		plan.Exact = plan.Exact && page.Exact
	}
	return plan, nil
}

// Run deletes the messages that were pushed before the plan was prepared, so it is safe to repeat. After an
// error, some shards may be purged.
func (p *PurgePlan) Run(ctx context.Context) error {
	ctx, cancel := withDefaultTimeout(ctx, DefaultRequestTimeout)
	defer cancel()
	shards := make([]uint32, len(p.Shards))
	for i := range p.Shards {
		shards[i] = p.Shards[i].Shard
	}
	if err := changeShards(shards, func(i int) *Error {
		_, err := p.q.c.Trim(ctx, p.q.name, TrimBeforeOffset(shards[i], p.Shards[i].Latest))
		return AsError(err)
	}); err != nil {
		return err
	}
	return nil
}

// countBelow asks each shard for the number of messages below its end.
func (q *Queue) countBelow(ctx context.Context, shards []Offsets) ([]wire.GroupInfos, error) {
	r, err := q.resolve(ctx)
	if err != nil {
		return nil, err
	}
	pages := make([]wire.GroupInfos, len(shards))
	err = together(len(shards), func(i int) *Error {
		s := shards[i]
		if s.Latest == 0 { // which a query cannot express
			pages[i] = wire.GroupInfos{Counted: true, Exact: true}
			return nil
		}
		return q.c.caller.call(ctx, &wire.GroupQuery{Log: r.info.Log, Shard: s.Shard, Limit: 1, CountBelow: s.Latest}, &pages[i])
	})
	return pages, orNil(err)
}

// estimatePurge serves a token that gets no count. It returns the largest backlog of a group. If all
// groups have a filter, it adds up the backlogs of different filters and the messages that none selects.
func (q *Queue) estimatePurge(ctx context.Context, shards []Offsets, pages []wire.GroupInfos) (n uint64, _ error) {
	groups, err := q.Groups(ctx)
	switch {
	case err != nil:
		return 0, err
	case len(groups) == 0:
		return q.retained(ctx, shards)
	case slices.ContainsFunc(groups, func(g *GroupInfo) bool { return g.Config.Filter == nil }):
		return largestBacklog(groups), nil
	}
	for _, page := range pages {
		n += page.Unmatched
	}
	byFilter := map[string][]*GroupInfo{}
	for _, g := range groups {
		filter := g.Config.Filter.String()
		byFilter[filter] = append(byFilter[filter], g)
	}
	for _, alike := range byFilter {
		n += largestBacklog(alike)
	}
	return n, nil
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
