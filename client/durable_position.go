// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"context"
	"slices"

	"margay.dev/wire"
	"margay.dev/wire/code"
)

// CommitPosition is like [Subscription.Commit], but stores a token that [Subscription.Position]
// returned earlier. Use it if records are processed after the reader has moved on. It may be called
// from any goroutine, and never moves the cursor back. If another subscription has taken the name,
// the error is [ErrTakenOver].
func (s *Subscription) CommitPosition(ctx context.Context, token string) error {
	p, err := parsePosition(token)
	switch {
	case s.cfg.durable == "":
		return code.New(code.BadRequest, "commit %s: the subscription is not durable", s.name)
	case err != nil:
		return code.New(code.BadRequest, "commit %s: %w", s.name, err)
	case p.log != s.log:
		return code.New(code.BadRequest, "commit %s: the position belongs to another log", s.name)
	}
	shards := s.currentShards()
	at := make([]readPosition, len(p.shards))
	for i, sh := range p.shards {
		if findShard(shards, sh.shard) == nil {
			return code.New(code.BadRequest, "commit %s: the subscription does not read shard %d", s.name, sh.shard)
		}
		at[i] = readPosition{wire.Committing{Shard: sh.shard, Offset: sh.next}, s.commits.cutsBefore(sh)}
	}
	failure := s.store(ctx, at)
	if failure != nil && failure.Code == code.Closed {
		select {
		case <-s.over:
			failure = cmp.Or(s.failure(), failure) // why the subscription ended
		case <-ctx.Done():
		}
	}
	return orNil(failure)
}

// cutsBefore returns the number of truncations that the reader had passed at a position.
func (c *commits) cutsBefore(p shardPosition) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	cuts := c.cuts[p.shard]
	if i := slices.IndexFunc(cuts, func(t truncation) bool { return p.generation <= t.generation }); i >= 0 {
		return i
	}
	return len(cuts)
}
