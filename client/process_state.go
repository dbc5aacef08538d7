// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"time"

	"margay.dev/client/internal/process"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// This file performs the actions of a [process.Owner], for members and for operators. It decides nothing.

const (
	// actionTimeout bounds the retries of a small action. A full destination is reported only after it.
	actionTimeout = 5 * time.Second
	// slowestByte extends that for each byte to send, so that a link of 100 KB/s makes progress.
	slowestByte = 10 * time.Microsecond
)

// processorState is a state cache, identified by its id, and the definition that it held when it was opened.
type processorState struct {
	c          *Client
	cache      *Cache
	info       *wire.LogInfo
	definition process.Definition // its name is empty if the cache has no processor
	defined    process.Entry      // the stored definition, which may be absent
}

func (s *processorState) keys() process.Keys { return process.Keys(s.definition.Name) }
func (s *processorState) cursor() string     { return control.ProcessorCursorPrefix + s.definition.Name }

func (s *processorState) open(ctx context.Context, cache *Cache) (err *Error) {
	s.c, s.cache = cache.c, cache
	if s.info, err = s.c.lookup(ctx, cache.name); err != nil {
		return err
	}
	if s.info.Keep != wire.KeepNewest {
		return code.New(code.BadRequest, "%s is not a cache, so it cannot hold a processor's state", cache.name)
	}
	cache.pub.dropUnless(s.info.Log)
	s.definition, s.defined, err = s.readDefinition(ctx)
	return err
}

func (s *processorState) readDefinition(ctx context.Context) (d process.Definition, _ process.Entry, _ *Error) {
	e, err := s.getOne(ctx, process.DefinitionKey)
	if err == nil && e.Version != 0 && (json.Unmarshal(e.Value, &d) != nil || !isPlausible(&d)) {
		err = code.New(code.BadRequest, "key %s of %s is not a processor's definition", process.DefinitionKey, s.cache.name)
	}
	return d, e, err
}

// isPlausible checks a stored definition. Any writer of the cache can forge one, and control planes show it.
func isPlausible(d *process.Definition) bool {
	if d.Name == "" { // a deleted processor
		return d.Input == "" && len(d.Starts) == 0
	}
	_, _, _, err := control.SplitName(d.Input, "", "")
	return err == nil && wire.ValidName(d.Name) && len(d.Starts) <= wire.MaxPlacementShards
}

// definitionFromEarliest returns a definition that starts at the input's earliest records.
func (s *processorState) definitionFromEarliest(ctx context.Context, name string, in *wire.LogInfo) (process.Definition, *Error) {
	d := process.Definition{Name: name, Input: in.Name, InputID: in.Log, Starts: make([]uint64, len(in.Shards)), Deletions: s.definition.Deletions}
	err := inWaves(len(in.Shards), func(shard int) *Error {
		ctx, cancel := withDefaultTimeout(ctx, DefaultRequestTimeout)
		defer cancel()
		var ok wire.OffsetsOk
		err := s.c.caller.call(ctx, &wire.Offsets{Log: in.Log, Shard: uint32(shard)}, &ok)
		d.Starts[shard] = ok.Earliest
		return err.InLog(in.Name)
	})
	return d, err
}

// define replaces the definition that was read. If another caller was faster, the error can be retried.
func (s *processorState) define(ctx context.Context, d process.Definition) *Error {
	value, _ := json.Marshal(&d) // no field can fail
	ack, err := s.write(ctx, []process.Write{{
		Key: process.DefinitionKey, Value: value, Conditional: true, Version: s.defined.Version, Generation: s.defined.Generation, Reserved: true,
	}})
	switch {
	case err == nil:
		s.definition, s.defined = d, process.Entry{Value: value, Version: ack.Version(), Generation: ack.Generation}
	case err.Code == code.Conflict:
		return s.errChanged()
	}
	return err
}

func (s *processorState) errChanged() *Error {
	return code.New(code.Conflict, "the processor of %s was changed concurrently", s.cache.name).WithClass(Refused)
}

func (s *processorState) errDeleting() *Error {
	return code.New(code.Conflict, "the deletion of the processor of %s has not finished: if it was interrupted, run `margay processor delete %[1]s` again",
		s.cache.name)
}

// config returns the configuration of an input shard's owner.
func (s *processorState) config(d process.Definition, input batch.LogID, shard uint32) process.Config {
	return process.Config{
		Name: d.Name, Input: input, Shard: shard, Definition: d, StateShards: len(s.info.Shards),
		ShardOf: func(key []byte) uint32 { return shardOfKey(s.info, key) }, Rand: s.c.rng.Uint64, Limits: s.c.keptLimits(),
	}
}

// perform runs any action but a subscription, and waits for its result.
func (s *processorState) perform(ctx context.Context, log *slog.Logger, action process.Action) process.Result {
	switch a := action.(type) {
	case *process.Read:
		entries, err := s.get(ctx, a.Shard, a.Keys)
		r := resultOf(err)
		r.Entries = entries
		return r
	case *process.Commit:
		ack, err := s.write(ctx, a.Writes)
		r := resultOf(err)
		r.Offset, r.Generation = ack.Offset, ack.Generation
		if err != nil && err.Code == code.Conflict {
			r.Outcome = process.Conflict
		}
		return r
	case *process.Send:
		return s.send(ctx, a)
	case *process.Probe:
		limited, cancel := context.WithTimeout(ctx, actionTimeout)
		defer cancel()
		last, err := s.c.lastKept(limited, wire.KeptProducer{State: s.info.Log, Name: a.Producer}, a.To.Log, a.To.Shard)
		r := s.resultOfDestination(ctx, a.To, err)
		r.Last = last
		return r
	case *process.Notice:
		log.Warn(a.Message, "detail", a.Detail)
	}
	return process.Result{}
}

// isRefusal reports whether an error lasts until its cause is repaired, unlike an outage.
func isRefusal(err *Error) bool {
	switch err.Code {
	case code.StorageFull, code.TooMany, code.ProducersFull:
		return true
	case code.Closed, code.Cancelled, code.ReadOnly: // the last is part of a planned switch
		return false
	default:
		return err.Class == Fatal
	}
}

func resultOf(err *Error) process.Result {
	switch {
	case err == nil:
		return process.Result{}
	case isRefusal(err):
		return process.Result{Outcome: process.Refused, Code: err.Code.Error(), Err: err} // the message may quote a value
	}
	return process.Result{Outcome: process.Unknown, Err: err}
}

func (s *processorState) resultOfDestination(ctx context.Context, to process.Destination, err error) process.Result {
	if last, ok := keptMismatch(err); ok {
		return process.Result{Outcome: process.OutOfOrder, Last: last, Err: err}
	}
	if s.c.isGone(ctx, to.Name, to.Log, code.From(err)) {
		return process.Result{Outcome: process.Deleted}
	}
	return resultOf(code.From(err))
}

// isGone reports whether err was caused by a log's deletion. A lookup must confirm that, because one broker
// may have an old catalog.
func (c *Client) isGone(ctx context.Context, name string, id batch.LogID, err *Error) bool {
	if err == nil || (err.Code != code.Deleted && err.Code != code.NotFound) {
		return false
	}
	info, err := c.lookup(ctx, name)
	if err != nil {
		return errors.Is(err, code.NotFound)
	}
	return info.Log != id
}

// get reads as many of the first keys as one response holds.
func (s *processorState) get(ctx context.Context, shard uint32, keys []string) ([]process.Entry, *Error) {
	ctx, cancel := withTransferTimeout(ctx)
	defer cancel()
	request := &wire.Get{Log: s.info.Log, Shard: shard, Keys: frameKeys(keys)}
	var got wire.Got
	if err := s.c.caller.call(ctx, request, &got); err != nil {
		return nil, err.InLog(s.cache.name)
	}
	if err := checkGot(request.Keys, &got); err != nil {
		return nil, err
	}
	if len(got.Entries) == 0 {
		return nil, code.New(code.Protocol, "get from %s: the response has no entry", s.cache.name)
	}
	entries := make([]process.Entry, len(got.Entries))
	for i := range got.Entries {
		if e := &got.Entries[i]; e.Kind == wire.EntryValue {
			// Without the copy, one remembered state would keep the whole response in memory.
			entries[i] = process.Entry{Value: append([]byte{}, e.Value...), Version: e.Version(), Generation: e.Generation}
		}
	}
	return entries, nil
}

func (s *processorState) getOne(ctx context.Context, key string) (process.Entry, *Error) {
	entries, err := s.get(ctx, shardOfKey(s.info, []byte(key)), []string{key})
	if err != nil {
		return process.Entry{}, err
	}
	return entries[0], nil
}

// write stores one batch. All keys must belong to one shard.
func (s *processorState) write(ctx context.Context, writes []process.Write) (Ack, *Error) {
	r, err := s.cache.resolve(ctx)
	if err != nil {
		return Ack{}, err
	}
	ttl, size := s.cache.pub.defaultTTL(ctx, r), 0
	recs := make([]Record, len(writes))
	for i, w := range writes {
		rec := &recs[i]
		rec.Key, rec.Value = []byte(w.Key), w.Value
		if !w.Reserved && w.Value != nil {
			rec.TTL = ttl
		}
		o := &rec.options
		o.prepared, o.log, o.conditional, o.version, o.generation = true, &s.info.Log, w.Conditional, w.Version, w.Generation
		size += len(w.Value)
	}
	ctx, cancel := context.WithTimeout(ctx, DefaultRequestTimeout+time.Duration(size)*slowestByte)
	defer cancel()
	acks, failure := s.cache.pub.PublishBatch(ctx, recs...)
	if failure != nil {
		return Ack{}, code.From(failure)
	}
	return acks[0].Ack, nil
}

func (s *processorState) send(ctx context.Context, a *process.Send) process.Result {
	b := keptBatch{
		producer: wire.KeptProducer{State: s.info.Log, Name: a.Producer}, log: a.To.Log, shard: a.To.Shard,
		sequence: a.Sequence, previous: a.Previous, records: make([]Record, len(a.Effects)),
	}
	size := 0
	for i := range a.Effects {
		b.records[i] = recordOfEffect(&a.Effects[i])
		size += len(a.Effects[i].Value)
	}
	limited, cancel := context.WithTimeout(ctx, actionTimeout+time.Duration(size)*slowestByte)
	defer cancel()
	return s.resultOfDestination(ctx, a.To, inLog(s.c.publishKept(limited, b), a.To.Name))
}

func recordOfEffect(e *process.Effect) Record {
	if e.Op == 0 {
		return Record{Key: e.Key, Value: e.Value, Headers: e.Headers, Delay: e.Delay, TTL: e.TTL, Priority: e.Priority}
	}
	rec := keptIncrement(e.Key, e.Delta)
	rec.TTL, rec.options.derive = e.TTL, e.Op
	return rec
}
