// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"runtime/debug"
	"slices"
	"strings"

	"margay.dev/client/internal/process"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// Tx collects the effects of one record for a handler of [StreamOf.Process]. They take effect once, after the
// state is committed, and only if the handler returns nil. A Tx is not safe for concurrent use, and must not be
// used after the handler has returned.
//
// Its methods take handles of the processor's own [Client], and return no errors.
// If an effect is invalid or its log is missing, the record fails after the
// handler has returned. A record may have 1,000 effects. Together with its state, they may have 4 MiB.
type Tx struct {
	c      *Client // nil without a broker
	limits batch.Limits
	lookup func(name string) (*wire.LogInfo, *process.Failure)

	record  *Record
	effects []process.Effect
	deletes bool
	failure *process.Failure // the first effect that has failed, or nil
}

// Key returns the record's key, which is also the key of its state. It is empty if the record has none.
func (tx *Tx) Key() string { return string(tx.record.Key) }

// Record returns the input record, with its headers, offset and times. Its bytes must not be modified.
func (tx *Tx) Record() Record { return *tx.record }

// Delete deletes the state of the record's key, whatever the handler stores in it. The key's next record
// gets the zero value.
func (tx *Tx) Delete() { tx.deletes = true }

// Push adds a job to a queue. If key is empty, the job has none. The options are [Delay], [At], [Priority]
// and [TTL]. Jobs that have the same key and come from the same input key keep their order.
func (tx *Tx) Push[T any](queue *QueueOf[T], key string, job T, opts ...RecordOption) {
	rec, err := queue.Record(key, job, opts...)
	tx.emit(queue.c, queue.name, &rec, 0, err)
}

// Publish appends a record to a stream, like [Tx.Push]. If the name refers to a cache, it sets the key's value.
func (tx *Tx) Publish[T any](stream *StreamOf[T], key string, v T, opts ...RecordOption) {
	rec, err := stream.Record(key, v, opts...)
	tx.emit(stream.c, stream.name, &rec, 0, err)
}

// Add adds delta to a counter, like [Cache.Add]. The options are [TTL], [InitialTTL] and [NoTTL]. The
// increments of several records may be stored as one. The handle must refer to a cache.
func (tx *Tx) Add(counters *Cache, key string, delta int64, opts ...AddOption) {
	o := putOptions{derive: wire.OpAdd}
	if len(opts) > 0 {
		o = applyAddOptions(opts)
	}
	// The value only makes the cache's rules treat the record as a write.
	rec := Record{Key: []byte(key), Value: []byte{}, TTL: o.ttl, DedupID: o.dedupID, options: o.recordOptions}
	err := checkKey(counters.name, key)
	if err == nil && (o.lives == livesGiven || o.lives == livesInitial) {
		err = checkTTL(o.ttl)
	}
	if o.lives != livesDefault {
		rec.options.givenTTL = new(o.ttl)
	}
	tx.emit(counters.c, counters.name, &rec, delta, orNil(err))
}

// applyAddOptions allocates, so an increment without options skips it.
func applyAddOptions(opts []AddOption) (o putOptions) {
	for _, opt := range opts {
		opt.applyAdd(&o)
	}
	o.derive = wire.OpAdd
	if o.lives == livesInitial {
		o.derive = wire.OpAddInitialTTL
	}
	return o
}

// emit adds an effect, unless err is set. It checks all that a broker would refuse for ever after the commit.
func (tx *Tx) emit(c *Client, name string, rec *Record, delta int64, err error) {
	if tx.failure != nil {
		return
	}
	if tx.c != nil && c != tx.c { // the other client may belong to another cluster
		tx.failure = &process.Failure{Cause: process.CauseHandler, Reason: "the handle of " + name + " belongs to another Client"}
		return
	}
	info, failure := tx.lookup(name)
	if failure != nil {
		tx.failure = failure
		return
	}
	// A stream refuses increments permanently once it is tiered or has more shards.
	if tx.c != nil && rec.options.derive != 0 && info.Keep != wire.KeepNewest {
		tx.failure = &process.Failure{Cause: process.CauseHandler, Reason: "the handler adds to a counter in " + name + ", which is not a cache"}
		return
	}
	if err == nil {
		err = orNil(checkEffect(name, info, rec, &tx.limits))
	}
	if err != nil {
		tx.failure = &process.Failure{Cause: process.CauseRecord, Reason: "its effect for " + name + " is invalid: " + safeText(err), Err: err}
		return
	}
	e := process.Effect{
		To:  process.Destination{Log: info.Log, Name: info.Name, Shard: tx.record.Shard % uint32(len(info.Shards))},
		Key: rec.Key, Value: rec.Value, Headers: rec.Headers, Delay: rec.Delay, TTL: rec.TTL, Priority: rec.Priority,
	}
	if rec.Key != nil {
		e.To.Shard = shardOfKey(info, rec.Key)
	}
	if op := rec.options.derive; op != 0 {
		e.Op, e.Delta, e.Value = op, delta, nil
	}
	tx.effects = append(tx.effects, e)
}

func checkEffect(name string, info *wire.LogInfo, rec *Record, limits *batch.Limits) *Error {
	if info.Keep == wire.KeepNewest {
		if process.IsReserved(rec.Key) {
			return code.New(code.BadRequest, "keys that start with %s are reserved", wire.ProcessorPrefix)
		}
		if err := prepareForCache(name, info, rec, min(micros(info.DefaultTTL), batch.MaxSchedule)); err != nil {
			return err
		}
	}
	if rec.options.sequenced || rec.options.attempt != nil {
		return code.New(code.BadRequest, "a processor's effect cannot have a sequence")
	}
	return checkKeptRecord(rec, limits)
}

// safeText returns an error's text for a block's reason. That of an [ErrBadValue] may quote the value.
func safeText(err error) string {
	if errors.Is(err, ErrBadValue) {
		return ErrBadValue.Error()
	}
	text := err.Error()
	if e, ok := err.(*rejection); ok { //nolint:errorlint // only the outermost prefix is redundant
		text = e.err.Error()
	}
	return clipReason(text)
}

func clipReason(text string) string {
	return strings.ToValidUTF8(text[:min(len(text), batch.MaxGroupReason)], "")
}

// processHandler adapts an application's function to [process.Handler]. One owner uses it.
type processHandler[T, S any] struct {
	ctx     context.Context //nolint:containedctx // the owner's lifetime, which the core does not pass on
	tx      *Tx
	input   coder[T]
	state   coder[S]
	fn      func(context.Context, *Tx, T, *S) error
	rejects *Queue // nil without RejectTo
	source  string // the input's full name
	value   T
}

// decodedState is a [process.State.Decoded].
type decodedState[S any] struct {
	value  S
	absent bool // the key had no state, or it was deleted
}

func (h *processHandler[T, S]) Handle(r *process.Record, s *process.State) (_ []process.Effect, failure *process.Failure) {
	defer recoverAsFailure(&failure)
	tx := h.begin(r)
	if err := h.input.decode(r.Value, &h.value); err != nil {
		return nil, &process.Failure{Cause: process.CauseRecord, Reason: "its value is " + describeBadValue[T](err), Err: err}
	}
	if s.Decoded == nil {
		decoded := &decodedState[S]{absent: s.Value == nil}
		if !decoded.absent {
			if err := h.state.decode(s.Value, &decoded.value); err != nil {
				return nil, &process.Failure{Cause: process.CauseState, Reason: "the stored state of its key is " + describeBadValue[S](err), Err: err}
			}
		}
		s.Decoded = decoded
	}
	failure = h.call(s.Decoded.(*decodedState[S]))
	return tx.effects, failure
}

// call runs the application's function for h.value.
func (h *processHandler[T, S]) call(decoded *decodedState[S]) *process.Failure {
	tx := h.tx
	if err := h.fn(h.ctx, tx, h.value, &decoded.value); err != nil {
		if _, rejected := errors.AsType[*rejection](err); rejected {
			return &process.Failure{Cause: process.CauseRecord, Reason: "the handler has rejected it: " + safeText(err), Err: err}
		}
		return &process.Failure{Cause: process.CauseHandler, Reason: "the handler has failed: " + safeText(err), Err: err}
	}
	switch {
	case tx.deletes:
		*decoded = decodedState[S]{absent: true}
	case decoded.absent && !reflect.ValueOf(&decoded.value).Elem().IsZero():
		decoded.absent = false // decided for each record, so that the result does not depend on the rounds
	}
	return tx.failure
}

func (h *processHandler[T, S]) begin(r *process.Record) *Tx {
	tx := h.tx
	tx.record, tx.effects, tx.deletes, tx.failure = r.Source.(*Record), tx.effects[:0], false, nil
	return tx
}

func (h *processHandler[T, S]) Encode(s *process.State) (_ []byte, failure *process.Failure) {
	defer recoverAsFailure(&failure)
	decoded := s.Decoded.(*decodedState[S])
	if decoded.absent {
		return nil, nil
	}
	value, err := h.state.encode(&decoded.value)
	if err != nil {
		return nil, &process.Failure{Cause: process.CauseHandler, Reason: fmt.Sprintf("the handler has left a state that is not a valid %v", reflect.TypeFor[S]()), Err: err}
	}
	return value, nil
}

// The headers that [RejectTo] adds.
const (
	rejectedFromHeader   = "rejected-from"
	rejectedReasonHeader = "rejected-reason"
)

func (h *processHandler[T, S]) Reject(r *process.Record, f *process.Failure) ([]process.Effect, *process.Failure) {
	if h.rejects == nil {
		return nil, f
	}
	reason := f.Reason
	if errors.Is(f.Err, ErrBadValue) { // the queue gets the value anyway
		reason += ": " + clipReason(f.Err.Error())
	}
	tx := h.begin(r)
	headers := append(slices.Clip(tx.record.Headers),
		Header{Key: rejectedFromHeader, Value: fmt.Appendf(nil, "%s/%d/%d", h.source, tx.record.Shard, r.Offset)},
		Header{Key: rejectedReasonHeader, Value: []byte(reason)})
	tx.emit(h.rejects.c, h.rejects.name, &Record{Key: r.Key, Value: r.Value, Headers: headers}, 0, nil)
	return tx.effects, tx.failure
}

// recoverAsFailure turns a panic of the handler or of a codec into a failure. It must be deferred.
func recoverAsFailure(failure **process.Failure) {
	if p := recover(); p != nil {
		text := describePanic(p)
		*failure = &process.Failure{Cause: process.CauseHandler, Reason: "panic: " + clipReason(text), Err: fmt.Errorf("panic: %s\n%s", text, debug.Stack())}
	}
}

// DetachedClient returns a closed client without a broker, whose handles serve [hook.ProcessDetached].
func (hook) DetachedClient() *Client {
	c := &Client{closed: true, publishers: map[*Publisher]struct{}{}}
	c.cfg.publisher.deliveryTimeout = DefaultDeliveryTimeout
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.cancel()
	return c
}

// ProcessDetached runs a processor's handler for one record, without a broker. Each destination is named as its
// handle is. If the record fails, state is not assigned.
func (hook) ProcessDetached[T, S any](fn func(context.Context, *Tx, T, *S) error, rec Record, value T, state *S,
) (effects []process.Effect, deleted bool, _ *process.Failure) {
	tx := &Tx{limits: batch.Limits{}.Effective(), record: &rec, lookup: func(name string) (*wire.LogInfo, *process.Failure) {
		return &wire.LogInfo{Name: name, Shards: make([]wire.Route, 1)}, nil
	}}
	h := &processHandler[T, S]{ctx: context.Background(), tx: tx, fn: fn, value: value}
	decoded := decodedState[S]{value: *state}
	if failure := h.call(&decoded); failure != nil {
		return nil, false, failure
	}
	*state = decoded.value
	return tx.effects, tx.deletes, nil
}
