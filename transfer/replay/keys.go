// SPDX-License-Identifier: Apache-2.0

package replay

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"margay.dev/client"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
	"margay.dev/wire/topic"
)

// This file replays into a log that keeps each key's newest record. An old value must never replace a newer one.

// keysPerGet bounds the records that wait for the versions of their keys.
const keysPerGet = 64

// putter publishes the newest record of each key.
type putter struct {
	*logRun
	publisher *client.Publisher
	window    window
	changed   map[string]bool // keys that the target has written or deleted in its own history
	waiting   []client.Record // their Offset is the source's
}

func (r *logRun) putKeys(ctx context.Context, shards []*shard) (err error) {
	if err := r.checkNoProcessor(ctx, shards); err != nil {
		return err
	}
	if err := r.skipVersions(ctx, shards); err != nil {
		return err
	}
	p := &putter{logRun: r, publisher: r.client.Publisher(r.target.FullName())}
	defer func() { err = cmp.Or(err, p.publisher.Close(ctx)) }()
	p.window.count = p.count
	for _, s := range shards {
		if !s.hasRecords() {
			continue
		}
		// A log of its own is read once, before any key is put. Its shards need not match the source's.
		if p.changed == nil || r.continued() {
			if err := p.findChanged(ctx, s); err != nil {
				return err
			}
		}
		if err := p.putShard(ctx, s); err != nil {
			return cmp.Or(err, p.window.drain(ctx))
		}
	}
	return p.window.drain(ctx)
}

var errProcessor = errors.New("the cache holds the state of a processor, and a replay would part the states from their " +
	"checkpoints: replay the processor's input instead, and none of its outputs")

// checkpoints matches a processor's checkpoints. Its other reserved keys may outlast it.
const checkpoints = batch.ProcessorPrefix + "+/at/#"

// checkNoProcessor refuses the records if the target has a checkpoint, or would get one. A state must change only in the
// batch of its checkpoint, and a replay puts each key alone.
func (r *logRun) checkNoProcessor(ctx context.Context, shards []*shard) error {
	if !slices.ContainsFunc(shards, (*shard).hasRecords) {
		return nil
	}
	stored, err := r.client.Cache(r.target.FullName()).Count(ctx, client.Pattern(checkpoints))
	if err != nil {
		return err
	}
	if stored > 0 {
		return errProcessor
	}
	live := map[string]bool{}
	for _, s := range shards {
		err := s.records(ctx, control.KeepNewest, func(rec *record) error {
			if topic.Match(checkpoints, rec.Key) {
				live[string(rec.Key)] = rec.Value != nil
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	if slices.Contains(slices.Collect(maps.Values(live)), true) {
		return errProcessor
	}
	return nil
}

// findChanged reads the target's own records. A get would not show that it has deleted a key.
func (p *putter) findChanged(ctx context.Context, s *shard) error {
	p.changed = map[string]bool{}
	return p.readTarget(ctx, s, p.continued(), func(rec *client.Record) { p.changed[string(rec.Key)] = true })
}

func (p *putter) putShard(ctx context.Context, s *shard) error {
	if p.o.After != nil && p.continued() && s.horizon.Offset > s.From {
		s.problem("compaction has removed deletions from before offset %d, so keys that were deleted there may stay", s.horizon.Offset)
	}
	newest, keyless := map[string]uint64{}, 0
	err := s.records(ctx, control.KeepNewest, func(rec *record) error {
		if rec.Key == nil {
			keyless++
		} else {
			newest[string(rec.Key)] = rec.offset
		}
		return nil
	})
	if err != nil {
		return err
	}
	if keyless > 0 {
		s.problem("%d records have no key, which a cache needs: replay them into a stream", keyless)
	}
	err = s.records(ctx, control.KeepNewest, func(stored *record) error {
		if stored.Key == nil || newest[string(stored.Key)] != stored.offset {
			return nil
		}
		rec, live := stored.again(time.Now(), time.Time{})
		if !live { // the value that it had replaced must not stay
			rec = client.Record{Key: rec.Key}
		}
		rec.Offset, rec.DedupID = stored.offset, ""
		p.waiting = append(p.waiting, rec)
		if len(p.waiting) < keysPerGet {
			return nil
		}
		return p.putWaiting(ctx, s)
	})
	if err != nil {
		return err
	}
	return p.putWaiting(ctx, s)
}

func (p *putter) putWaiting(ctx context.Context, s *shard) error {
	var keys []string
	for _, rec := range p.waiting {
		keys = append(keys, string(rec.Key))
	}
	entries, err := p.client.Cache(p.target.FullName()).GetMany(ctx, keys...)
	if err != nil {
		return err
	}
	waiting := p.waiting
	p.waiting = nil
	for _, rec := range waiting {
		current, exists := entries[string(rec.Key)]
		switch {
		case exists == (rec.Value != nil) && string(current.Value) == string(rec.Value) && p.changed[string(rec.Key)]:
			p.result.Present++ // as after an earlier run
		case p.changed[string(rec.Key)], current.Version > p.ownFrom(s):
			p.result.Changed++
		case rec.Value == nil && !exists, current.Version == rec.Offset+1:
			p.result.Present++
		case p.o.DryRun:
			p.result.Stored++
		default:
			if err := p.window.add(ctx, p.publisher.PublishAsync(ctx, rec, client.IfVersion(current.Version))); err != nil {
				return err
			}
		}
	}
	return nil
}

func (p *putter) count(_ client.Ack, err error) error {
	switch {
	case errors.Is(err, client.ErrConflict): // a writer came between the get and the put
		p.result.Changed++
	case err != nil:
		return err
	default:
		p.result.Stored++
	}
	return nil
}
