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
	fields := c.cfg.propagator.Fields()
	// The original headers may belong to the caller or to a received batch.
	headers := make([]client.Header, 0, len(rec.Headers)+len(added))
	for _, h := range rec.Headers {
		if !slices.ContainsFunc(fields, func(f string) bool { return strings.EqualFold(f, h.Key) }) {
			headers = append(headers, h)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(added)) {
		headers = append(headers, client.Header{Key: key, Value: []byte(added[key])})
	}
	rec.Headers = headers
	return rec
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
