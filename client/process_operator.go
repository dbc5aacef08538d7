// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"margay.dev/client/internal/process"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// This file has the operators' calls for a processor, which they identify by its state cache.

const (
	// resumeWait is how long a resume waits for the members to pass the blocks. It outlasts [blockedRetryCap].
	resumeWait = 5 * time.Second
	// resetChunk is the number of states that a reset deletes at once. Even the longest keys fit one batch.
	resetChunk = 500
)

func openProcessor(ctx context.Context, c *Client, state string) (*processorState, error) {
	s := &processorState{}
	if err := s.open(ctx, c.Cache(state)); err != nil {
		return nil, err
	}
	if s.definition.Name == "" {
		return nil, code.New(code.NotFound, "cache %s has no processor", state)
	}
	return s, nil
}

// processorKeys is what a processor's reserved keys say.
type processorKeys struct {
	members []control.ProcessorMember
	entries map[string]Entry // the locks and blocks
	// lowest has the lowest checkpoint of each input shard, without its outputs.
	lowest map[uint32]process.Checkpoint
	shards int // one more than the highest input shard that has a checkpoint
}

func (s *processorState) listKeys(ctx context.Context) (*processorKeys, error) {
	k := &processorKeys{members: []control.ProcessorMember{}, entries: map[string]Entry{}, lowest: map[uint32]process.Checkpoint{}}
	for e, err := range s.cache.List(ctx, Prefix(s.keys().Prefix())) {
		if err != nil {
			return nil, err
		}
		shard, isCheckpoint := s.keys().ShardOfCheckpoint(e.Key)
		switch name, isMember := strings.CutPrefix(e.Key, s.keys().Members()); {
		case isMember:
			since, _ := time.Parse(time.RFC3339, string(e.Value)) // zero means unknown
			k.members = append(k.members, control.ProcessorMember{Name: name, Since: since})
		case isCheckpoint:
			c, err := process.DecodeCheckpoint(e.Value)
			if err != nil {
				return nil, code.New(code.Unsupported, "read key %s of %s: %w", e.Key, s.cache.name, err)
			}
			if old, ok := k.lowest[shard]; !ok || c.Position.Offset < old.Position.Offset {
				k.lowest[shard] = process.Checkpoint{Input: c.Input, Position: c.Position}
			}
			k.shards = max(k.shards, int(shard)+1)
		default:
			e.Value = slices.Clone(e.Value) // its page also holds checkpoints
			k.entries[e.Key] = e
		}
	}
	return k, nil
}

// DescribeProcessor returns the members, positions and blocks of a cache's processor, or [ErrNotFound]. If the
// input cannot be measured, the document says so. The lag counts records whose state is not committed.
func (hook) DescribeProcessor(ctx context.Context, c *Client, state string) (control.ProcessorDocument, error) {
	s, err := openProcessor(ctx, c, state)
	if err != nil {
		return control.ProcessorDocument{}, err
	}
	k, err := s.listKeys(ctx)
	if err != nil {
		return control.ProcessorDocument{}, err
	}
	d := s.definition
	doc := control.ProcessorDocument{Name: d.Name, Input: d.Input, State: s.info.Name, Members: k.members}
	id, offsets, holes, err := c.measure(ctx, d.Input)
	if err != nil {
		doc.LagUnknown = err.Error()
	}
	for _, shard := range firstShards(max(k.shards, len(d.Starts), len(offsets))) {
		at, ok := k.lowest[shard]
		if !ok {
			at = d.First(shard)
		}
		row := control.ProcessorShard{Shard: shard, Offset: at.Position.Offset, Owner: string(k.entries[s.keys().Lock(shard)].Value)}
		if i := slices.IndexFunc(offsets, func(o Offsets) bool { return o.Shard == shard }); i >= 0 {
			from := at.Position.Offset
			if at.Input != id { // the input was recreated
				from = 0
			}
			row.Lag = holes.Records(offsets[i], from, offsets[i].Latest)
		}
		if e, ok := k.entries[s.keys().Blocked(shard)]; ok {
			b := process.DecodeBlock(e.Value)
			row.Blocked = &control.ProcessorBlock{Cause: string(b.Cause), Offset: b.Offset, Reason: b.Reason, Since: e.AppendTime.UTC(), Accepted: b.Accepted}
		}
		doc.Lag += row.Lag
		doc.Shards = append(doc.Shards, row)
	}
	return doc, nil
}

// measure returns what a lag is computed from. It uses at most half of the caller's time, so that the caller
// can still report everything else.
func (c *Client) measure(ctx context.Context, name string) (batch.LogID, []Offsets, Holes, error) {
	patience := actionTimeout
	if deadline, ok := ctx.Deadline(); ok {
		patience = min(patience, time.Until(deadline)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	info, err := c.Info(ctx, name)
	if err != nil {
		return batch.LogID{}, nil, Holes{}, err
	}
	offsets, err := c.Offsets(ctx, name)
	if err != nil {
		return batch.LogID{}, nil, Holes{}, err
	}
	holes, err := c.Holes(ctx, name, offsets)
	if err != nil {
		return batch.LogID{}, nil, Holes{}, err
	}
	return info.ID, offsets, holes, nil
}

// ResumeProcessor accepts the loss behind the blocks at the given positions.
// An owner passes a block only if it meets exactly that one again. If a shard is not blocked at its position,
// or only a repair can end its block, nothing changes and the error is [ErrConflict].
//
// If the processor has members, the call waits a few seconds for them to pass the blocks.
func (hook) ResumeProcessor(ctx context.Context, c *Client, state string, at ...control.ProcessorPosition) error {
	if len(at) == 0 {
		return code.New(code.BadRequest, `resume the processor of %s: "blocks" is empty: list the blocks to pass`, state)
	}
	s, err := openProcessor(ctx, c, state)
	if err != nil {
		return err
	}
	k, err := s.listKeys(ctx)
	if err != nil {
		return err
	}
	var writes []process.Write
	for i, p := range at {
		if slices.Contains(at[:i], p) {
			continue
		}
		e, ok := k.entries[s.keys().Blocked(p.Shard)]
		b := process.DecodeBlock(e.Value)
		if !ok || b.Offset != p.Offset { // otherwise a repeated request would skip the next bad record too
			return code.New(code.Conflict, "resume the processor of %s: shard %d is not blocked at offset %d", state, p.Shard, p.Offset)
		}
		value, ok := b.Accept()
		if !ok {
			return code.New(code.Conflict, "resume the processor of %s: shard %d continues by itself once its cause is repaired: %s", state, p.Shard, b.Reason)
		}
		writes = append(writes, process.Write{Key: e.Key, Value: value, Conditional: true, Version: e.Version, Generation: e.Generation, Reserved: true})
	}
	for i := range writes {
		ack, err := s.write(ctx, writes[i:i+1])
		if err != nil && i > 0 {
			return partlyApplied(err)
		}
		if err != nil {
			return err
		}
		writes[i].Version = ack.Version()
	}
	if len(k.members) > 0 {
		s.awaitChanges(ctx, writes)
	}
	return nil
}

// awaitChanges waits for at most [resumeWait] until no key has the version in its write.
func (s *processorState) awaitChanges(ctx context.Context, writes []process.Write) {
	ctx, cancel := context.WithTimeout(ctx, resumeWait)
	defer cancel()
	for len(writes) > 0 && wait.Sleep(ctx, lockPoll) {
		writes = slices.DeleteFunc(writes, func(w process.Write) bool {
			e, err := s.getOne(ctx, w.Key)
			return err == nil && e.Version != w.Version
		})
	}
}

// ResetProcessor applies a processor's pending effects, deletes its states, and moves it to the input's earliest
// records. It then emits every effect again. While members live, the error is [ErrConflict]. If the call is
// interrupted, the processor may be blocked until it is repeated. If a destination and the state have lost different
// commits, the call records that block and fails with [ErrConflict], until [hook.ResumeProcessor] accepts it.
func (hook) ResetProcessor(ctx context.Context, c *Client, state string) error {
	s, err := openProcessor(ctx, c, state)
	if err != nil {
		return err
	}
	if s.definition.Deleting {
		return s.errDeleting()
	}
	in, failure := c.lookup(ctx, s.definition.Input)
	if failure != nil {
		return failure
	}
	next, failure := s.definitionFromEarliest(ctx, s.definition.Name, in)
	if failure != nil {
		return failure
	}
	owners, err := s.fence(ctx, len(in.Shards))
	if err != nil {
		return err
	}
	if err := s.deleteStates(ctx, owners[0]); err != nil {
		return partlyApplied(code.From(err))
	}
	if err := s.define(ctx, next); err != nil {
		return partlyApplied(err)
	}
	s.rewindCursor(ctx)
	return orNil(partlyApplied(inWaves(len(owners), func(i int) *Error {
		owners[i].Rewind(next)
		return s.drive(ctx, owners[i])
	})))
}

func (s *processorState) deleteStates(ctx context.Context, o *process.Owner) error {
	var keys []string
	for e, err := range s.cache.List(ctx, KeysOnly()) {
		if err != nil {
			return err
		}
		if keys = append(keys, e.Key); len(keys) < resetChunk {
			continue
		}
		o.DeleteStates(keys)
		if err := s.drive(ctx, o); err != nil {
			return err
		}
		keys = keys[:0]
	}
	o.DeleteStates(keys)
	return orNil(s.drive(ctx, o))
}

// DeleteProcessor applies a processor's pending effects, frees its kept producers, and deletes its position. The
// states remain, and no processor starts on them. It fails like [hook.ResetProcessor].
func (hook) DeleteProcessor(ctx context.Context, c *Client, state string) error {
	s, err := openProcessor(ctx, c, state)
	if err != nil {
		return err
	}
	owners, err := s.fence(ctx, len(s.definition.Starts))
	if err != nil {
		return err
	}
	deleting := s.definition
	deleting.Deleting = true
	if err := s.define(ctx, deleting); err != nil {
		return partlyApplied(err)
	}
	if err := s.forgetProducers(ctx, owners); err != nil {
		return partlyApplied(err)
	}
	s.deleteCursor(ctx)
	failure := inWaves(len(owners), func(i int) *Error {
		owners[i].Remove()
		return s.drive(ctx, owners[i])
	})
	if failure == nil { // last, so that an interrupted call can be repeated
		failure = s.define(ctx, s.definition.Deleted())
	}
	return orNil(partlyApplied(failure))
}

func (s *processorState) forgetProducers(ctx context.Context, owners []*process.Owner) *Error {
	highest := map[batch.LogID]process.Destination{}
	for _, o := range owners {
		for _, to := range o.Destinations() {
			if to.Shard >= highest[to.Log].Shard {
				highest[to.Log] = to
			}
		}
	}
	for _, to := range highest {
		limited, cancel := context.WithTimeout(ctx, DefaultRequestTimeout)
		err := code.From(s.c.forgetKept(limited, s.info.Log, to.Log, int(to.Shard)+1))
		cancel()
		if err != nil && !s.c.isGone(ctx, to.Name, to.Log, err) {
			return err.InLog(to.Name)
		}
	}
	return nil
}

// rewindCursor moves the cursor to the definition's start, so that the lag shows while no member runs.
func (s *processorState) rewindCursor(ctx context.Context) {
	s.deleteCursor(ctx) // it cannot move back
	starts := map[uint32]inputPosition{}
	for shard := range uint32(len(s.definition.Starts)) {
		starts[shard] = inputPosition{s.definition.InputID, s.definition.First(shard).Position}
	}
	ctx, cancel := context.WithTimeout(ctx, actionTimeout)
	defer cancel()
	_ = s.writeCursor(ctx, starts) // the first member writes it again
}

// deleteCursor only logs a failure, because the cursor does no more than show a lag.
func (s *processorState) deleteCursor(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, actionTimeout)
	defer cancel()
	if err := s.c.DeleteCursor(ctx, s.definition.Input, s.cursor()); err != nil && !errors.Is(err, ErrNotFound) {
		s.c.cfg.logger.Warn("the processor's cursor was not deleted", "input", s.definition.Input, "cursor", s.cursor(), "error", err)
	}
}

// fence returns a fenced resetter for each input shard, of which there are at least as many as given.
func (s *processorState) fence(ctx context.Context, shards int) ([]*process.Owner, error) {
	k, err := s.listKeys(ctx)
	if err != nil {
		return nil, err
	}
	if len(k.members) > 0 {
		return nil, code.New(code.Conflict, "the processor of %s is running, for example in %s: stop its %d instances first; one that has crashed counts for %v",
			s.cache.name, k.members[0].Name, len(k.members), memberLease)
	}
	owners := make([]*process.Owner, max(shards, k.shards, 1))
	failure := inWaves(len(owners), func(shard int) *Error {
		for retry := s.c.backoff(); ; {
			o := process.NewResetter(s.config(s.definition, s.definition.InputID, uint32(shard)))
			owners[shard] = o
			err := s.drive(ctx, o)
			// Without an error of its own, a restart follows a correction of the checkpoints.
			if end := o.Ended(); end == nil || end.Kind != process.Restart || end.Err != nil || !wait.Sleep(ctx, retry.Next()) {
				return err
			}
		}
	})
	if failure == nil {
		failure = inWaves(len(owners), func(shard int) *Error {
			owners[shard].Fence()
			return s.drive(ctx, owners[shard])
		})
	}
	return owners, orNil(partlyApplied(failure))
}

// drive performs a resetter's actions until it has none. The error is nil if it is idle or has completed.
func (s *processorState) drive(ctx context.Context, o *process.Owner) *Error {
	for actions := o.Actions(); len(actions) > 0; actions = o.Actions() {
		results := make([]process.Result, len(actions))
		_ = inWaves(len(actions), func(i int) *Error {
			results[i] = s.perform(ctx, s.c.cfg.logger, actions[i])
			return nil
		})
		for i, a := range actions {
			o.Done(a, results[i])
		}
	}
	switch end := o.Ended(); {
	case o.Idle(), end.Kind == process.Closed:
		return nil
	case end.Block.Cause == process.CauseDiverged:
		return code.New(code.Conflict, "change the processor of %s: %s: to accept missing or repeated effects, "+
			"run `margay processor resume %[1]s --accept-loss`, and repeat this command", s.cache.name, end.Block.Reason)
	case end.Kind == process.Blocked:
		return code.New(code.From(end.Err).Code, "change the processor of %s: %s: %w", s.cache.name, end.Block.Reason, end.Err)
	case end.Err != nil:
		return code.New(code.From(end.Err).Code, "change the processor of %s: %w; try again", s.cache.name, end.Err)
	}
	return code.New(code.Conflict, "change the processor of %s: its checkpoints were changed concurrently; try again", s.cache.name)
}
