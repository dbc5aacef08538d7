// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// RecordOption sets a record's condition, delay, TTL, priority or sequence.
type RecordOption interface{ applyRecord(o *recordOptions) }

type recordOptions struct {
	conditional bool
	version     uint64
	generation  uint64       // generation of the expected version; 0 if unknown
	log         *batch.LogID // the only log that may store the record; nil for any
	sequenced   bool
	sequence    uint64
	derive      wire.DeriveOp // how the broker derives a cache's value from the previous one
	dedupID     string        // dedup id of a cache's write, which copies it to the record
	apart       bool          // the record must be in a batch of its own
	awaited     bool          // the caller waits for the record's outcome
	attempt     *Attempt      // set for a write of an external producer
	probe       bool          // the write only asks whether the record is a duplicate
	prepared    bool          // a Cache has checked the key and chosen the TTL
	stray       *uint32       // shard of the stray record that this tombstone deletes; nil for any other write

	call  wire.CallSettings // zero unless the record is a call
	began time.Time         // when the publish began, if the TTL is a caller's deadline

	// Values that With copies into the record, if set.
	givenDelay, givenTTL *time.Duration
	givenPriority        *uint8
	problem              *Error // an invalid option
}

type recordOption func(o *recordOptions)

func (f recordOption) applyRecord(o *recordOptions) { f(o) }

// IfVersion stores the record only if its key has the given version, which is the [Ack.Version] of
// the key's latest record. Otherwise the error is [ErrConflict], and [CurrentVersion] returns the
// actual version. Of several writes that expect the same version, exactly one succeeds.
//
// A key has version 0 if it was never written, or if its latest record is a tombstone, has expired,
// or was removed by retention or a trim. Versions are per shard, so in a stream always use the
// same ShardKey for a key, or none.
//
// The first conditional publish after a pause waits while the shard indexes its log.
func IfVersion(version uint64) Condition { return IfVersionOf(version, 0) }

// IfVersionOf is [IfVersion] for logs that can lose acknowledged records, through weak durability
// settings or a forced promotion. Such a log reuses the lost versions. Given the Generation of the
// same [Entry], [Ack] or [Record], the condition fails if that record was lost. A generation of 0
// is not checked.
func IfVersionOf(version, generation uint64) Condition {
	return condition(func(o *recordOptions) { o.conditional, o.version, o.generation = true, version, generation })
}

// IfAbsent stores the record only if its key does not exist. It equals IfVersion(0).
func IfAbsent() Condition { return IfVersion(0) }

// Sequence sets the record's sequence number. See [ProducerName].
func Sequence(n uint64) RecordOption {
	return recordOption(func(o *recordOptions) { o.sequenced, o.sequence = true, n })
}

// With returns a copy of the record with the options applied, for use with
// [Publisher.PublishBatch]. If one condition fails, none of the call's records for that shard are
// stored.
func (r Record) With(opts ...RecordOption) Record {
	for _, o := range opts {
		o.applyRecord(&r.options)
	}
	o := &r.options
	if o.givenDelay != nil {
		r.Delay = *o.givenDelay
	}
	if o.givenTTL != nil {
		r.TTL = *o.givenTTL
	}
	if o.givenPriority != nil {
		r.Priority = *o.givenPriority
	}
	return r
}

// Delay sets [Record.Delay], which hides the record from consumer groups for d after it is
// appended.
func Delay(d time.Duration) RecordOption {
	return recordOption(func(o *recordOptions) { o.givenDelay = &d })
}

// At sets [Record.Delay] to the time that remains until t, by this machine's clock, when the option is
// applied. The record is thus due later than t by as long as it takes to store it. A past time means no delay.
func At(t time.Time) RecordOption {
	return recordOption(func(o *recordOptions) { o.givenDelay = new(max(time.Until(t), 0)) })
}

// Priority sets [Record.Priority], from 0 to 9. Groups deliver higher priorities first, except that
// messages older than [GroupConfig.PriorityAge] share a quarter of the deliveries.
func Priority(p int) RecordOption {
	return recordOption(func(o *recordOptions) {
		if p < 0 || p > batch.MaxPriority {
			o.problem = code.New(code.BadRequest, "publish record: priority %d: want 0 to %d", p, batch.MaxPriority)
			return
		}
		o.givenPriority = new(uint8(p))
	})
}

// Version returns the offset plus one, for use with [IfVersion].
func (a Ack) Version() uint64 { return a.Offset + 1 }

// Version returns the offset plus one, for use with [IfVersion].
func (r *Record) Version() uint64 { return r.Offset + 1 }

// CurrentVersion returns the key's actual version, or 0 if it has none, from the [ErrConflict] of a
// conditional write. For PublishBatch, index is the record's position among the call's records for
// that shard.
func CurrentVersion(err error) (version uint64, index int, ok bool) {
	e := AsError(err)
	if e == nil || e.Code != code.Conflict {
		return 0, 0, false
	}
	version, ok = e.Details.Get(code.DetailLatest)
	i, _ := e.Details.Get(code.DetailIndex)
	return version, int(i), ok
}

// ProducerName gives the publisher an identity that outlives the process. An interrupted
// application can publish again from any earlier point, and each record is stored once.
//
// Every record needs a [Sequence]: an increasing number that always identifies the same record,
// such as a line number. Gaps are allowed. The sequence also picks the shard of a record without a
// key.
//
// A repeated record is acknowledged as a duplicate, with its offset, if it is among the producer's
// last 256 in the shard. A sequence that the shard has skipped fails with [ErrOutOfOrder]. So does
// an older one, with class [Unknown], because the shard cannot tell whether it has the record. Use
// [Publisher.Sequences] to avoid sending those:
//
//	last, err := p.Sequences(ctx)
//	for n, rec := range records {
//		if shard, err := p.ShardOf(ctx, rec, client.Sequence(n)); err == nil && n <= last[shard] {
//			continue
//		}
//		p.PublishAsync(ctx, rec, client.Sequence(n))
//	}
//
// The check is per shard, because shards progress independently. It cannot skip an unstored record:
// if a record fails, all later ones for its shard fail with [ErrClosed], and a new publisher must
// resume. A failed condition does not stop the publisher.
//
// If shards are added to the stream, the publisher keeps to the original ones, and records with a key
// fail with [ErrUnsupported].
//
// Only one process may use a name at a time. A shard remembers 10,000 producers, and beyond that
// forgets one that has been idle for 15 minutes. The producer id is the first eight bytes of the
// name's SHA-256, little-endian, or 1 if they are zero.
func ProducerName(name string) PublisherOption {
	return publisherOption(func(p *publisherConfig) {
		p.producerName, p.producer = name, producerID(name)
	})
}

type publisherOption func(p *publisherConfig)

func (o publisherOption) applyPublisher(p *publisherConfig) { o(p) }

func producerID(name string) uint64 {
	sum := sha256.Sum256([]byte(name))
	return max(binary.LittleEndian.Uint64(sum[:]), 1)
}

// LastSequence returns the last sequence that this named publisher has committed in a shard, or 0
// if the shard knows of none.
func (p *Publisher) LastSequence(ctx context.Context, shard uint32) (uint64, error) {
	r, err := p.named(ctx)
	if err != nil {
		return 0, err
	}
	if shard >= uint32(len(r.lanes)) && r.outgrown.Load() { // a named publisher uses no added shard
		return 0, nil
	}
	if shard >= uint32(len(r.lanes)) {
		return 0, code.New(code.BadRequest, "last sequence of %s: there is no shard %d", p.name, shard)
	}
	return p.lastSequence(ctx, r, shard)
}

// Sequences returns [Publisher.LastSequence] for every shard, except those that were added to the stream.
func (p *Publisher) Sequences(ctx context.Context) ([]uint64, error) {
	r, err := p.named(ctx)
	if err != nil {
		return nil, err
	}
	all := make([]uint64, originalShards(r.info))
	failed := inWaves(len(all), func(s int) *Error {
		last, err := p.lastSequence(ctx, r, uint32(s))
		all[s] = last
		return code.From(err)
	})
	if failed != nil {
		return nil, failed
	}
	return all, nil
}

func (p *Publisher) named(ctx context.Context) (*route, error) {
	r, err := p.resolve(ctx)
	switch {
	case err != nil:
		return nil, err
	case p.cfg.producer == 0:
		return nil, code.New(code.BadRequest, "sequences of %s: the publisher has no ProducerName", p.name)
	}
	return r, nil
}

func (p *Publisher) lastSequence(ctx context.Context, r *route, shard uint32) (uint64, error) {
	ctx, cancel := withDefaultTimeout(ctx, DefaultRequestTimeout)
	defer cancel()
	var last wire.ProducerLast
	if err := p.c.caller.call(ctx, &wire.ProducerState{Log: r.info.Log, Shard: shard, Producer: p.cfg.producer}, &last); err != nil {
		return 0, err.InLog(p.name)
	}
	return last.LastSequence, nil
}

// ShardOf returns the shard that a record is published to. It returns [ErrBadRequest] if the record
// has no Key, ShardKey, DedupID or Sequence.
func (p *Publisher) ShardOf(ctx context.Context, rec Record, opts ...RecordOption) (uint32, error) {
	r, err := p.resolve(ctx)
	if err != nil {
		return 0, err
	}
	rec = rec.With(opts...)
	if rec.free() {
		return 0, code.New(code.BadRequest, "choose a shard of %s: a record without a key has no fixed shard", p.name)
	}
	if err := p.checkNamedKey(r, &rec); err != nil { // a replay must not skip it as stored either
		return 0, inLog(err, p.name)
	}
	return r.laneOf(&rec).shard, nil
}
