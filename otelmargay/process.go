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
	return &Consumer{g, q.op.c.consuming(q.name, group)}, nil
}

// Handle is [client.Consumer.Handle] with a consumer span for each call of fn.
func (g *Consumer) Handle(ctx context.Context, n int, fn func(context.Context, *client.Message) error) error {
	return g.Consumer.Handle(ctx, n, g.op.wrap(fn))
}

// Process calls fn in a consumer span that continues the message's trace, and returns its error.
// It does not settle the message. Use it with [client.Consumer.Messages].
func (g *Consumer) Process(ctx context.Context, m *client.Message, fn func(context.Context, *client.Message) error) error {
	return g.op.wrap(fn)(ctx, m)
}

// Work is [client.Queue.Work] with a consumer span for each call of h.
func (q *Queue) Work(ctx context.Context, group string, h client.Handler, opts ...client.ConsumeOption) error {
	return q.Queue.Work(ctx, group, q.op.c.consuming(q.name, group).wrap(h), opts...)
}

// Middleware calls a handler in a consumer span that continues the message's trace. The names of the
// queue and the group label the span. Use it with a plain [client.Queue.Work]: [Queue.Work] has it already.
func Middleware(queue, group string, opts ...Option) func(client.Handler) client.Handler {
	return Wrap(nil, opts...).consuming(queue, group).wrap // spans need no connection
}

// wrap returns h with a span for each call.
func (o operation) wrap(h client.Handler) client.Handler {
	if h == nil {
		return nil // the client reports the mistake before any attempt fails
	}
	return func(ctx context.Context, m *client.Message) error {
		call := func(ctx context.Context) error { return h(ctx, m) }
		return o.process(ctx, m.Record, call, attemptKey.Int(m.Attempt))
	}
}

func (c *Client) consuming(queue, group string) operation {
	return c.processing(queue, semconv.MessagingConsumerGroupName(group))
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
