// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"margay.dev/controlplane/election"
	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

const retryPause = 250 * time.Millisecond

// elector is the state of [Coordinator.Run]. A shard is examined only if its assignment changed, a
// heartbeat mentions it or has stopped doing so, or the state of the brokers changed.
type elector struct {
	head     store.Head
	links    string
	reported []control.ShardRef
}

// Run reacts to heartbeats and catalog changes until ctx ends. It stores all decisions of one round
// in one commit.
func (c *Coordinator) Run(ctx context.Context) {
	var e elector
	var kept keptEvents
	for failing := false; ctx.Err() == nil; {
		heard, changed := c.nextHeartbeat(), c.store.Changed()
		var retry <-chan time.Time
		next, err := c.round(ctx, e)
		if err == nil {
			e, err = next, kept.record(ctx, c)
		}
		if err != nil {
			heard, retry = nil, time.After(retryPause)
			if !failing && ctx.Err() == nil {
				c.log.Warn("cannot store shard assignments; retrying", "error", err)
			}
		}
		failing = err != nil
		select {
		case <-ctx.Done():
		case <-heard:
		case <-changed:
		case <-retry:
		}
	}
}

func (c *Coordinator) round(ctx context.Context, e elector) (next elector, err error) {
	if err := c.advanceFormat(ctx); err != nil {
		return next, err
	}
	var decisions []election.Decision
	c.store.Cached(func(st *store.State) { next, decisions = e.decide(st, c.fleet().live(st)) })
	if len(decisions) == 0 {
		return next, nil
	}
	err = c.reassign(ctx, func(tx *store.Tx) ([]election.Decision, error) {
		next, decisions = e.decide(tx.State, c.fleet().live(tx.State))
		return decisions, nil
	})
	return next, err
}

func (e elector) decide(st *store.State, live fleet) (next elector, decisions []election.Decision) {
	next = elector{head: st.Head, links: links(st, live)}
	view := live.view(st)
	next.reported = view.Reported()
	refs := slices.Concat(next.reported, e.reported)
	switch {
	case next.links != e.links || !st.Knows(e.head):
		refs = slices.Collect(maps.Keys(st.Shards))
	case st.Head != e.head:
		for _, a := range st.Since(e.head.Version).Assignments {
			refs = append(refs, a.Ref())
		}
	}
	slices.SortFunc(refs, brokerapi.CompareShards)
	for _, ref := range slices.Compact(refs) {
		shard, ok := st.Shards[ref]
		if !ok {
			continue
		}
		if d := view.Decide(shard.Assignment); d.Changed {
			decisions = append(decisions, d)
		}
	}
	return next, decisions
}

// links summarizes the inputs of elections that are not specific to a shard.
func links(st *store.State, live fleet) string {
	var b strings.Builder
	for _, n := range st.NodeList() {
		r, ok := live[n.ID]
		fmt.Fprintln(&b, n.ID, n.Incarnation.StartID, ok, r.Stopping, r.Unfit != "", r.storeAccess(), slices.Sorted(slices.Values(r.Unreachable)))
	}
	return b.String()
}
