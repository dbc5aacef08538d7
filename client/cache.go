// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/kafkaextras"
)

// Cache reads and writes the latest value of each key in a log. An acknowledged write is as durable
// as the log's settings specify, and is visible to every read that is not [Stale]. A Cache is safe
// for concurrent use and need not be closed.
//
//	sessions := c.Cache("sessions")
//	version, err := sessions.Put(ctx, "user/1", token, client.TTL(30*time.Minute))
//	e, err := sessions.Get(ctx, "user/1")
//	if errors.Is(err, client.ErrNotFound) { ... }
//
// A version identifies one value of a key. It is the record's offset plus one, so it increases with
// every write, even across deletes, and orders the writes within a shard.
type Cache struct {
	c    *Client
	name string
	// pub sends the writes, pipelined, idempotent and ordered by key.
	pub   *Publisher
	reads readsOf
	locks locksOf
}

// Cache returns the named cache. Repeated calls return the same value. The name is not looked up
// until the first operation.
func (c *Client) Cache(name string) *Cache {
	c.mu.Lock()
	k, created := c.caches.get(name, func() (*Cache, *Publisher) {
		p := c.newPublisher(name, cacheWrites{})
		return &Cache{c: c, name: name, pub: p}, p
	})
	c.mu.Unlock()
	if created {
		c.sweepPublishers()
	}
	return k
}

// cacheWrites overrides the client's publisher defaults. A failover could silently undo a write
// acknowledged before its commit, and a retried increment must count once.
type cacheWrites struct{}

func (cacheWrites) applyPublisher(p *publisherConfig) {
	p.ack, p.anonymous, p.batchBytes = AckDefault, false, cacheBatchBytes
}

// cacheBatchBytes limits a cache's batches, because a get reads and verifies the value's whole
// batch.
const cacheBatchBytes = 16 << 10

// Name returns the name passed to [Client.Cache].
func (k *Cache) Name() string { return k.name }

// Put sets the value of a key and returns its version. A nil value is stored as empty; use
// [Cache.Delete] to remove a key. Without [TTL] or [NoTTL], the cache's default TTL applies. If ctx
// ends while the write is in flight, Put returns an error of class [Unknown] and the write
// continues.
//
//	version, err := k.Put(ctx, "lock", me, client.IfAbsent(), client.TTL(10*time.Second))
//	if errors.Is(err, client.ErrConflict) { ... } // somebody else has it
func (k *Cache) Put(ctx context.Context, key string, value []byte, opts ...PutOption) (version uint64, err error) {
	rec, o := putRecord(key, value, opts)
	return k.writeAndWait(ctx, &rec, o)
}

// PutAsync is like [Cache.Put] but does not wait for the acknowledgement. Writes to one key keep
// their order, and [Ack.Version] gives the new version. The call blocks only for buffer space and
// the first lookup; ctx bounds only that wait. The caller may reuse value afterwards.
func (k *Cache) PutAsync(ctx context.Context, key string, value []byte, opts ...PutOption) Future {
	rec, o := putRecord(key, value, opts)
	return k.pub.future(k.publish(ctx, &rec, o))
}

func putRecord(key string, value []byte, opts []PutOption) (Record, *putOptions) {
	var o putOptions
	for _, opt := range opts {
		opt.applyPut(&o)
	}
	if value == nil {
		value = []byte{}
	}
	return Record{Key: []byte(key), Value: value, Headers: o.headers, options: o.recordOptions}, &o
}

// Delete removes a key and returns the version of the deletion. Deleting a missing key succeeds;
// use [IfVersion] to detect that case. The empty key is refused, unless the log holds it.
func (k *Cache) Delete(ctx context.Context, key string, opts ...DeleteOption) (version uint64, err error) {
	o := putOptions{lives: livesForEver}
	if key == "" {
		if o.listed, err = k.holdsEmptyKey(ctx); err != nil {
			return 0, k.blameMissingCache(err)
		}
	}
	for _, opt := range opts {
		opt.applyDelete(&o.recordOptions)
	}
	version, err = k.writeAndWait(ctx, &Record{Key: []byte(key), options: o.recordOptions}, &o)
	return version, k.blameMissingCache(err)
}

// holdsEmptyKey reports whether the empty key has a value. A stream or a Kafka topic accepts one, and a
// cache may have a stored one.
func (k *Cache) holdsEmptyKey(ctx context.Context) (bool, error) {
	for first, err := range k.List(ctx, KeysOnly()) {
		return err == nil && first.Key == "", err
	}
	return false, nil
}

// maxDeletes is the number of deletes that DeletePrefix may have in flight.
const maxDeletes = 4096

// DeletePrefix deletes every key that starts with prefix and returns the number deleted. An empty
// prefix fails with [ErrBadRequest]; see [Cache.DeleteAll]. It is not atomic: keys written concurrently
// may remain. The count is valid even with an error, whose class is [Unknown] if any key was or may have been deleted.
//
// It never deletes a processor's reserved keys, and refuses a prefix that asks for them.
func (k *Cache) DeletePrefix(ctx context.Context, prefix string) (count int, err error) {
	if prefix == "" {
		return 0, code.New(code.BadRequest, "delete keys of %s: the prefix is empty; to delete every key, call DeleteAll", k.name)
	}
	if batch.IsReserved(prefix) {
		return 0, code.New(code.BadRequest, "delete keys of %s: the keys under %q belong to a processor, which would repeat its "+
			"effects without them: use margay processor delete", k.name, batch.ProcessorPrefix)
	}
	return k.deleteListed(ctx, prefix)
}

// DeleteAll is like [Cache.DeletePrefix] for every key.
func (k *Cache) DeleteAll(ctx context.Context) (count int, err error) { return k.deleteListed(ctx, "") }

func (k *Cache) deleteListed(ctx context.Context, prefix string) (count int, err error) {
	var inFlight []Future
	inDoubt := false
	wait := func(leave int) {
		for ; len(inFlight) > leave; inFlight = inFlight[1:] {
			_, e := inFlight[0].Wait(ctx)
			if e == nil {
				count++
				continue
			}
			inDoubt = inDoubt || code.From(e).Class == Unknown
			if err == nil {
				err = e
			}
		}
	}
	for e, listErr := range k.List(ctx, Prefix(prefix), KeysOnly()) {
		if listErr != nil {
			err = listErr
			break
		}
		tombstone := Record{Key: []byte(e.Key), options: recordOptions{stray: e.stray}}
		inFlight = append(inFlight, k.write(ctx, &tombstone, &putOptions{lives: livesForEver, listed: true}))
		if wait(maxDeletes); err != nil {
			break
		}
	}
	wait(0)
	if count > 0 || inDoubt {
		return count, orNil(partlyApplied(code.From(err)))
	}
	return count, err
}

// Flush waits for all earlier writes to finish. See [Publisher.Flush] for the error it returns.
func (k *Cache) Flush(ctx context.Context) error { return k.pub.Flush(ctx) }

// write validates a cache record and publishes it.
func (k *Cache) write(ctx context.Context, rec *Record, o *putOptions) Future {
	f, err := k.publish(ctx, rec, o)
	if err != nil {
		return Future{err: err}
	}
	return f
}

func (k *Cache) publish(ctx context.Context, rec *Record, o *putOptions) (Future, *Error) {
	if err := checkKey(k.name, string(rec.Key)); err != nil && !o.listed {
		return Future{}, err
	}
	r, err := k.pub.resolve(ctx)
	if err != nil {
		return Future{}, code.From(err)
	}
	if rec.TTL, err = k.timeToLive(ctx, r, rec.Key, o); err != nil {
		return Future{}, code.From(err)
	}
	rec.DedupID = rec.options.dedupID
	rec.options.prepared = true
	f, err := k.pub.add(ctx, rec)
	if err != nil {
		return Future{}, code.From(err)
	}
	return f, nil
}

func (k *Cache) writeAndWait(ctx context.Context, rec *Record, o *putOptions) (uint64, error) {
	rec.options.awaited = true
	ack, err := writeByName(ctx, k.pub, &rec.options, func() (Ack, error) { return k.write(ctx, rec, o).Wait(ctx) })
	if err != nil {
		return 0, err
	}
	return ack.Version(), nil
}

// checkKey rejects oversized keys, and empty ones, which are usually mistakes and have no clear
// meaning in a pattern.
func checkKey(cache, key string) *Error {
	switch {
	case key == "":
		return code.New(code.BadRequest, "cache %s: the key is empty", cache)
	case len(key) > batch.MaxKey:
		return code.New(code.TooLarge, "cache %s: key of %d bytes exceeds the limit of %d", cache, len(key), batch.MaxKey).
			With(code.DetailLimit, batch.MaxKey)
	}
	return nil
}

// resolve returns the cache's route.
func (k *Cache) resolve(ctx context.Context) (*route, *Error) {
	r, err := k.pub.resolve(ctx)
	if err != nil {
		return nil, code.From(err)
	}
	return r, nil
}

// shardOf is the shard of a key, the same in every client.
func (r *route) shardOf(key string) uint32 { return shardOfKey(r.info, []byte(key)) }

// timeToLive returns the TTL to store with the record.
func (k *Cache) timeToLive(ctx context.Context, r *route, key []byte, o *putOptions) (time.Duration, error) {
	switch o.lives {
	case livesGiven, livesInitial:
		return o.ttl, orNil(checkTTL(o.ttl))
	case livesDefault:
		return defaultTTLOf(key, k.pub.defaultTTL(ctx, r)), nil
	default:
		return 0, nil
	}
}

// checkTTL rejects a TTL that is out of range. The batch encoder rounds up to microseconds, so a
// tiny TTL never turns into none.
func checkTTL(d time.Duration) *Error {
	switch {
	case d == 0:
		return code.New(code.BadRequest, "the TTL is zero: use NoTTL to keep a value forever, or Delete to remove it")
	case d < 0:
		return code.New(code.BadRequest, "TTL %v is negative", d)
	case d > batch.MaxSchedule:
		return code.New(code.BadRequest, "TTL %v exceeds the limit of %v: use NoTTL to keep a value forever", d, batch.MaxSchedule)
	}
	return nil
}

// Entry is one version of a key's value. Value and header values may be shared and must not be
// modified.
type Entry struct {
	Key   string
	Value []byte
	// Headers were stored with the value.
	Headers []Header
	// Version can be passed to [IfVersion].
	Version uint64
	// Generation is the leader epoch in which the value was stored.
	Generation uint64
	AppendTime time.Time
	// Expires is when the TTL ends, or zero if there is none.
	Expires time.Time

	stray *uint32 // shard in which a list found the key, if that is not the key's home
}

// Int64 parses the value as a decimal integer, as stored by [Cache.Add].
func (e *Entry) Int64() (int64, error) {
	n, err := strconv.ParseInt(string(e.Value), 10, 64)
	if err != nil {
		return 0, code.New(code.NotANumber, "the value of key %.200q is not a signed 64-bit decimal integer", e.Key)
	}
	return n, nil
}

// fill sets e from a wire entry, without copying the value.
func (e *Entry) fill(key string, w *wire.Entry) *Error {
	*e = Entry{
		Key: key, Value: w.Value, Version: w.Version(), Generation: w.Generation, Expires: timeOrZero(w.Expires),
		AppendTime: timeOrZero(w.AppendTime), // absent with KeysOnly
	}
	if w.Kind == wire.EntryValue && e.Value == nil {
		e.Value = []byte{}
	}
	if len(w.Headers) == 0 {
		return nil
	}
	headers, err := batch.ParseHeaders(w.Headers, nil)
	if err != nil {
		return code.New(code.Protocol, "headers of key %.200q: %w", key, err)
	}
	if len(headers) > 0 && headers[0].Key == batch.DedupHeader {
		headers = headers[1:] // it identifies one write, and a put of these headers would be refused
	}
	kafkaextras.Apply(headers)
	if len(headers) > 0 {
		e.Headers = headers
	}
	return nil
}

var errNoSum = errors.New("the increment was applied earlier, and its sum is no longer known: do not repeat it")

// sumLost returns the error for an increment that is stored, but whose sum the broker has not returned. It
// rejects a [Handler]'s message, because the retries would outlast the dedup window, and then add again.
func sumLost(key []byte) *Error {
	err := code.New(code.Conflict, "%w", RejectMessage(errNoSum)).WithClass(Unknown)
	err.Message = fmt.Sprintf("add to key %.100q: %v", key, errNoSum)
	return err
}

// Add atomically adds delta, which may be negative, to the number stored at key, and returns the
// sum and its version. A missing key counts as 0. A retried increment counts once. If the value is
// not a decimal integer or the sum overflows int64, Add returns [ErrNotANumber] and changes
// nothing.
//
// If the response is lost and compaction removes the record before the retry arrives, the increment
// counts, but Add returns its version with [ErrConflict] of class [Unknown] instead of the sum. Do not
// repeat it. If a [Handler] returns that error, its message becomes a dead letter at once.
//
//	n, _, err := calls.Add(ctx, user, 1, client.InitialTTL(time.Minute))
//	if n > 100 { ... }
//
// With [InitialTTL], only an increment that creates the key sets its lifetime. With [TTL], or if the
// cache has a default TTL, each increment restarts the lifetime. Otherwise, and with [NoTTL], an existing
// key keeps its expiry time, and a new key never expires.
func (k *Cache) Add(ctx context.Context, key string, delta int64, opts ...AddOption) (sum int64, version uint64, err error) {
	o := applyAddOptions(opts)
	ack, sum, err := k.derive(ctx, &Record{Key: []byte(key), Value: strconv.AppendInt(nil, delta, 10), options: o.recordOptions}, &o)
	switch {
	case errors.Is(err, errNoSum):
		return 0, ack.Version(), err
	case err != nil:
		return 0, 0, err
	}
	return sum, ack.Version(), nil
}

// Touch makes a key expire after ttl from now and returns its new version. If the key does not
// exist, it returns [ErrNotFound], and if the cache does not, [ErrNoCache].
func (k *Cache) Touch(ctx context.Context, key string, ttl time.Duration) (version uint64, err error) {
	return k.touch(ctx, key, putOptions{lives: livesGiven, ttl: ttl})
}

// Persist is like [Cache.Touch] but removes the key's TTL.
func (k *Cache) Persist(ctx context.Context, key string) (version uint64, err error) {
	return k.touch(ctx, key, putOptions{lives: livesForEver})
}

func (k *Cache) touch(ctx context.Context, key string, o putOptions) (uint64, error) {
	o.derive = wire.OpTouch
	ack, _, err := k.derive(ctx, &Record{Key: []byte(key), options: o.recordOptions}, &o)
	if e := code.From(err); e != nil && e.Code == code.TooLarge {
		// The client does not know the sizes of the values, so a shared batch may overflow. Retry
		// alone.
		o.apart = true
		ack, _, err = k.derive(ctx, &Record{Key: []byte(key), options: o.recordOptions}, &o)
	}
	if err != nil {
		return 0, k.blameMissingCache(err)
	}
	return ack.Version(), nil
}

// derive publishes a record whose value the leader computes. For an increment it also returns the
// sum.
func (k *Cache) derive(ctx context.Context, rec *Record, o *putOptions) (Ack, int64, error) {
	var f Future
	ack, err := byName(ctx, k.pub, func() (Ack, error) {
		f = k.write(ctx, rec, o)
		return f.Wait(ctx)
	})
	if err != nil || !o.derive.Adds() {
		return ack, 0, err
	}
	sum, ok := f.f.sum(f.index)
	if !ok {
		return ack, 0, sumLost(rec.Key)
	}
	return ack, sum, nil
}

// ID returns the id of the log that the cache's name refers to. A cache that is deleted and created
// again has a new id, and its versions start over. The result is cached until an operation finds
// that log deleted.
func (k *Cache) ID(ctx context.Context) (batch.LogID, error) {
	r, err := k.resolve(ctx)
	if err != nil {
		return batch.LogID{}, err
	}
	return r.info.Log, nil
}

// CacheCondition is a condition of [Cache.Put], [Cache.PutAsync] or [Cache.Delete].
type CacheCondition interface {
	PutOption
	DeleteOption
}

// IfCacheID applies a write only to the cache with the given [Cache.ID]. If the name refers to another
// cache, the write fails with [ErrDeleted], [ErrNotFound] or [ErrNoCache]. Combine it with [IfVersion] if the
// version may be from before the cache was recreated.
func IfCacheID(id batch.LogID) CacheCondition {
	return condition(func(o *recordOptions) { o.log = &id })
}
