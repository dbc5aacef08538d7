// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"math"
	"slices"
	"strings"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// This file holds the commands on chosen messages. An empty choice, as from a search without matches, never
// means all messages, and an empty name never means all groups.

// MessageIDs parses the ids by which a user chooses messages. An id may lack its shard only if the queue has
// one, because the same offset is another message in each shard.
func (hook) MessageIDs(ctx context.Context, q *Queue, texts []string) ([]MessageID, error) {
	ids := make([]MessageID, len(texts))
	short := ""
	for i, text := range texts {
		id, err := ParseMessageID(text)
		if err != nil {
			return nil, code.New(code.BadRequest, "message %.60q: want SHARD/OFFSET, or OFFSET if the queue has one shard", text)
		}
		ids[i] = id
		if !strings.Contains(text, "/") {
			short = text
		}
	}
	if short == "" {
		return ids, nil
	}
	info, err := q.c.Info(ctx, q.name)
	if err != nil {
		return nil, err
	}
	if info.Shards > 1 {
		return nil, code.New(code.BadRequest, "message %s: each of the %d shards has its own offsets, so write SHARD/%s", short, info.Shards, short)
	}
	return ids, nil
}

// RedriveOptions configures [Group.Redrive]. Exactly one of Messages and All is required.
type RedriveOptions struct {
	// Messages selects the dead letters.
	Messages []MessageID
	// All selects all of the group's dead letters.
	All bool
	// Rate is the number of messages per second across all shards. Zero means no limit.
	Rate int
}

// Redrive redelivers dead letters with their attempts reset, and returns their number.
func (g *Group) Redrive(ctx context.Context, o RedriveOptions) (uint64, error) {
	if o.Rate < 0 || int64(o.Rate) > math.MaxUint32 {
		return 0, code.New(code.BadRequest, "redrive group %s of %s: rate %d is out of range", g.name, g.q.name, o.Rate)
	}
	if o.All == (len(o.Messages) > 0) {
		return 0, code.New(code.BadRequest, "redrive group %s of %s: want either at least one message id, or RedriveOptions.All", g.name, g.q.name)
	}
	f := &wire.GroupCommand{Op: wire.GroupRedrive, Rate: uint32(o.Rate)}
	if o.All {
		n, err := g.runOnShards(ctx, f)
		return n, orNil(err)
	}
	return g.changeMessages(ctx, f, o.Messages)
}

// Discard settles the given dead letters, and returns their number. If none is given, the error is
// [ErrBadRequest]; see [Group.DiscardAll].
func (g *Group) Discard(ctx context.Context, messages ...MessageID) (uint64, error) {
	if len(messages) == 0 {
		return 0, code.New(code.BadRequest, "discard dead letters of group %s of %s: at least one message id is required; "+
			"to discard all, call DiscardAll", g.name, g.q.name)
	}
	return g.changeMessages(ctx, &wire.GroupCommand{Op: wire.GroupDiscard}, messages)
}

// DiscardAll settles all of the group's dead letters, and returns their number.
func (g *Group) DiscardAll(ctx context.Context) (uint64, error) {
	n, err := g.runOnShards(ctx, &wire.GroupCommand{Op: wire.GroupDiscard})
	return n, orNil(err)
}

// Cancel settles the given messages for this group, except those in flight, and returns the number
// settled.
func (g *Group) Cancel(ctx context.Context, messages ...MessageID) (uint64, error) {
	return g.changeMessages(ctx, &wire.GroupCommand{Op: wire.GroupCancel}, messages)
}

// Reschedule sets the due time of the given messages for this group, except those in flight, and
// returns the number changed. Like a record's delay, the wait may be at most about 285 years.
func (g *Group) Reschedule(ctx context.Context, due time.Time, messages ...MessageID) (uint64, error) {
	if err := checkDue(due); err != nil {
		return 0, err
	}
	return g.changeMessages(ctx, &wire.GroupCommand{Op: wire.GroupReschedule, AtUs: due.UnixMicro()}, messages)
}

// Cancel is like [Group.Cancel] for every group. A message counts once per group.
func (q *Queue) Cancel(ctx context.Context, messages ...MessageID) (uint64, error) {
	n, err := (&Group{q: q}).runOnMessages(ctx, &wire.GroupCommand{Op: wire.GroupCancel}, messages)
	return n, orNil(err)
}

// Reschedule is like [Group.Reschedule] for every group. A message counts once per group.
func (q *Queue) Reschedule(ctx context.Context, due time.Time, messages ...MessageID) (uint64, error) {
	if err := checkDue(due); err != nil {
		return 0, err
	}
	n, err := (&Group{q: q}).runOnMessages(ctx, &wire.GroupCommand{Op: wire.GroupReschedule, AtUs: due.UnixMicro()}, messages)
	return n, orNil(err)
}

func checkDue(due time.Time) error {
	if time.Until(due) > batch.MaxSchedule {
		return code.New(code.BadRequest, "the message must be due within %v", batch.MaxSchedule)
	}
	return nil
}

// changeMessages is [Group.runOnMessages] for exactly one group.
func (g *Group) changeMessages(ctx context.Context, f *wire.GroupCommand, ids []MessageID) (uint64, error) {
	if err := checkGroup(g.q.name, g.name); err != nil {
		return 0, err
	}
	n, err := g.runOnMessages(ctx, f, ids)
	return n, orNil(err)
}

// runOnMessages runs a command on the given messages, split by shard and by the size limit. If g has
// no name, it runs in every group.
func (g *Group) runOnMessages(ctx context.Context, f *wire.GroupCommand, ids []MessageID) (uint64, *Error) {
	if len(ids) == 0 { // to a broker, a redrive or a discard without offsets means all
		return 0, code.New(code.BadRequest, "queue %s: at least one message id is required", g.q.name)
	}
	var order []uint32
	offsets := map[uint32][]uint64{}
	for _, id := range ids {
		if offsets[id.Shard] == nil {
			order = append(order, id.Shard)
		}
		offsets[id.Shard] = append(offsets[id.Shard], id.Offset)
	}
	if f.Rate > 0 {
		// Each command spreads its own messages from the present on, so their rates add up.
		commands := 0
		for _, all := range offsets {
			commands += (len(all) + wire.MaxCommandOffsets - 1) / wire.MaxCommandOffsets
		}
		f.Rate = max(f.Rate/uint32(commands), 1)
	}
	ctx, cancel := withDefaultTimeout(ctx, DefaultRequestTimeout)
	defer cancel()
	if g.name == "" { // the command must reach every group
		if err := g.q.extendGroups(ctx, ""); err != nil {
			return 0, err
		}
	}
	counts := make([]uint64, len(order))
	err := changeShards(order, func(i int) *Error {
		for chunk := range slices.Chunk(offsets[order[i]], wire.MaxCommandOffsets) {
			c, err := g.begin(ctx, f.Op, order[i:i+1])
			if err != nil {
				return err
			}
			own := *f
			own.Offsets = chunk
			done, err := c.ask(order[i], &own)
			c.cancel()
			if err != nil {
				return err
			}
			counts[i] += done.Count
		}
		return nil
	})
	if sum(counts) > 0 { // a shard may have failed after its first commands
		err = partlyApplied(err)
	}
	return sum(counts), err
}
