// SPDX-License-Identifier: Apache-2.0

package otelmargay

import (
	"context"

	semconv "go.opentelemetry.io/otel/semconv/v1.45.0"
	"go.opentelemetry.io/otel/trace"

	"margay.dev/client"
)

// Publisher is a traced [client.Publisher].
type Publisher struct {
	*client.Publisher
	op operation
}

// Publisher returns a new traced publisher for the named stream.
func (c *Client) Publisher(name string, opts ...client.PublisherOption) *Publisher {
	return &Publisher{c.Client.Publisher(name, opts...), c.sending("publish", name)}
}

// Publish is [client.Publisher.Publish] in a producer span.
func (p *Publisher) Publish(ctx context.Context, rec client.Record, opts ...client.RecordOption) (client.Ack, error) {
	rec, span := p.op.startSend(ctx, rec)
	ack, err := p.Publisher.Publish(ctx, rec, opts...)
	endSend(span, ack, err)
	return ack, err
}

// PublishAsync is [client.Publisher.PublishAsync] in a span that ends with the result.
func (p *Publisher) PublishAsync(ctx context.Context, rec client.Record, opts ...client.RecordOption) client.Future {
	rec, span := p.op.startSend(ctx, rec)
	f := p.Publisher.PublishAsync(ctx, rec, opts...)
	p.op.c.pending.add(span, f)
	return f
}

// PublishBatch is [client.Publisher.PublishBatch] in one span, which all the records share.
func (p *Publisher) PublishBatch(ctx context.Context, recs ...client.Record) ([]client.BatchAck, error) {
	return p.op.sendBatch(ctx, recs, p.Publisher.PublishBatch)
}

// Flush is [client.Publisher.Flush]. It also ends the spans of the flushed records.
func (p *Publisher) Flush(ctx context.Context) error {
	defer p.op.c.pending.endCompleted()
	return p.Publisher.Flush(ctx)
}

// Close is [client.Publisher.Close]. It also ends the spans of the flushed records.
func (p *Publisher) Close(ctx context.Context) error {
	defer p.op.c.pending.endCompleted()
	return p.Publisher.Close(ctx)
}

// Queue is a traced [client.Queue].
type Queue struct {
	*client.Queue
	name string
	op   operation
}

// Queue returns a traced handle for the named queue.
func (c *Client) Queue(name string) *Queue {
	return &Queue{c.Client.Queue(name), name, c.sending("push", name)}
}

// Push is [client.Queue.Push] in a producer span.
func (q *Queue) Push(ctx context.Context, rec client.Record, opts ...client.RecordOption) (client.Ack, error) {
	rec, span := q.op.startSend(ctx, rec)
	ack, err := q.Queue.Push(ctx, rec, opts...)
	endSend(span, ack, err)
	return ack, err
}

// PushAsync is [client.Queue.PushAsync] in a span that ends with the result.
func (q *Queue) PushAsync(ctx context.Context, rec client.Record, opts ...client.RecordOption) client.Future {
	rec, span := q.op.startSend(ctx, rec)
	f := q.Queue.PushAsync(ctx, rec, opts...)
	q.op.c.pending.add(span, f)
	return f
}

// PushBatch is [client.Queue.PushBatch] in one span, which all the records share.
func (q *Queue) PushBatch(ctx context.Context, recs ...client.Record) ([]client.BatchAck, error) {
	return q.op.sendBatch(ctx, recs, q.Queue.PushBatch)
}

// Flush is [client.Queue.Flush]. It also ends the spans of the flushed records.
func (q *Queue) Flush(ctx context.Context) error {
	defer q.op.c.pending.endCompleted()
	return q.Queue.Flush(ctx)
}

func (c *Client) sending(verb, log string) operation {
	return c.operation(verb, log, trace.SpanKindProducer, semconv.MessagingOperationTypeSend)
}

// startSend starts a producer span and returns a copy of rec with the span's context.
func (o operation) startSend(ctx context.Context, rec client.Record) (client.Record, trace.Span) {
	ctx, span := o.start(ctx, trace.WithLinks(o.c.links(rec)...),
		trace.WithAttributes(semconv.MessagingMessageBodySize(len(rec.Value))))
	return o.c.Inject(ctx, rec), span
}

func endSend(span trace.Span, ack client.Ack, err error) {
	if err == nil && span.IsRecording() {
		span.SetAttributes(append(location(ack.Shard, ack.Offset), duplicateKey.Bool(ack.Duplicate))...)
	}
	end(span, err)
}

type batchFunc func(context.Context, ...client.Record) ([]client.BatchAck, error)

func (o operation) sendBatch(ctx context.Context, recs []client.Record, send batchFunc) ([]client.BatchAck, error) {
	ctx, span := o.start(ctx, trace.WithLinks(o.c.links(recs...)...),
		trace.WithAttributes(semconv.MessagingBatchMessageCount(len(recs))))
	traced := make([]client.Record, len(recs))
	for i, rec := range recs {
		traced[i] = o.c.Inject(ctx, rec)
	}
	acks, err := send(ctx, traced...)
	end(span, err)
	return acks, err
}
