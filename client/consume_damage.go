// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"slices"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/code"
)

// The first and the longest interval between two checks for damage.
const (
	firstDamageCheck = time.Second
	maxDamageCheck   = time.Minute
)

// allDamaged reports whether every shard was last refused or ended as quarantined.
func (g *Consumer) allDamaged() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return !slices.ContainsFunc(g.shards, func(s *consumeShard) bool { return !s.damaged })
}

// nextOrDamage is next for an application that may wait for more messages before it settles any. A
// broker reports damage only after the messages before it are settled, so the consumer has to ask.
func (g *Consumer) nextOrDamage(ctx context.Context) (*Message, *Error) {
	if ctx.Err() == nil {
		if m, err := g.pull(time.Now()); m != nil || err != nil {
			return m, err
		}
	}
	for wait := firstDamageCheck; g.InFlight() > 0; wait = min(2*wait, maxDamageCheck) {
		found := make(chan *Error, 1)
		waiting, stop := context.WithCancel(ctx)
		check := time.AfterFunc(wait, func() {
			found <- g.findDamage(waiting)
			stop()
		})
		m, err := g.next(waiting)
		stop()
		var damage *Error
		if !check.Stop() {
			damage = <-found
		}
		switch {
		case m != nil || err.Code != code.Cancelled || ctx.Err() != nil:
			return m, err
		case damage != nil:
			return nil, damage
		case g.isOver():
			return g.next(ctx)
		}
	}
	return g.next(ctx)
}

// findDamage returns an error if the next ready message of every shard is in a damaged part of its log.
func (g *Consumer) findDamage(ctx context.Context) (damage *Error) {
	if held := g.InFlight(); held == 0 || held >= g.cfg.maxInFlight {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, DefaultRequestTimeout)
	defer cancel()
	g.mu.Lock()
	shards := g.shards
	g.mu.Unlock()
	for _, s := range shards {
		state, err := g.q.groupState(ctx, g.log, s.ID(), g.group)
		if err == nil && state.Ready > 0 { // without one, browsing would read all delayed messages
			f := findConfig{group: g.group, states: Ready, page: 1}
			err = g.c.caller.call(ctx, f.request(g.log, s.ID()), &wire.Browsed{})
		}
		if err == nil || err.Code != code.Quarantined {
			return nil
		}
		damage = err
	}
	return damage
}
