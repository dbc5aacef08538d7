// SPDX-License-Identifier: Apache-2.0

// Package otelmargay traces a Margay client with OpenTelemetry.
//
// [Wrap] returns a client whose publishes and pushes create producer spans and store the trace
// context in record headers. [Queue.Work], [Consumer.Handle], [Consumer.Process] and
// [Subscription.Process] continue those traces in consumer spans. [Middleware] and [InjectOutbox] need
// no wrapped client. Spans use the messaging semantic conventions, and their attributes contain no
// record keys or values.
//
// Each wrapper embeds the type that it wraps. Promoted methods are not traced.
package otelmargay

import (
	"context"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/propagation"
	semconv "go.opentelemetry.io/otel/semconv/v1.45.0"
	"go.opentelemetry.io/otel/trace"

	"margay.dev/client"
)

// ScopeName is the instrumentation scope of this package's spans.
const ScopeName = "margay.dev/otelmargay"

// Option configures [Wrap], [Middleware] and [InjectOutbox].
type Option func(*config)

type config struct {
	provider   trace.TracerProvider
	propagator propagation.TextMapPropagator
	newRoot    bool
}

// WithTracerProvider sets the provider of spans. The default is [otel.GetTracerProvider].
func WithTracerProvider(p trace.TracerProvider) Option {
	return func(c *config) { c.provider = p }
}

// WithPropagator sets the format of the headers. The default is [otel.GetTextMapPropagator], which
// propagates nothing until the program calls [otel.SetTextMapPropagator].
func WithPropagator(p propagation.TextMapPropagator) Option {
	return func(c *config) { c.propagator = p }
}

// WithNewRoot starts a new trace for each processed record, linked to the producer's span. Use it
// for replays and long delays. By default, the consumer's span is also a child of the producer's.
func WithNewRoot() Option { return func(c *config) { c.newRoot = true } }

// Client is a traced [client.Client]. It is safe for concurrent use.
type Client struct {
	*client.Client
	cfg     config
	tracer  trace.Tracer
	pending pendingSpans
}

// Wrap returns a traced client that shares the connections of c.
func Wrap(c *client.Client, opts ...Option) *Client {
	cfg := newConfig(opts)
	tracer := cfg.provider.Tracer(ScopeName, trace.WithSchemaURL(semconv.SchemaURL))
	return &Client{Client: c, cfg: cfg, tracer: tracer}
}

func newConfig(opts []Option) config {
	var cfg config
	for _, o := range opts {
		o(&cfg)
	}
	if cfg.provider == nil {
		cfg.provider = otel.GetTracerProvider()
	}
	if cfg.propagator == nil {
		cfg.propagator = otel.GetTextMapPropagator()
	}
	return cfg
}

// Close is [client.Client.Close]. It also ends the spans of asynchronous publishes.
func (c *Client) Close() {
	c.Client.Close()
	c.pending.endCompleted()
}

// Drain is [client.Client.Drain]. It also ends the spans of completed asynchronous publishes.
func (c *Client) Drain(ctx context.Context) error {
	defer c.pending.endCompleted()
	return c.Client.Drain(ctx)
}
