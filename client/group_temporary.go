// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"context"
	"slices"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// A shard that has deleted a temporary group keeps no messages for it. So that no consumer misses any unnoticed:
//
//  1. [Queue.Consume] returns only once the consumer has joined every shard. Until then, it may create the
//     group in those that lack it.
//  2. After that, the consumer ends if a shard lacks the group, or has created it again.

// remainderPatience is how long a consumer looks for the remainder of a temporary group before it creates a
// permanent one, which must not wait for an unavailable shard.
const remainderPatience = 250 * time.Millisecond

// EnsureGroup makes [Queue.Consume] call [Group.Ensure] first: a missing group is created with cfg, and one with
// other settings is an [ErrConflict]. With [GroupConfig.DeleteAfter], the group is deleted some time after its
// last consumer has left. The option cannot be combined with [MustExist].
func EnsureGroup(cfg GroupConfig) ConsumeOption {
	return consumeOption(func(c *consumeConfig) { c.ensure = &cfg })
}

// ensureGroup applies [EnsureGroup].
func (g *Consumer) ensureGroup(ctx context.Context) error {
	if g.cfg.ensure == nil {
		return nil
	}
	return g.q.Group(g.group).Ensure(ctx, *g.cfg.ensure)
}

// createAgain creates the group after a join failed with notFound.
func (g *Consumer) createAgain(ctx context.Context, notFound *Error) *Error {
	group := g.q.Group(g.group)
	g.mu.Lock()
	temporary, setUp, shards := g.isTemporary(), g.setUp, len(g.shards)
	g.mu.Unlock()
	switch {
	case temporary && setUp:
		return g.errGroupDeleted()
	case g.cfg.ensure != nil && !setUp:
		return group.create(ctx, g.cfg.ensure)
	case setUp || shards == 1:
		return g.createPermanent(ctx, notFound)
	}
	search := ctx
	if !temporary {
		var cancel context.CancelFunc
		search, cancel = context.WithTimeout(ctx, remainderPatience)
		defer cancel()
	}
	have, err := group.remainder(search, g.log, shards)
	switch {
	case have != nil:
		return group.create(ctx, new(configOf(&have.Settings)))
	case !temporary:
		return g.createPermanent(ctx, notFound)
	case err != nil:
		return err
	}
	return g.errGroupDeleted()
}

func (g *Consumer) createPermanent(ctx context.Context, notFound *Error) *Error {
	if g.cfg.ensure == nil {
		return g.q.Group(g.group).createMissing(ctx, notFound)
	}
	cfg := *g.cfg.ensure // a forced promotion has lost the group
	cfg.From = PlaceEarliest()
	return g.q.Group(g.group).create(ctx, &cfg)
}

// isTemporary reports whether a shard's latest join has found a temporary group. The caller holds mu.
func (g *Consumer) isTemporary() bool {
	return slices.ContainsFunc(g.shards, func(s *consumeShard) bool { return s.created != 0 })
}

func (g *Consumer) errGroupDeleted() *Error {
	return code.New(code.Deleted, "consume %s: the temporary group %s was deleted while this consumer was disconnected from a shard, "+
		"so messages may have been missed", g.q.name, g.group)
}

// explainEnd returns the error with which a failed join ends a running consumer.
func (g *Consumer) explainEnd(err *Error) *Error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if err.Code == code.NotFound && g.setUp && g.isTemporary() {
		return g.errGroupDeleted()
	}
	return err
}

// checkSameGroup returns an error if a join has found another group than earlier ones did, and either group is
// temporary. Otherwise it notes when the group was created. The caller holds mu.
func (g *Consumer) checkSameGroup(ok *wire.Consumed) *Error {
	if len(ok.Created) == 0 && !g.isTemporary() {
		return nil
	}
	if slices.ContainsFunc(g.shards, func(s *consumeShard) bool { return s.Claims().Group != 0 && s.Claims().Group != ok.GroupID }) {
		return g.errGroupDeleted()
	}
	for i, joined := range ok.Shards {
		if int64(joined.Shard) >= int64(len(g.shards)) {
			return code.New(code.Protocol, "consume: the response names the unknown shard %d", joined.Shard)
		}
		s := g.shards[joined.Shard]
		switch {
		case len(ok.Created) == 0: // it was made permanent
			s.created = 0
		case s.created != 0 && s.created != ok.Created[i]:
			return g.errGroupDeleted()
		default:
			s.created = ok.Created[i]
		}
	}
	return nil
}

// finishSetUp waits until the consumer of a temporary group has joined every shard. If that fails, it closes the
// consumer.
func (g *Consumer) finishSetUp(ctx context.Context) *Error {
	for {
		g.mu.Lock()
		missing := slices.IndexFunc(g.shards, func(s *consumeShard) bool { return !s.WasJoined() })
		g.setUp = missing < 0 || !g.isTemporary()
		done, err := g.setUp, g.err
		g.mu.Unlock()
		if done {
			return nil
		}
		if err == nil && ctx.Err() != nil {
			err = code.New(code.Unavailable, "consume %s: cannot join the temporary group %s in shard %d (gave up: %w)",
				g.q.name, g.group, missing, ctx.Err())
		}
		if err != nil {
			g.Close()
			return err
		}
		select {
		case <-g.rest:
		case <-g.over:
		case <-ctx.Done():
		}
	}
}

// Each shard deletes a temporary group by itself, so for a while the group may remain in only some. A client
// that then needs the group creates it in the others again, with the id and settings of that remainder. Another
// id would conflict with it, and deleting it could end a consumer that is still connected.

// Permanent, as [GroupConfig.DeleteAfter], makes a temporary group permanent.
const Permanent time.Duration = -1

// adoptRemainder makes the creation of a temporary group complete an earlier one of that name, if any shard
// still has that.
func (c *command) adoptRemainder(create *wire.GroupCommand) *Error {
	if !create.Settings.Temporary() || len(c.r.lanes) == 1 {
		return nil
	}
	have, err := c.g.remainder(c.ctx, c.r.info.Log, len(c.r.lanes))
	if have == nil {
		return err
	}
	create.GroupID, create.Settings = have.ID, have.Settings
	return nil
}

// remainder returns the group's state in the first shard that has it as a temporary group. If there is none, it
// returns nil, with the error of any shard that did not respond.
func (g *Group) remainder(ctx context.Context, log batch.LogID, shards int) (*wire.GroupInfo, *Error) {
	states, failures := make([]*wire.GroupInfo, shards), make([]*Error, shards)
	_ = together(shards, func(i int) *Error {
		states[i], failures[i] = g.q.groupState(ctx, log, uint32(i), g.name)
		return nil // one shard's failure must not end the other queries
	})
	var failure *Error
	for i, state := range states {
		switch {
		case failures[i] == nil && state.Settings.Temporary():
			return state, nil
		case failures[i] != nil && failures[i].Code != code.NotFound:
			failure = cmp.Or(failure, failures[i])
		}
	}
	return nil, failure
}
