// SPDX-License-Identifier: Apache-2.0

package client

import "context"

// Purge permanently deletes every message that was pushed before the call, whether it is ready, delayed, in
// flight or a dead letter. Groups and schedules stay, and the groups count the messages in
// [GroupTotals.Lost]. It requires the manage grant.
//
// It returns the number of messages that the group with the largest backlog had just before, or without a
// group, that the queue had. After an error, some shards may be purged.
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
	return shards, largestBacklog(groups, shards), nil
}

func largestBacklog(groups []*GroupInfo, shards []Offsets) (n uint64) {
	if len(groups) == 0 {
		for i := range shards {
			n += shards[i].Latest - shards[i].Earliest
		}
	}
	for _, g := range groups {
		n = max(n, g.Ready+g.Delayed+g.InFlight+g.Dead)
	}
	return n
}
