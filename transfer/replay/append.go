// SPDX-License-Identifier: Apache-2.0

package replay

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"margay.dev/client"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// This file replays into a stream or a queue.

// appender publishes the records of one shard of the source.
type appender struct {
	*logRun
	shard     *shard
	publisher *client.Publisher
	window    window

	// A record cannot have both a sequence and a dedup id, so those with an id have a publisher without a name.
	withIDs *client.Publisher
	latest  *client.Publisher // publisher of the records in the window
	// hasID maps the shard's dedup ids, each with its key, to whether the target has them. It is nil until the first
	// is needed.
	hasID map[batch.IDHash]bool

	// stored has the highest sequence of earlier runs in each of the target's shards. It is nil if the
	// producer has no name.
	stored []uint64
	// shardKey keeps the records together, and so in order. Unless sameShard is set, a key overrules it.
	shardKey  []byte
	sameShard bool
	// survived reports whether a repair has left an offset in the target. It is nil in other runs.
	survived func(offset uint64) bool
}

func (r *logRun) appendRecords(ctx context.Context, s *shard) (err error) {
	if !s.hasRecords() {
		return nil
	}
	a := &appender{logRun: r, shard: s}
	a.window.count = a.count
	var options []client.PublisherOption
	named := !r.target.Grown() // such a stream refuses a named producer's keys
	if named {
		options = append(options, client.ProducerName(fmt.Sprintf("replay %s/%d %s", r.source.id, s.Shard, r.purpose)))
	}
	a.publisher = r.client.Publisher(r.target.FullName(), options...)
	a.withIDs = r.client.Publisher(r.target.FullName())
	defer func() { err = cmp.Or(err, a.publisher.Close(ctx), a.withIDs.Close(ctx)) }()
	if named {
		if a.stored, err = a.publisher.Sequences(ctx); err != nil {
			return err
		}
	}
	if err := a.chooseShardKey(ctx); err != nil {
		return err
	}
	if r.o.Offsets != nil && r.continued() {
		if err := a.findSurvivors(ctx); err != nil {
			return err
		}
	}
	err = s.records(ctx, r.keep(), func(rec *record) error { return a.publish(ctx, rec) })
	return cmp.Or(err, a.window.drain(ctx))
}

// keep returns the source's setting. If that is unknown, the operator has chosen a target of the same kind.
func (j *job) keep() string { return cmp.Or(j.source.settings, j.target).Keep }

// chooseShardKey finds a shard key of the source's shard. A publisher's shard key is not stored, and a Kafka
// producer may choose any partition, so the records' keys do not show where they belong.
func (a *appender) chooseShardKey(ctx context.Context) error {
	from, to := a.source.settings, a.target
	a.sameShard = from != nil && from.Shards == to.Shards && from.Partitioner == to.Partitioner && !from.Grown() && !to.Grown()
	if to.Keep == control.KeepNewest { // a cache accepts a key only in its home shard
		a.sameShard = false
	}
	for i := 0; ; i++ { // it takes about as many tries as there are shards
		a.shardKey = fmt.Append(nil, i)
		shard, err := a.publisher.ShardOf(ctx, client.Record{ShardKey: a.shardKey})
		if err != nil || shard == a.shard.Shard%uint32(cmp.Or(len(a.stored), to.Shards)) {
			return err
		}
		if err := ctx.Err(); err != nil {
			return err
		}
	}
}

// findSurvivors lets one range span several gaps, and makes an end that is too high harmless.
func (a *appender) findSurvivors(ctx context.Context) error {
	all, err := a.client.Offsets(ctx, a.target.FullName())
	if err != nil {
		return err
	}
	readable := all[a.shard.Shard]
	holes, err := a.client.Holes(ctx, a.target.FullName(), []client.Offsets{readable})
	a.survived = func(offset uint64) bool { return holes.Records(readable, offset, offset+1) > 0 }
	return err
}

func (a *appender) publish(ctx context.Context, stored *record) error {
	var due time.Time
	queue, cache := a.keep() == control.KeepUnsettled, a.target.Keep == control.KeepNewest
	if queue {
		due = a.shard.groups.due(stored.offset)
	}
	rec, live := stored.again(time.Now(), due)
	tick, isTick := rec.Tick()
	switch {
	case a.survived != nil && a.survived(stored.offset):
		a.result.Present++
		return nil
	case queue && a.shard.groups.settled(stored.offset, rec.Key):
		a.result.Settled++
		return nil
	case !live, cache && len(rec.Key) == 0: // a cache refuses such a record, which no get could return
		a.result.Expired++
		return nil
	// The promoted schedule lacks this tick too, and catches up by itself.
	case isTick && !tick.Manual && a.o.After != nil && a.continued():
		a.result.Ticks++
		return nil
	}
	if a.sameShard || (rec.Key == nil && rec.DedupID == "") {
		rec.ShardKey = a.shardKey
	}
	switch present, err := a.present(ctx, &rec, stored.offset+1); {
	case err != nil:
		return err
	case present:
		a.result.Present++
		return nil
	case a.o.DryRun:
		a.result.Stored++
		return nil
	}
	return a.send(ctx, rec, stored.offset+1)
}

// present reports whether the target has a record from an earlier run, or from a client that has sent it again.
func (a *appender) present(ctx context.Context, rec *client.Record, sequence uint64) (bool, error) {
	if a.stored != nil {
		shard, err := a.publisher.ShardOf(ctx, *rec)
		if err != nil {
			return false, err
		}
		if sequence <= a.stored[shard] {
			return true, nil
		}
	}
	if rec.DedupID == "" {
		return false, nil
	}
	if a.hasID == nil {
		if err := a.findIDs(ctx); err != nil {
			return false, err
		}
	}
	return a.hasID[batch.HashID([]byte(rec.DedupID), rec.Key)], nil
}

// findIDs looks for the shard's dedup ids in the target's records, because its dedup window may have passed.
func (a *appender) findIDs(ctx context.Context) error {
	a.hasID = map[batch.IDHash]bool{}
	err := a.shard.records(ctx, a.keep(), func(stored *record) error {
		if id := stored.dedupID(); id != "" {
			a.hasID[batch.HashID([]byte(id), stored.Key)] = false
		}
		return nil
	})
	if err != nil {
		return err
	}
	return a.readTarget(ctx, a.shard, a.sameShard, func(rec *client.Record) {
		if rec.DedupID == "" {
			return
		}
		hash := batch.HashID([]byte(rec.DedupID), rec.Key)
		if _, wanted := a.hasID[hash]; wanted {
			a.hasID[hash] = true
		}
	})
}

func (a *appender) send(ctx context.Context, rec client.Record, sequence uint64) error {
	p := a.publisher
	if rec.DedupID != "" {
		p = a.withIDs
	} else if a.stored != nil {
		rec = rec.With(client.Sequence(sequence))
	}
	// Only one publisher's records stay in order, and a stored sequence must vouch for all earlier records.
	if p != a.latest {
		if err := a.window.drain(ctx); err != nil {
			return err
		}
		a.latest = p
	}
	return a.window.add(ctx, p.PublishAsync(ctx, rec))
}

func (a *appender) count(ack client.Ack, err error) error {
	switch {
	case err != nil:
		return err
	case ack.Duplicate:
		a.result.Present++
	default:
		a.result.Stored++
	}
	return nil
}
