// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"context"
	"encoding/binary"
	"math"
	"slices"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/code"
)

const (
	// externalWindow is the number of batches in flight on a lane of an [External]. Each write is a batch
	// of its own, so only pipelining lets writes share a flush.
	externalWindow = 256
	// neighborPatience is how long finished writes wait for the others of their call.
	neighborPatience = time.Second
	// usualTransit is the [Attempt.Transit] that shards allow for anyway. Only a longer one is sent.
	usualTransit = 10 * time.Second
)

// External writes to a log on behalf of external producers: programs that number their own writes, and
// may repeat them through another process. It is safe for concurrent use, and ends with its client.
//
// External, [Attempt] and [ExternalWrite] are not an API. Margay's gateway uses them through [Internal],
// and applications use a [Publisher].
type External struct{ cache *Cache }

// Attempt identifies one attempt of an external producer's write. A shard stores each sequence of a
// producer once. It is also an option of writes to [External.Cache].
type Attempt struct {
	// Producer is the producer's random secret.
	Producer [16]byte
	// Sequence numbers the write, from 1. The producer must not use a sequence while it may still repeat
	// one that is lower by [wire.ExternalSpan] or more.
	Sequence uint64
	// Shards is the number of shards among which the write is placed, or 0 for the number that the log was
	// created with. It must not change once an attempt may be stored. If it is out of date before that,
	// the write fails, and Internal.CurrentShards returns the number to use.
	Shards int
	// Doubt is the time since the first attempt, if an earlier attempt may be stored. Otherwise it is 0.
	// It must rise by at least a millisecond with each attempt, because a shard that has seen one attempt
	// ignores those with less doubt.
	Doubt time.Duration
	// Transit is how long the attempt has taken to arrive, such as the time of a slow upload. A shard
	// adds it when it judges whether it may have forgotten another attempt.
	Transit time.Duration
	// FenceCopies promises that a refused write is repeated only with more Doubt, unless the error is
	// transient. If the write fails for the state of its key, the shard then also refuses a proxy's copy of it.
	FenceCopies bool
}

func (a Attempt) applyPut(o *putOptions)       { o.attempt = &a }
func (a Attempt) applyAdd(o *putOptions)       { o.attempt = &a }
func (a Attempt) applyDelete(o *recordOptions) { o.attempt = &a }

// ExternalWrite is one write of [External.Publish], and its outcome.
type ExternalWrite struct {
	Attempt
	Records []Record
	// Acks and Err are as [Publisher.PublishBatch] returns them.
	Acks []BatchAck
	Err  error

	flights []*flight // the batch of each element of Acks
}

// Cache returns the log as a cache whose writes each take an [Attempt].
func (e *External) Cache() *Cache { return e.cache }

// Touch is like [Cache.Touch] for one attempt of a write. If ttl is 0, it is like [Cache.Persist].
func (e *External) Touch(ctx context.Context, a Attempt, key string, ttl time.Duration) (version uint64, err error) {
	o := putOptions{lives: livesGiven, ttl: ttl}
	if ttl == 0 {
		o.lives = livesForEver
	}
	a.applyPut(&o)
	return e.cache.touch(ctx, key, o)
}

// Publish sends the writes together, and sets the outcome of each. They succeed or fail independently,
// and each is atomic within a shard. If some have finished after a second, the others fail with class
// [Unknown], so that one unavailable shard does not hold up the writes to the rest. Publish modifies the
// records.
func (e *External) Publish(ctx context.Context, writes []ExternalWrite) {
	for i := range writes {
		for k := range writes[i].Records {
			writes[i].Records[k].options.startDeadline()
		}
	}
	p := e.cache.pub
	cached := p.route.Load()
	p.publishExternal(ctx, writes)
	for i := range writes {
		w := &writes[i]
		if w.Err != nil && p.mayRepeatBatch(ctx, cached, w.Records, w.Acks, w.Err) {
			p.publishExternal(ctx, writes[i:i+1])
		}
	}
}

func (p *Publisher) publishExternal(ctx context.Context, writes []ExternalWrite) {
	_, err := p.resolve(ctx) // or each write would repeat a lookup that fails
	for i := range writes {
		w := &writes[i]
		w.Acks, w.flights, w.Err = nil, nil, err
		if err == nil {
			w.Acks, w.flights, w.Err = p.queueExternal(ctx, &w.Attempt, w.Records)
		}
	}
	if len(writes) > 1 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithCancel(ctx)
		defer cancel()
		defer cancelIfAnyDone(writes, cancel).Stop()
	}
	for i := range writes {
		if w := &writes[i]; w.Err == nil {
			w.Err = awaitBatches(ctx, w.Acks, w.flights)
		}
	}
}

// cancelIfAnyDone calls cancel after [neighborPatience], if a write has its result by then.
func cancelIfAnyDone(writes []ExternalWrite, cancel func()) *time.Timer {
	flights := make([]*flight, 0, len(writes))
	for i := range writes {
		flights = append(flights, writes[i].flights...)
	}
	return time.AfterFunc(neighborPatience, func() {
		if slices.ContainsFunc(flights, (*flight).finished) {
			cancel()
		}
	})
}

// finished reports whether a batch has its result. A nil one was never queued.
func (f *flight) finished() bool {
	if f == nil {
		return false
	}
	select {
	case <-f.done:
		return true
	default:
		return false
	}
}

// queueExternal queues one batch for each shard of a write.
func (p *Publisher) queueExternal(ctx context.Context, a *Attempt, recs []Record) ([]BatchAck, []*flight, error) {
	if len(recs) == 0 || a.Sequence == 0 || a.Producer == [16]byte{} || a.Shards < 0 {
		return nil, nil, code.New(code.BadRequest, "external write to %s: want records, a producer, and a sequence from 1", p.name)
	}
	for i := range recs {
		recs[i].options.attempt = a
	}
	q, err := p.accept(ctx, recs, write{})
	return q.acks, q.flights, err
}

// checkShards refuses a write that must not be placed among the attempt's number of shards.
func (p *Publisher) checkShards(ctx context.Context, r *route, a *Attempt, recs []Record) error {
	original, current := originalShards(r.info), len(r.lanes)
	if original != current && recs[0].DedupID != "" { // only a publisher looks for the id in a key's earlier shards
		return code.New(code.Unsupported, "write to %s: shards were added, so a write cannot have both a sequence and a dedup id", p.name)
	}
	switch shards := cmp.Or(a.Shards, original); {
	case shards == current:
		return nil
	case shards > current || shards < original:
		// The log was recreated, or this client has yet to learn of added shards.
		p.drop(r)
	case a.Doubt > 0:
		// A retry must reach the shards that may have stored it.
		return nil
	default:
		// The producer has not heard of added shards. A proxy may have repeated its request without its
		// knowledge, so it may change the placement only if nothing is stored.
		if stored, err := p.anyStored(ctx, r, recs); stored || err != nil {
			return err
		}
	}
	return code.New(code.Conflict, "write to %s: the log has %d shards: place the write among those", p.name, current).
		WithClass(Refused).With(code.DetailShard, uint64(current))
}

// shardOf places a record of the write. It depends on nothing that can differ between attempts. Writes
// without a key go to the shards round-robin.
func (a *Attempt) shardOf(info *wire.LogInfo, rec *Record) uint32 {
	shards := cmp.Or(a.Shards, originalShards(info))
	if key, bound := rec.binding(); bound {
		return shardAmong(info.Partitioner, key, shards)
	}
	return uint32((uint64(binary.LittleEndian.Uint16(a.Producer[:])) + a.Sequence) % uint64(shards))
}

// externalBatch is the identity of a flight of an external producer. The zero value is any other flight's.
type externalBatch struct {
	wire.External
	id, sequence uint64
	attempt      uint32 // the producer's own doubt (ms) if DoubtMs includes the transit, or 0
	marker       uint64 // replaces [wire.Publish.Previous], unless 0
}

// identify returns the identity of the attempt's batch for a lane.
func (a *Attempt) identify(l *lane) externalBatch {
	b := externalBatch{Secret: a.Producer, sequence: a.Sequence}
	if a.FenceCopies {
		b.marker = wire.FenceCopies
	}
	millis := func(d time.Duration) uint32 { return uint32(min(max(d.Milliseconds(), 0), math.MaxUint32)) }
	b.DoubtMs = millis(a.Doubt)
	switch {
	case a.Transit <= usualTransit:
	case b.DoubtMs > 0:
		// A slow attempt must not rank above the later ones.
		b.attempt, b.DoubtMs = b.DoubtMs, max(b.DoubtMs, millis(a.Doubt+a.Transit))
	case a.FenceCopies:
		b.marker, b.DoubtMs = wire.SlowOriginalFenceCopies, millis(a.Transit)
	default:
		b.marker, b.DoubtMs = wire.SlowOriginal, millis(a.Transit)
	}
	b.id = b.ProducerID(l.r.info.Log, l.shard)
	return b
}
