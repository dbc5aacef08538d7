// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	crand "crypto/rand"
	"slices"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

// A shard that is added to a stream has no groups. A group that exists in shard 0 counts as existing
// there too, at the earliest offset. The first consumer, command or query that misses it creates it.

// extend creates the group in added shards, with the id and settings that it has in shard 0. The error
// is [ErrNotFound] if it does not exist there.
func (g *Group) extend(ctx context.Context, log batch.LogID, shards ...uint32) *Error {
	have, err := g.q.groupState(ctx, log, 0, g.name)
	if err != nil {
		return err
	}
	f := wire.GroupCommand{
		Log: log, Group: g.name, Op: wire.GroupCreate, GroupID: have.ID,
		HasSettings: true, Settings: have.Settings, Position: PlaceEarliest().at,
	}
	_, _ = crand.Read(f.ID[:]) // never fails
	return together(len(shards), func(i int) *Error {
		own := f
		own.Shard = shards[i]
		return g.q.c.caller.call(ctx, &own, &wire.GroupDone{})
	})
}

// send sends a command to its shard. If an added shard lacks the group, send creates it first.
func (c *command) send(f *wire.GroupCommand, done *wire.GroupDone) *Error {
	caller := c.g.q.c.caller
	err := caller.call(c.ctx, f, done)
	if err == nil || err.Code != code.NotFound || !isAdded(c.r.info, f.Shard) || f.Group == "" || f.Op == wire.GroupCreate {
		return err
	}
	if f.Op == wire.GroupDelete { // the original shards report whether the group existed
		return nil
	}
	if err := c.g.extend(c.ctx, f.Log, f.Shard); err != nil {
		return err
	}
	return caller.call(c.ctx, f, done)
}

// extendListed creates the groups that byShard lists for shard 0 in the added shards that lack them,
// and reports whether there were any. byShard is parallel to shards.
func (q *Queue) extendListed(ctx context.Context, r *route, shards []uint32, byShard [][]wire.GroupInfo) (extended bool, _ *Error) {
	if r.info.FirstShards == 0 || shards[0] != 0 {
		return false, nil
	}
	for _, group := range byShard[0] {
		var lacking []uint32
		for i, shard := range shards {
			if isAdded(r.info, shard) && !slices.ContainsFunc(byShard[i], func(x wire.GroupInfo) bool { return x.Name == group.Name }) {
				lacking = append(lacking, shard)
			}
		}
		if len(lacking) == 0 {
			continue
		}
		extended = true
		if err := q.Group(group.Name).extend(ctx, r.info.Log, lacking...); err != nil && err.Code != code.NotFound { // or just deleted
			return extended, err
		}
	}
	return extended, nil
}

// extendGroups creates one group, or all if group is empty, in the added shards that lack it.
func (q *Queue) extendGroups(ctx context.Context, group string) *Error {
	r, err := q.resolve(ctx)
	if err == nil && r.info.FirstShards != 0 {
		_, err = q.infos(ctx, group, true, nil)
	}
	return err
}

// addShards starts to consume from the shards below n that the consumer lacks.
func (g *Consumer) addShards(n int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for len(g.shards) < n {
		g.addShard(true)
	}
	g.together = len(g.shards)
	wait.Signal(g.kick)
}

// lackingGroup returns those of the shards that were added and may lack the group. A running consumer
// must ask before its join. A concurrent attempt may create the group just after the refusal, which would
// then pass for a deletion.
func (g *Consumer) lackingGroup(shards []*consumeShard) (lacking []uint32) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, s := range shards {
		if s.mayLackGroup && !s.WasJoined() {
			lacking = append(lacking, s.ID())
		}
	}
	return lacking
}

// extendGroup handles a join that failed with err. If it included shards from [Consumer.lackingGroup],
// extendGroup creates the group there and returns nil, or the reason that it could not.
func (g *Consumer) extendGroup(ctx context.Context, lacking []uint32, err *Error) *Error {
	if err.Code != code.NotFound || len(lacking) == 0 {
		return err
	}
	ctx, done := g.creation.Next(ctx, g.c.router.Waits())
	defer done()
	if err := g.q.Group(g.group).extend(ctx, g.log, lacking...); err != nil {
		return err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, id := range lacking {
		g.shards[id].mayLackGroup = false // another refusal has another cause
	}
	return nil
}
