// SPDX-License-Identifier: Apache-2.0

package otelmargay

import (
	"context"
	"errors"

	"go.opentelemetry.io/otel/attribute"
	semconv "go.opentelemetry.io/otel/semconv/v1.45.0"
	"go.opentelemetry.io/otel/trace"

	"margay.dev/client"
)

// Subscription is a [client.Subscription] whose records can be processed in spans.
type Subscription struct {
	*client.Subscription
	op operation
}

// Subscribe is [client.Client.Subscribe]. Pass each record to [Subscription.Process].
func (c *Client) Subscribe(ctx context.Context, name string, opts ...client.SubscribeOption) (*Subscription, error) {
	s, err := c.Client.Subscribe(ctx, name, opts...)
	if err != nil {
		return nil, err
	}
	return &Subscription{s, c.processing(name)}, nil
}

// Process calls fn in a consumer span that continues the record's trace, and returns its error.
func (s *Subscription) Process(ctx context.Context, rec client.Record, fn func(context.Context, client.Record) error) error {
	return s.op.process(ctx, rec, func(ctx context.Context) error { return fn(ctx, rec) })
}

// Consumer is a traced [client.Consumer].
type Consumer struct {
	*client.Consumer
	op operation
}

// Consume is [client.Queue.Consume] with a traced consumer.
func (q *Queue) Consume(ctx context.Context, group string, opts ...client.ConsumeOption) (*Consumer, error) {
	g, err := q.Queue.Consume(ctx, group, opts...)
	if err != nil {
		return nil, err
	}
	return &Consumer{g, q.op.c.processing(q.name, semconv.MessagingConsumerGroupName(group))}, nil
}

// Handle is [client.Consumer.Handle] with a consumer span for each call of fn.
func (g *Consumer) Handle(ctx context.Context, n int, fn func(context.Context, *client.Message) error) error {
	if fn == nil {
		return g.Consumer.Handle(ctx, n, nil) // reports the mistake before any attempt fails
	}
	return g.Consumer.Handle(ctx, n, func(ctx context.Context, m *client.Message) error {
		return g.Process(ctx, m, fn)
	})
}

// Process calls fn in a consumer span that continues the message's trace, and returns its error.
// It does not settle the message. Use it with [client.Consumer.Messages].
func (g *Consumer) Process(ctx context.Context, m *client.Message, fn func(context.Context, *client.Message) error) error {
	call := func(ctx context.Context) error { return fn(ctx, m) }
	return g.op.process(ctx, m.Record, call, attemptKey.Int(m.Attempt))
}

func (c *Client) processing(log string, attrs ...attribute.KeyValue) operation {
	attrs = append(attrs, semconv.MessagingOperationTypeProcess)
	return c.operation("process", log, trace.SpanKindConsumer, attrs...)
}

var errPanicked = errors.New("the handler panicked")

func (o operation) process(ctx context.Context, rec client.Record, fn func(context.Context) error, attrs ...attribute.KeyValue) error {
	links := o.c.links(rec)
	// If the caller's span is not going to be the parent, link to it.
	if l := trace.LinkFromContext(ctx); l.SpanContext.IsValid() && (len(links) > 0 || o.c.cfg.newRoot) {
		links = append(links, l)
	}
	opts := []trace.SpanStartOption{
		trace.WithLinks(links...),
		trace.WithAttributes(location(rec.Shard, rec.Offset)...),
		trace.WithAttributes(append(attrs, semconv.MessagingMessageBodySize(len(rec.Value)))...),
	}
	if o.c.cfg.newRoot {
		opts = append(opts, trace.WithNewRoot())
	}
	ctx, span := o.start(o.c.Extract(ctx, rec), opts...)
	err := errPanicked // unless fn returns
	defer func() { end(span, err) }()
	err = fn(ctx)
	return err
}
