// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/code"
)

// GroupInfo describes a group across all shards. Each shard is read at a slightly different time.
// Ready, Delayed, InFlight and Dead count unsettled messages, and Totals counts the rest.
type GroupInfo struct {
	Name string
	// ID is random and never reused. Resets counts the times that the group was restarted.
	ID      uint64
	Resets  uint32
	Created time.Time
	Config  GroupConfig
	Paused  bool
	// Throttled reports whether the throttle withholds a ready message in any shard.
	Throttled bool `json:",omitempty"`
	// Ready messages can be delivered now, and Delayed ones when they are due. InFlight messages
	// are held by consumers. Dead counts dead letters.
	Ready, Delayed, InFlight, Dead uint64
	// Exact reports whether Ready and Delayed are counts rather than estimates. See [Counted].
	Exact bool
	// Oldest is the append time of the oldest message that is neither settled nor dead, or zero if
	// there is none.
	Oldest    time.Time
	Totals    GroupTotals
	Consumers []GroupConsumer // set only by [Group.Info]
	Shards    []GroupShard
}

// GroupTotals counts outcomes since the group was created or reset.
type GroupTotals struct {
	Acked, Expired, Cancelled uint64
	// Lost counts messages removed by retention or a trim before the group settled them.
	Lost uint64
	// DeadLettered counts all messages that became dead letters. Redriven and Discarded count those
	// later redelivered or discarded.
	DeadLettered, Redriven, Discarded uint64
	// FailedAttempts counts attempts that did not end with an ack.
	FailedAttempts uint64
	// LostIsUpperBound is set if a group that has or had a filter has losses. They include any messages that
	// were removed before the broker had compared them with the filter.
	LostIsUpperBound bool `json:",omitempty"`
}

// GroupConsumer is a consumer of a group.
type GroupConsumer struct {
	Name     string
	InFlight int
	// Room reports whether the consumer can accept more messages.
	Room bool
}

// GroupShard describes a group in one shard.
type GroupShard struct {
	Shard uint32
	// Start is the log's first offset, Next the lowest unsettled offset, and End the offset after
	// the last deliverable message.
	Start, Next, End               uint64
	Ready, Delayed, InFlight, Dead uint64
	// Held is the reason that delivery is suspended, if it is.
	Held Held
	// Throttled reports whether the throttle withholds a ready message.
	Throttled bool `json:",omitempty"`
}

// Held is a reason why a group delivers nothing in a shard.
type Held = wire.Held

// The reasons.
const (
	HeldNot         = wire.HeldNot
	HeldPaused      = wire.HeldPaused
	HeldRanges      = wire.HeldRanges
	HeldDeadLetters = wire.HeldDead
	HeldParked      = wire.HeldParked
	HeldOpening     = wire.HeldOpening
	HeldKeys        = wire.HeldKeys
)

// infoPage is how many groups are asked for at a time.
const infoPage = 100

// InfoOption configures [Group.Info] and [Queue.Groups].
type InfoOption interface{ applyInfo(f *wire.GroupQuery) }

type infoOption func(f *wire.GroupQuery)

func (o infoOption) applyInfo(f *wire.GroupQuery) { o(f) }

// Counted scans the backlog if necessary to make Ready and Delayed exact. This can be slow.
func Counted() InfoOption { return infoOption(func(f *wire.GroupQuery) { f.Look = true }) }

// Info returns the group's settings and counts, or [ErrNotFound].
func (g *Group) Info(ctx context.Context, opts ...InfoOption) (*GroupInfo, error) {
	if err := checkGroup(g.q.name, g.name); err != nil {
		return nil, err
	}
	all, err := g.q.infos(ctx, g.name, true, opts)
	if err != nil {
		return nil, err
	}
	if len(all) == 0 {
		return nil, code.New(code.NotFound, "queue %s has no group %s", g.q.name, g.name)
	}
	return all[0], nil
}

// Groups returns the settings and counts of all groups, sorted by name.
func (q *Queue) Groups(ctx context.Context, opts ...InfoOption) ([]*GroupInfo, error) {
	all, err := q.infos(ctx, "", true, opts)
	return all, orNil(err)
}

// infos describes one group or all. If partial is set, [WithPartialReads] applies.
func (q *Queue) infos(ctx context.Context, group string, partial bool, opts []InfoOption) ([]*GroupInfo, *Error) {
	ctx, cancel := withTransferTimeout(ctx)
	defer cancel()
	r, err := q.resolve(ctx)
	if err != nil {
		return nil, err
	}
	ask := wire.GroupQuery{Log: r.info.Log, Group: group, Limit: infoPage}
	for _, o := range opts {
		o.applyInfo(&ask)
	}
	shards := firstShards(r.shardCount())
	if partial {
		if shards, err = q.c.readable(ctx, r.info.Log, shards, probeGroups); err != nil {
			return nil, err.InLog(q.name)
		}
	}
	byShard, err := q.queryShards(ctx, r, shards, &ask)
	extended := false
	if err == nil {
		extended, err = q.extendListed(ctx, r, shards, byShard)
	}
	if err == nil && extended {
		byShard, err = q.queryShards(ctx, r, shards, &ask)
	}
	if err != nil {
		q.gone(r, err)
		if q.pub.recreated(ctx, r, err) {
			return q.infos(ctx, group, partial, opts)
		}
		return nil, err.InLog(q.name)
	}
	all := map[string]*GroupInfo{}
	for s, infos := range byShard {
		for i := range infos {
			x := &infos[i]
			if all[x.Name] == nil {
				all[x.Name] = &GroupInfo{Name: x.Name, ID: x.ID, Exact: true, Config: configOf(&x.Settings), Paused: x.Settings.Paused}
			}
			all[x.Name].add(shards[s], x)
		}
	}
	return slices.SortedFunc(maps.Values(all), func(a, b *GroupInfo) int { return strings.Compare(a.Name, b.Name) }), nil
}

// queryShards returns all pages of a query for each of the shards.
func (q *Queue) queryShards(ctx context.Context, r *route, shards []uint32, ask *wire.GroupQuery) ([][]wire.GroupInfo, *Error) {
	byShard := make([][]wire.GroupInfo, len(shards))
	return byShard, together(len(shards), func(i int) *Error {
		own := *ask
		own.Shard = shards[i]
		for {
			var page wire.GroupInfos
			err := q.c.caller.call(ctx, &own, &page)
			if err != nil && err.Code == code.NotFound && mayLackGroups(r.info, own.Shard) {
				return nil // the group may not have been extended to it yet
			}
			if err != nil {
				return err
			}
			byShard[i] = append(byShard[i], page.Infos...)
			if !page.More || len(page.Infos) == 0 {
				return nil
			}
			last := page.Infos[len(page.Infos)-1].Name
			if last <= own.After {
				return code.New(code.Protocol, "list groups: the page after %q does not advance (it ends at %q)", own.After, last)
			}
			own.After = last
		}
	})
}

// add merges one shard's state into g.
func (g *GroupInfo) add(shard uint32, x *wire.GroupInfo) {
	g.Resets = max(g.Resets, x.Resets)
	if t := time.UnixMicro(x.Created); g.Created.IsZero() || t.Before(g.Created) {
		g.Created = t
	}
	g.Ready += x.Ready
	g.Delayed += x.Delayed
	g.InFlight += x.InFlight
	g.Dead += x.Dead
	g.Exact = g.Exact && x.Exact
	g.Throttled = g.Throttled || x.Throttled
	if t := time.UnixMicro(x.OldestAppend); x.OldestAppend != 0 && (g.Oldest.IsZero() || t.Before(g.Oldest)) {
		g.Oldest = t
	}
	t := &g.Totals
	t.Acked += x.Totals.Acked
	t.Expired += x.Totals.Expired
	t.Cancelled += x.Totals.Cancelled
	t.Lost += x.Totals.Lost
	t.LostIsUpperBound = t.LostIsUpperBound || (x.Totals.Lost > 0 && x.Settings.Filter != nil)
	t.DeadLettered += x.Totals.Dead
	t.Redriven += x.Totals.Redriven
	t.Discarded += x.Totals.Discarded
	t.FailedAttempts += x.Totals.Attempts
	for _, c := range x.Consumers {
		i := slices.IndexFunc(g.Consumers, func(o GroupConsumer) bool { return o.Name == c.Name && c.Name != "" })
		if i < 0 {
			g.Consumers = append(g.Consumers, GroupConsumer{c.Name, int(c.InFlight), c.Credit > 0})
			continue
		}
		// Credit is per lane, while the in-flight count is per shard.
		g.Consumers[i].InFlight += int(c.InFlight)
		g.Consumers[i].Room = g.Consumers[i].Room || c.Credit > 0
	}
	slices.SortStableFunc(g.Consumers, func(a, b GroupConsumer) int { return cmp.Compare(a.Name, b.Name) })
	g.Shards = append(g.Shards, GroupShard{
		Shard: shard, Start: x.Start, Next: x.Next, End: x.End, Ready: x.Ready, Delayed: x.Delayed, InFlight: x.InFlight, Dead: x.Dead,
		Held: x.Held, Throttled: x.Throttled,
	})
}

// Message returns a message with its state in the group, without claiming it. If the message is
// settled (acked, cancelled, discarded, expired or deleted), it returns nil and no error. If the
// queue never had the message, or has lost it in a restore, a repair or an accepted loss, the error
// is [ErrNotFound]. It requires the consume grant.
func (g *Group) Message(ctx context.Context, id MessageID) (*QueueRecord, error) {
	m, err := g.message(ctx, id)
	return m, orNil(err.InLog(g.q.name))
}

func (g *Group) message(ctx context.Context, id MessageID) (*QueueRecord, *Error) {
	if err := checkGroup(g.q.name, g.name); err != nil {
		return nil, err
	}
	ctx, cancel := withTransferTimeout(ctx)
	defer cancel()
	r, err := g.q.resolve(ctx)
	if err != nil {
		return nil, err
	}
	if err := g.q.checkShard(ctx, r, id.Shard); err != nil {
		return nil, err
	}
	if err := g.q.extendGroups(ctx, g.name); err != nil {
		return nil, err
	}
	m, err := g.unsettled(ctx, r, id)
	if err != nil && g.q.pub.recreated(ctx, r, err) {
		return g.message(ctx, id)
	}
	if m != nil || err != nil {
		return m, err
	}
	state, err := g.q.groupState(ctx, r.info.Log, id.Shard, g.name)
	if err != nil {
		return nil, err
	}
	if id.Offset >= state.End {
		return nil, code.New(code.NotFound, "queue %s has no message %s", g.q.name, id)
	}
	// The first request also misses a message that was committed or relocated while it ran.
	return g.unsettled(ctx, r, id)
}

// unsettled returns the message if its shard lists it as ready, delayed, in flight or dead. The request is a
// [wire.Browse.Lookup], so it fails for a message that was lost.
func (g *Group) unsettled(ctx context.Context, r *route, id MessageID) (*QueueRecord, *Error) {
	f := findConfig{group: g.name, states: Ready | Delayed | InFlight | Dead, page: 1}
	ask := f.request(r.info.Log, id.Shard)
	if id.Offset > 0 {
		ask.HasAfter, ask.After = true, id.Offset-1
	}
	page, err := g.q.browse(ctx, r, ask)
	if err != nil || len(page.Messages) == 0 || page.Messages[0].Offset != id.Offset {
		return nil, err
	}
	return queueRecord(id.Shard, &page.Messages[0])
}
