// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/group"
	"margay.dev/kafka/internal/groupstore"
)

// Offsets holds offsets by partition.
type Offsets = map[groupstore.Partition]groupstore.Offset

// callForCode is like call, for a request that responds at once with an error code.
func callForCode(ctx context.Context, s *Shard, n groupstore.Name, request func(*actor) int16) int16 {
	code, failure := call(ctx, s, n, func(a *actor, respond func(int16)) { respond(request(a)) })
	return cmp.Or(failure, code)
}

// Join waits until the client is a member of the next generation. It creates the group if necessary.
// If the group has members of the consumer protocol, it fails with INCONSISTENT_GROUP_PROTOCOL.
func (s *Shard) Join(ctx context.Context, n groupstore.Name, r group.JoinRequest) group.JoinResult {
	result, failure := call(ctx, s, n, func(a *actor, respond func(group.JoinResult)) {
		if a.isShare() {
			respond(group.RefusedJoin(errcode.InconsistentGroupProtocol, r.ID))
			return
		}
		c, current := a.core.(*group.Group)
		if !current {
			if a.core.Len() > 0 { // the two cores would each assign all partitions
				respond(group.RefusedJoin(errcode.InconsistentGroupProtocol, r.ID))
				return
			}
			c = group.Restore(a.now, a.successor())
		}
		c.Limits = a.limits()
		c.Join(a.now, r, respond)
		a.adopt(c)
	})
	if failure != errcode.None {
		return group.RefusedJoin(failure, r.ID)
	}
	return result
}

// Sync waits for a member's assignment.
func (s *Shard) Sync(ctx context.Context, n groupstore.Name, r group.SyncRequest) group.SyncResult {
	result, failure := call(ctx, s, n, func(a *actor, respond func(group.SyncResult)) {
		c, current := a.core.(*group.Group)
		if !current {
			respond(group.SyncResult{Code: errcode.UnknownMemberID})
			return
		}
		c.Limits = a.limits()
		c.Sync(a.now, r, a.holdSync(ctx, r.Identity, respond))
		if len(r.Assignments) > 0 { // the histories are stored before any member has a position
			c.Follow(a.now, a.history)
		}
	})
	result.Code = cmp.Or(failure, result.Code)
	return result
}

// Heartbeat renews a classic member's session.
func (s *Shard) Heartbeat(ctx context.Context, n groupstore.Name, who group.Identity) int16 {
	return callForCode(ctx, s, n, func(a *actor) int16 {
		if c, current := a.core.(*group.Group); current {
			return c.Heartbeat(a.now, who)
		}
		return errcode.UnknownMemberID
	})
}

// Leave removes members, and returns a code for each unless the whole request fails.
func (s *Shard) Leave(ctx context.Context, n groupstore.Name, members []group.Identity) ([]int16, int16) {
	return call(ctx, s, n, func(a *actor, respond func([]int16)) {
		codes := make([]int16, len(members))
		for i, who := range members {
			codes[i] = a.core.Leave(a.now, who)
		}
		respond(codes)
	})
}

// Commit stores offsets. It creates the group if necessary.
func (s *Shard) Commit(ctx context.Context, n groupstore.Name, who group.Identity, offsets Offsets) int16 {
	return s.commit(ctx, n, who, offsets, nil)
}

// commit is unconditional if version is nil.
func (s *Shard) commit(ctx context.Context, n groupstore.Name, who group.Identity, offsets Offsets, version *string) int16 {
	return callForCode(ctx, s, n, func(a *actor) int16 {
		code := a.admitCommit(who, offsets)
		if code != errcode.None || len(offsets) == 0 {
			return code
		}
		if version != nil && !a.isUnchanged(*version, offsets) {
			return errcode.InvalidUpdateVersion
		}
		growth := 0
		for p, o := range offsets {
			growth += o.Size()
			if old, ok := a.offsets[p]; ok {
				growth -= old.Size()
			}
		}
		// A commit that only replaces offsets succeeds even over the limit, so that consumers advance.
		left := a.account()
		if growth > max(left.bytes, 0) || (!a.exists && left.groups <= 0) {
			return errcode.InvalidCommitOffsetSize
		}
		a.exists, a.idle = true, 0
		for p, o := range offsets {
			a.setOffset(p, &o)
		}
		if a.transactions.bytes > 0 {
			a.transactions.slots.Supersede(offsets)
			a.countSlots()
		}
		return errcode.None
	})
}

// admitCommit checks that a client may commit the offsets, in a group of either protocol.
func (a *actor) admitCommit(who group.Identity, offsets Offsets) int16 {
	if c, classic := a.core.(*group.Group); classic {
		for _, o := range offsets {
			c.FollowRevoked(a.now, who, o.Topic, a.history)
		}
	}
	return a.core.MayCommit(a.now, who)
}

// Rewind is the result of checking a committed offset against a shard that was rolled back.
type Rewind struct {
	From       groupstore.Offset
	To         int64  // at most From.Offset
	Generation uint64 // generation of the shard, for which To is valid
}

// Rewind replaces offsets unless they have been committed again, and returns all offsets of the group.
// A read-only site does not store the result, so the next fetch repeats the check.
func (s *Shard) Rewind(ctx context.Context, n groupstore.Name, rewinds map[groupstore.Partition]Rewind) (Offsets, int16) {
	return query(ctx, s, n, func(a *actor, respond func(Offsets)) {
		for p, r := range rewinds {
			o, ok := a.offsets[p]
			if !ok || o.Offset != r.From.Offset || o.Generation != r.From.Generation {
				continue // the check says nothing about a later commit
			}
			if r.To != o.Offset {
				o.LeaderEpoch = nil // it is that of a lost record
			}
			o.Offset, o.Generation = r.To, r.Generation
			a.setOffset(p, &o)
		}
		respond(maps.Clone(a.offsets))
	})
}

// Description is a group's state and its current members.
type Description struct {
	State string // empty if the group does not exist, or is a share group
	group.Membership
}

// Describe returns a group's state and members.
func (s *Shard) Describe(ctx context.Context, n groupstore.Name) (Description, int16) {
	return query(ctx, s, n, func(a *actor, respond func(Description)) {
		if a.exists && !a.isShare() {
			respond(Description{a.core.State(), a.core.Current()})
		} else {
			respond(Description{})
		}
	})
}

// Delete removes a group without members, if allowed accepts the topic of each of its offsets. For a
// share group, it fails with INCONSISTENT_GROUP_PROTOCOL.
func (s *Shard) Delete(ctx context.Context, n groupstore.Name, allowed func(topic string) bool) int16 {
	return callForCode(ctx, s, n, func(a *actor) int16 {
		if !a.exists {
			return errcode.GroupIDNotFound
		}
		if a.isShare() {
			return errcode.InconsistentGroupProtocol
		}
		for _, o := range a.offsets {
			if !allowed(o.Topic) {
				return errcode.GroupAuthorizationFailed
			}
		}
		if a.core.State() != group.Empty || a.transactions.open > 0 {
			return errcode.NonEmptyGroup
		}
		a.remove()
		return errcode.None
	})
}

// TopicPartition names a partition as Kafka clients do.
type TopicPartition struct {
	Topic     string
	Partition int32
}

// DeleteOffsets removes offsets, except in the topics that members subscribe to, which it returns.
func (s *Shard) DeleteOffsets(ctx context.Context, n groupstore.Name, partitions map[TopicPartition]bool) (map[string]bool, int16) {
	type result struct {
		subscribed map[string]bool
		code       int16
	}
	r, failure := call(ctx, s, n, func(a *actor, respond func(result)) {
		subscribed, known := subscriptions(a.core.Current())
		switch {
		case !a.exists, a.isShare():
			respond(result{code: errcode.GroupIDNotFound})
		case !known, a.transactions.open > 0:
			respond(result{code: errcode.NonEmptyGroup})
		default:
			for p, o := range a.offsets {
				if partitions[TopicPartition{o.Topic, int32(p.Shard)}] && !subscribed[o.Topic] {
					a.setOffset(p, nil)
				}
			}
			respond(result{subscribed: subscribed})
		}
	})
	return r.subscribed, cmp.Or(failure, r.code)
}

// subscriptions returns the topics that any member subscribes to, and false if they are unknown.
func subscriptions(m group.Membership) (map[string]bool, bool) {
	all := map[string]bool{}
	for _, c := range m.Consumers {
		for _, topic := range c.Subscribed() {
			all[topic] = true
		}
	}
	unknown := slices.ContainsFunc(m.Members, func(member group.Member) bool {
		topics, ok := member.Subscribed(member.Protocols[0].Name)
		for _, topic := range topics {
			all[topic] = true
		}
		return !ok || m.ProtocolType != group.ConsumerProtocol
	})
	return all, !unknown
}

// Version returns the condition for [Shard.CommitIf]. Read it before the offsets on which the commit depends.
func (s *Shard) Version(ctx context.Context, n groupstore.Name) (string, int16) {
	return query(ctx, s, n, func(a *actor, respond func(string)) { respond(a.version()) })
}

// CommitIf is [Shard.Commit] for a group that still has a result of [Shard.Version]. Otherwise it fails with
// INVALID_UPDATE_VERSION.
func (s *Shard) CommitIf(ctx context.Context, n groupstore.Name, who group.Identity, offsets Offsets, version string) int16 {
	return s.commit(ctx, n, who, offsets, &version)
}

// version is the fence, which every write and every new coordinator changes. The offsets themselves would not
// do as a condition, because they can return to an earlier value.
func (a *actor) version() string {
	return fmt.Sprintf("%d.%d", a.stored.Fence.Generation, a.stored.Fence.Version)
}

// isUnchanged reports whether a conditional commit would replace only offsets that its sender has read.
func (a *actor) isUnchanged(version string, offsets Offsets) bool {
	for slot := range a.transactions.slots.Open {
		for p := range slot.Offsets {
			if _, superseded := offsets[p]; superseded {
				return false
			}
		}
	}
	// The fence does not cover the earlier requests of this step yet.
	return version == a.version() && len(a.changed) == 0
}
