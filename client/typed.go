// SPDX-License-Identifier: Apache-2.0

package client

import "context"

// typed is what all typed handles share.
type typed[T any] struct {
	coder[T]
	c    *Client
	name string
}

// Name returns the name with which the handle was created.
func (h *typed[T]) Name() string { return h.name }

// Record encodes v as a record for an untyped call, such as [Publisher.PublishAsync] or [Queue.PushBatch].
// If key is empty, the record has none. The error is [ErrBadValue].
func (h *typed[T]) Record(key string, v T, opts ...RecordOption) (Record, error) {
	value, err := h.encode(&v)
	if err != nil {
		return Record{}, err.InLog(h.name)
	}
	rec := Record{Value: value}
	if key != "" {
		rec.Key = []byte(key)
	}
	return rec.With(opts...), nil
}

// Decode decodes the value of a [Record], [Message] or [Entry] from an untyped call. The error is [ErrBadValue].
func (h *typed[T]) Decode(value []byte) (T, error) {
	var v T
	err := h.decode(value, &v)
	return v, orNil(err.InLog(h.name))
}

// store encodes v, and appends it through q.
func (h *typed[T]) store(ctx context.Context, q *Queue, key string, v T, opts []RecordOption) (Ack, error) {
	rec, err := h.Record(key, v, opts...)
	if err != nil {
		return Ack{}, err
	}
	return q.Push(ctx, rec)
}

// StreamOf is a stream whose values have the type T. It is safe for concurrent use and need not be closed.
// To read it without a processor, use [Client.Subscribe] and [StreamOf.Decode].
type StreamOf[T any] struct {
	typed[T]
	writer *Queue // shares one publisher among the handles of a name, which the client closes
}

// StreamOf returns the named stream, with values of type T. They are JSON, unless a [Codec] is given; see
// [ErrBadValue] for the values that are refused. The name is not looked up until the first operation.
func (c *Client) StreamOf[T any](name string, codec ...Codec[T]) *StreamOf[T] {
	return &StreamOf[T]{typed[T]{newCoder(codec), c, name}, c.Queue(name)}
}

// Publish stores v and waits for its acknowledgement, like [Publisher.Publish]. If key is empty, the record has
// none. It is always idempotent, and uses the stream's own [AckLevel]. For other settings, or to publish
// without waiting, pass the result of [StreamOf.Record] to a [Publisher].
func (s *StreamOf[T]) Publish(ctx context.Context, key string, v T, opts ...RecordOption) (Ack, error) {
	return s.store(ctx, s.writer, key, v, opts)
}

// QueueOf is a [Queue] whose jobs have the type T. It is safe for concurrent use and need not be closed.
// For groups, dead letters and the other calls, use [Client.Queue] with the same name.
type QueueOf[T any] struct {
	typed[T]
	queue *Queue
}

// QueueOf returns the named queue, with jobs of type T. They are JSON, unless a [Codec] is given; see
// [ErrBadValue] for the values that are refused. The name is not looked up until the first operation.
func (c *Client) QueueOf[T any](name string, codec ...Codec[T]) *QueueOf[T] {
	return &QueueOf[T]{typed[T]{newCoder(codec), c, name}, c.Queue(name)}
}

// Push stores a job and waits for its acknowledgement, like [Queue.Push]. If key is empty, the job has none.
func (q *QueueOf[T]) Push(ctx context.Context, key string, job T, opts ...RecordOption) (Ack, error) {
	return q.store(ctx, q.queue, key, job, opts)
}

// Work runs a worker until ctx ends, and calls fn for each decoded job. [Queue.Work] describes the worker, and
// [QueueOf.Handler] the jobs that do not reach fn.
//
//	return c.QueueOf[Email]("emails").Work(ctx, "mailers", send, client.Concurrency(8))
func (q *QueueOf[T]) Work(ctx context.Context, group string, fn func(ctx context.Context, m *Message, job T) error, opts ...ConsumeOption) error {
	return q.queue.Work(ctx, group, q.handler(fn), opts...)
}

// Handler returns the [Handler] that [QueueOf.Work] runs, for use with a middleware or [Consumer.Handle].
//
// A job with a bad value, as [ErrBadValue] defines it, becomes a dead letter at once, with the cause as its
// reason. If the log is a cache, its deletions and expiries are acked without a call of fn. To receive
// those, make T a pointer type: fn then gets nil.
func (q *QueueOf[T]) Handler(fn func(ctx context.Context, m *Message, job T) error) Handler {
	return q.handler(fn)
}

// CacheOf is a [Cache] whose values have the type T. It is safe for concurrent use and need not be closed.
// For counters, locks and the other calls, use [Client.Cache] with the same name.
type CacheOf[T any] struct {
	typed[T]
	cache *Cache
}

// CacheOf returns the named cache, with values of type T. They are JSON, unless a [Codec] is given; see
// [ErrBadValue] for the values that are refused. The name is not looked up until the first operation.
func (c *Client) CacheOf[T any](name string, codec ...Codec[T]) *CacheOf[T] {
	return &CacheOf[T]{typed[T]{newCoder(codec), c, name}, c.Cache(name)}
}
