// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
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
//
// A queue's added shard instead adopts the groups of shard 0 before it serves any request. Shard 0 reports the
// number of shards after each command has committed. Any shard beyond that number will adopt the command's
// result, and the client sends the command to all others. A group that an open shard lacks was therefore deleted
// there, or its creation is unfinished. A query or a command must not bring it back (Q24).

// extendsGroups reports whether clients create a log's groups in the shards that are added to it.
func extendsGroups(info *wire.LogInfo) bool { return info.Keep != wire.KeepUnsettled }

// mayLackGroups reports whether a shard lacks the log's groups until a client extends them.
func mayLackGroups(info *wire.LogInfo, shard uint32) bool {
	return extendsGroups(info) && isAdded(info, shard)
}

// shardCount returns the log's number of shards. It exceeds that of the lanes if a broker has reported more.
func (r *route) shardCount() int { return max(len(r.lanes), int(r.reportedShards.Load())) }

// noteShards raises [route.shardCount] to n.
func (r *route) noteShards(n uint32) {
	for old := r.reportedShards.Load(); n > old && !r.reportedShards.CompareAndSwap(old, n); {
		old = r.reportedShards.Load()
	}
}

// checkShard returns [ErrNotFound] unless the queue has a shard. A message's id can arrive before the news
// that its shard was added, so the route alone cannot refuse it.
func (q *Queue) checkShard(ctx context.Context, r *route, shard uint32) *Error {
	if int64(shard) >= int64(r.shardCount()) {
		info, err := q.c.lookup(ctx, q.name)
		if err != nil {
			return err
		}
		if info.Log == r.info.Log {
			r.noteShards(uint32(len(info.Shards)))
		}
	}
	if int64(shard) >= int64(r.shardCount()) {
		return code.New(code.NotFound, "queue %s has no shard %d", q.name, shard)
	}
	return nil
}

// runOnAll runs a command on every shard, including those that the responses reveal, and returns the number of
// messages affected.
func (c *command) runOnAll(f *wire.GroupCommand) (uint64, *Error) {
	known := c.r.shardCount()
	// An added shard does not know the commands that preceded it, so it would apply the retry of one to a later
	// group of that name. A command that can drop messages therefore needs the group's id from shard 0 first.
	deletes := f.Op == wire.GroupDelete
	if deletes || f.ActsOnBacklog() {
		known = originalShards(c.r.info)
	}
	result, err := c.runOn(f, firstShards(known))
	total := c.r.shardCount()
	if f.ActsOnBacklog() && result.Shards != 0 { // for a retry, these are the shards of the first attempt
		total = max(int(result.Shards), known)
	}
	added := firstShards(total)[known:]
	mayHaveRemainder := deletes && err != nil && err.Code == code.NotFound // after an interrupted deletion
	if len(added) == 0 || (err != nil && !mayHaveRemainder) {
		return result.Count, err
	}
	repeat := *f
	repeat.GroupID = result.GroupID
	rest, failure := c.runOn(&repeat, added)
	return result.Count + rest.Count, cmp.Or(partlyApplied(failure), err)
}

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

// send sends a command to its shard. If a stream's added shard lacks the group, send creates it first.
func (c *command) send(f *wire.GroupCommand, done *wire.GroupDone) *Error {
	if f.Op == wire.GroupDelete && isAdded(c.r.info, f.Shard) {
		if err := c.deleteInAdded(f, done); err != nil && err.Code != code.NotFound {
			return err
		}
		return nil // the original shards report whether the group existed
	}
	caller := c.g.q.c.caller
	err := caller.call(c.ctx, f, done)
	if err == nil {
		c.r.noteShards(done.Shards)
		return nil
	}
	if err.Code != code.NotFound || !mayLackGroups(c.r.info, f.Shard) || f.Group == "" || f.Op == wire.GroupCreate {
		return err
	}
	if err := c.g.extend(c.ctx, f.Log, f.Shard); err != nil {
		return err
	}
	return caller.call(c.ctx, f, done)
}

// deleteInAdded deletes the group in an added shard, and never by its name alone: the refusal of shard 0 may be the
// stored one of an earlier attempt, and the group may have been created since.
func (c *command) deleteInAdded(f *wire.GroupCommand, done *wire.GroupDone) *Error {
	if f.GroupID != 0 {
		if err := c.g.q.c.caller.call(c.ctx, f, done); err == nil || err.Code != code.Conflict {
			return err
		}
	}
	return c.deleteStray(*f)
}

// deleteStray handles an added shard's group that the deletion does not name by its id. If shard 0 has that
// group too, it was created again, and stays. Otherwise an interrupted deletion has left it, and it would conflict
// with every new group of its name.
func (c *command) deleteStray(f wire.GroupCommand) *Error {
	found, err := c.state(f.Shard)
	if err != nil {
		return err
	}
	first, err := c.state(0) // only now, because a group is created there first
	switch {
	case err == nil && first.ID == found.ID:
		return nil
	case err != nil && err.Code != code.NotFound:
		return err
	}
	f.GroupID = found.ID
	_, _ = crand.Read(f.ID[:]) // the shard remembers that it has refused the first id
	return c.g.q.c.caller.call(c.ctx, &f, &wire.GroupDone{})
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
			if mayLackGroups(r.info, shard) && !slices.ContainsFunc(byShard[i], func(x wire.GroupInfo) bool { return x.Name == group.Name }) {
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
	if err == nil && r.info.FirstShards != 0 && extendsGroups(r.info) {
		_, err = q.infos(ctx, group, true, nil)
	}
	return err
}

// addShards starts to consume from the shards below n that the consumer lacks.
func (g *Consumer) addShards(n int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	// In a queue too, the consumer completes an unfinished creation from shard 0, rather than create a group that
	// may just have been deleted. If a queue's shard lacks a temporary group, it may have deleted messages (Q24).
	extends := g.extendsGroups || !g.isTemporary()
	for len(g.shards) < n {
		g.addShard(extends)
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
