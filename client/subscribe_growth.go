// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"maps"
	"slices"

	"margay.dev/wire"
)

// A subscription to all shards also reads those that are added to its stream. It reads them from
// offset 0, whatever its own start: all their records are newer than the position that it had. Only a start
// time that is still ahead applies to them too.

// WithAddedShards makes a subscription with [FromOffsets] also read the shards that are added to the
// stream, from their first record. It applies only if the offsets cover all shards that the stream
// had at some time. Other subscriptions to all shards read added ones anyway.
func WithAddedShards() SubscribeOption {
	return subscribeOption(func(s *subscribeConfig) { s.addedShards = true })
}

// givenShardsOnly keeps a subscription to the shards of its position. Opening a durable name in others
// would end the subscriptions that hold it there.
func givenShardsOnly() SubscribeOption {
	return subscribeOption(func(s *subscribeConfig) { s.givenShardsOnly = true })
}

// widen extends a start that covers all the shards that a log once had to those added since. It
// reports whether the subscription is to read shards that are added later too.
func (s *subscribeConfig) widen(info *wire.LogInfo) (follows bool) {
	follows = len(s.shards) == 0 && !s.untilMark
	switch {
	case s.givenShardsOnly:
		return false
	case s.position != nil:
		given := s.position.shards
		if s.position.partial || !wereAll(info, len(given), given[len(given)-1].shard) {
			return false
		}
		s.position = &position{log: s.position.log, shards: slices.Clone(given)} // the option may be used again
		for shard := len(given); shard < len(info.Shards); shard++ {
			s.position.shards = append(s.position.shards, shardPosition{shard: uint32(shard)})
		}
	case s.offsets != nil:
		given := slices.Sorted(maps.Keys(s.offsets))
		if !s.addedShards || len(given) == 0 || !wereAll(info, len(given), given[len(given)-1]) {
			return false
		}
		for shard := len(given); shard < len(info.Shards); shard++ {
			s.offsets[uint32(shard)] = 0
		}
	}
	return follows
}

// wereAll reports whether n different shards, of which last is the highest, may once have been all of a log's.
func wereAll(info *wire.LogInfo, n int, last uint32) bool {
	return n >= originalShards(info) && int(last) == n-1
}

// leavesOutAdded reports whether a subscription to the given shards, in order, reads what once may have
// been the whole log, but no longer is.
func leavesOutAdded(info *wire.LogInfo, shards []uint32) bool {
	n := len(shards)
	return n > 0 && n < len(info.Shards) && wereAll(info, n, shards[n-1])
}

// startAtZero makes an added shard start at its first record. For a durable subscription that is
// like a cursor, so records that retention has removed are reported as a gap.
func (s *Subscription) startAtZero(sh *shardState) {
	sh.start = wire.Start{Shard: sh.id, Kind: wire.StartOffset}
	sh.skipLost = s.cfg.durable != ""
}

// addShards starts to read the shards below n that the subscription lacks.
func (s *Subscription) addShards(n int) {
	s.legs.mu.Lock()
	defer s.legs.mu.Unlock()
	if s.legs.running == 0 { // it has ended, and Close may be waiting
		return
	}
	var added []*shardState
	s.turn.Lock()
	for id := len(s.shards); id < n; id++ {
		sh := &shardState{id: uint32(id)}
		s.startAtZero(sh)
		if !s.resumed {
			sh.notBefore = s.cfg.startTime()
		}
		sh.placeAtStart() // now, because the reader's side belongs to turn
		added = append(added, sh)
	}
	s.shards = slices.Concat(s.shards, added)
	s.turn.Unlock()
	if len(added) > 0 {
		s.spawnLocked(&subscribeLeg{Subscription: s, shards: added})
	}
}

// currentShards returns the shards that the subscription reads. The caller must not modify the result.
func (s *Subscription) currentShards() []*shardState {
	s.turn.Lock()
	defer s.turn.Unlock()
	return s.shards
}

// openingOrder divides the shards of a new subscription. The start of those in later depends on
// whether its durable name is older than they are, which opening the others reveals. Only a token
// also applies to a name that exists.
func (s *Subscription) openingOrder(info *wire.LogInfo) (first, later []*shardState) {
	i := slices.IndexFunc(s.shards, func(sh *shardState) bool { return isAdded(info, sh.id) })
	if i < 0 || s.cfg.durable == "" || s.cfg.hasDurableToken() {
		return s.shards, nil
	}
	return s.shards[:i:i], s.shards[i:]
}

// startAdded chooses the start of added shards in which a durable name may have no cursor yet.
func (s *Subscription) startAdded(ctx context.Context, added []*shardState) *Error {
	existed := s.resumed
	if len(added) == len(s.shards) { // no other shard has been opened
		var list wire.Cursors
		if err := s.c.caller.call(ctx, &wire.CursorList{Log: s.log, HasShard: true}, &list); err != nil {
			return err
		}
		existed = slices.ContainsFunc(list.Cursors, func(x wire.CursorInfo) bool { return x.Name == s.cfg.durable })
	}
	if existed {
		for _, sh := range added {
			s.startAtZero(sh)
		}
	}
	return nil
}
