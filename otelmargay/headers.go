// SPDX-License-Identifier: Apache-2.0

package otelmargay

import (
	"context"
	"maps"
	"slices"
	"strings"

	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"margay.dev/client"
	"margay.dev/client/outbox"
)

// Inject returns a copy of rec whose headers hold the trace context of ctx instead of any earlier
// one. If ctx has nothing to propagate, it returns rec. Use Inject with calls that are not traced,
// such as [client.Message.AckAndPublish].
func (c *Client) Inject(ctx context.Context, rec client.Record) client.Record {
	added := propagation.MapCarrier{}
	c.cfg.propagator.Inject(ctx, added)
	if len(added) == 0 {
		return rec
	}
	isTrace := c.cfg.traceHeaders()
	// The original headers may belong to the caller or to a received batch.
	headers := make([]client.Header, 0, len(rec.Headers)+len(added))
	for _, h := range rec.Headers {
		if !isTrace(h.Key) {
			headers = append(headers, h)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(added)) {
		headers = append(headers, client.Header{Key: key, Value: []byte(added[key])})
	}
	rec.Headers = headers
	return rec
}

// InjectOutbox is like [Client.Inject] for a row of an outbox. The relay keeps the row's headers, so the
// consumer's span is a child of the span of ctx.
func InjectOutbox(ctx context.Context, m outbox.Message, opts ...Option) outbox.Message {
	cfg := newConfig(opts)
	headers := propagation.MapCarrier{}
	cfg.propagator.Inject(ctx, headers)
	if len(headers) == 0 {
		return m
	}
	isTrace := cfg.traceHeaders()
	for key, value := range m.Headers {
		if !isTrace(key) {
			headers[key] = value
		}
	}
	m.Headers = headers
	return m
}

// traceHeaders returns a function that reports whether a header belongs to the propagator.
func (c config) traceHeaders() func(key string) bool {
	fields := c.propagator.Fields()
	return func(key string) bool {
		return slices.ContainsFunc(fields, func(f string) bool { return strings.EqualFold(f, key) })
	}
}

// Extract returns ctx with the trace context and baggage from the headers of rec. Header names are
// case-insensitive, and malformed values are ignored.
func (c *Client) Extract(ctx context.Context, rec client.Record) context.Context {
	return c.cfg.propagator.Extract(ctx, headerReader(rec.Headers))
}

// links returns a link to the span named in each record's headers, if there is one.
func (c *Client) links(recs ...client.Record) []trace.Link {
	var links []trace.Link
	for _, rec := range recs {
		if l := trace.LinkFromContext(c.Extract(context.Background(), rec)); l.SpanContext.IsValid() {
			links = append(links, l)
		}
	}
	return links
}

// headerReader is a read-only [propagation.TextMapCarrier]. It copies what it returns, so that a
// span does not keep the received batch in memory.
type headerReader []client.Header

func (r headerReader) Get(key string) string {
	for _, h := range slices.Backward(r) {
		if strings.EqualFold(h.Key, key) {
			return string(h.Value)
		}
	}
	return ""
}

func (r headerReader) Keys() []string {
	keys := make([]string, len(r))
	for i, h := range r {
		keys[i] = strings.Clone(h.Key)
	}
	return keys
}

func (headerReader) Set(_, _ string) {}
