// SPDX-License-Identifier: Apache-2.0

package otelmargay

import (
	"fmt"
	"testing"

	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"margay.dev/client"
	"margay.dev/client/outbox"
)

// The tests that need a broker are in examples/tracing, so that this module does not require one.

const parent = "00-11111111111111111111111111111111-2222222222222222-01"

func withHeaders(pairs ...string) (rec client.Record) {
	for i := 0; i < len(pairs); i += 2 {
		rec.Headers = append(rec.Headers, client.Header{Key: pairs[i], Value: []byte(pairs[i+1])})
	}
	return rec
}

func TestInjectReplacesContextInACopy(t *testing.T) {
	c := Wrap(nil, WithPropagator(propagation.TraceContext{}))
	ctx := c.Extract(t.Context(), withHeaders("traceparent", parent))
	rec := withHeaders("Traceparent", "old", "tracestate", "old=1", "region", "eu")
	show := func(r client.Record) string { return fmt.Sprintf("%s", r.Headers) }
	original := show(rec)
	if got, want := show(c.Inject(ctx, rec)), "[{region eu} {traceparent "+parent+"}]"; got != want {
		t.Errorf("headers = %s, want %s", got, want)
	}
	if got := show(rec); got != original {
		t.Errorf("the caller's headers changed to %s", got)
	}
	if got := show(c.Inject(t.Context(), rec)); got != original {
		t.Errorf("without a span, headers = %s, want %s", got, original)
	}
}

func TestInjectOutboxReplacesContextInACopy(t *testing.T) {
	format := WithPropagator(propagation.TraceContext{})
	ctx := Wrap(nil, format).Extract(t.Context(), withHeaders("traceparent", parent))
	m := outbox.Message{Headers: map[string]string{"Traceparent": "old", "tracestate": "old=1", "region": "eu"}}
	original := fmt.Sprint(m.Headers)
	if got, want := fmt.Sprint(InjectOutbox(ctx, m, format).Headers), "map[region:eu traceparent:"+parent+"]"; got != want {
		t.Errorf("headers = %s, want %s", got, want)
	}
	if got := fmt.Sprint(InjectOutbox(t.Context(), m, format).Headers); got != original {
		t.Errorf("without a span, headers = %s, want %s", got, original)
	}
}

func TestExtract(t *testing.T) {
	c := Wrap(nil, WithPropagator(propagation.TraceContext{}))
	for _, tt := range []struct {
		headers []string
		valid   bool
	}{
		{nil, false},
		{[]string{"traceparent", parent[:40]}, false},
		{[]string{"traceparent", "\xff\x00\n"}, false},
		{[]string{"Traceparent", parent}, true},
		{[]string{"traceparent", "old", "traceparent", parent}, true},
	} {
		ctx := c.Extract(t.Context(), withHeaders(tt.headers...))
		if got := trace.SpanContextFromContext(ctx).IsValid(); got != tt.valid {
			t.Errorf("%q: valid = %v, want %v", tt.headers, got, tt.valid)
		}
	}
}
