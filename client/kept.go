// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"strconv"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// This file has the requests of kept producers, which store a processor's effects; see [wire.KeptProducer]. Each
// is retried until its context ends, and is safe for concurrent use.

// keptBatch is one atomic batch of a kept producer.
type keptBatch struct {
	producer wire.KeptProducer
	log      batch.LogID
	shard    uint32
	sequence uint64
	previous uint64   // the producer's last sequence in the shard, or 0
	records  []Record // sent as they are, without a cache's default TTL
}

// keptIncrement returns the record of a [keptBatch] that adds delta to a counter.
func keptIncrement(key []byte, delta int64) Record {
	return Record{Key: key, Value: strconv.AppendInt(nil, delta, 10), options: recordOptions{derive: wire.OpAdd}}
}

// keptOverhead bounds the bytes that a kept batch needs in addition to [Record.size] of each record.
const keptOverhead = batch.HeaderSize + batch.MaxOrigin + wire.MaxKeptName + 64

// keptLimits returns the limits of a kept batch. Batch applies to the sum of [Record.size].
func (c *Client) keptLimits() batch.Limits {
	lim := c.limits()
	lim.Batch -= keptOverhead
	return lim
}

// checkKeptRecord returns why a record cannot be part of a kept batch, or nil. A shard could decide not to store a
// record with a dedup id or a condition, and the next batch would then lack its predecessor.
func checkKeptRecord(rec *Record, lim *batch.Limits) *Error {
	if rec.careful() || rec.options.call != (wire.CallSettings{}) {
		return code.New(code.BadRequest, "a processor's effect cannot have a dedup id or a condition, or be a call")
	}
	return rec.check(lim)
}

// publishKept returns nil once the batch is committed, whichever attempt or process has stored it. After an
// error it may be stored, and sending it again is safe.
func (c *Client) publishKept(ctx context.Context, b keptBatch) error {
	f := &wire.Publish{Log: b.log, Shard: b.shard, Previous: b.previous, Kept: b.producer}
	lim, now := c.limits(), time.Now()
	builder := batch.NewBuilder(lim)
	for i := range b.records {
		rec := &b.records[i]
		if err := checkKeptRecord(rec, &lim); err != nil {
			return err
		}
		if err := rec.addTo(builder, now); err != nil {
			return refusal(err)
		}
		if op := rec.options.derive; op != 0 {
			f.Derives = append(f.Derives, wire.Derive{Record: uint32(i), Op: op})
		}
	}
	var err error
	if f.Batch, err = builder.Build(b.producer.ID(), b.sequence, batch.None); err != nil {
		return refusal(err)
	}
	return orNil(c.caller.call(ctx, f, &wire.Published{}))
}

// keptMismatch reports whether a kept batch was refused for its sequences, and returns the shard's last sequence.
func keptMismatch(err error) (last uint64, ok bool) {
	e, ok := errors.AsType[*Error](err)
	if !ok || e.Code != code.OutOfOrder {
		return 0, false
	}
	return e.Details.LastSequence, true
}

// lastKept returns the producer's last committed sequence in a shard, or 0.
func (c *Client) lastKept(ctx context.Context, p wire.KeptProducer, log batch.LogID, shard uint32) (uint64, error) {
	var last wire.ProducerLast
	err := c.caller.call(ctx, &wire.KeptRequest{Log: log, Shard: shard, Producer: p}, &last)
	return last.LastSequence, orNil(err)
}

// forgetKept frees the kept producers of a state cache in the first shards of a log. A shard remembers their last
// sequences until it has many newer freed ones.
func (c *Client) forgetKept(ctx context.Context, state, log batch.LogID, shards int) error {
	return orNil(inWaves(shards, func(shard int) *Error {
		f := &wire.KeptRequest{Log: log, Shard: uint32(shard), Forget: true, Producer: wire.KeptProducer{State: state}}
		return c.caller.call(ctx, f, &wire.ProducerLast{})
	}))
}

// requireKept returns an error unless the client can use the kept producers of a state cache. It asks a leader,
// because the features of an idle connection may be older than the format version.
func (c *Client) requireKept(ctx context.Context, state batch.LogID) error {
	_, err := c.lastKept(ctx, wire.KeptProducer{State: state, Name: wire.ProcessorPrefix}, state, 0)
	if errors.Is(err, code.Unsupported) { // a broker of release 0.14 names no remedy
		return code.New(code.Unsupported, "processors need format version %d: upgrade all brokers, and run `margay format raise %[1]d --yes`",
			control.FormatSharedIDs)
	}
	return err
}
