// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"log/slog"
	"strconv"
	"strings"
	"testing"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"margay.dev/client"
	"margay.dev/client/admin"
	"margay.dev/cluster/margaytest"
	"margay.dev/otelmargay"
)

var job = client.Record{Value: []byte("job")}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// start returns a traced client of a new node that has the log "jobs".
func start(t *testing.T, opts ...otelmargay.Option) (context.Context, *otelmargay.Client, *tracetest.SpanRecorder) {
	t.Helper()
	n := margaytest.Start(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	a, err := admin.FromContext(n.Context())
	check(t, err)
	defer a.Close()
	_, err = a.CreateStream(ctx, admin.StreamSpec{Name: "jobs"})
	check(t, err)
	spans := tracetest.NewSpanRecorder()
	opts = append(opts, otelmargay.WithPropagator(propagation.TraceContext{}),
		otelmargay.WithTracerProvider(sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(spans))))
	return ctx, otelmargay.Wrap(n.Connect(client.WithLogger(slog.New(slog.DiscardHandler))), opts...), spans
}

func ended(t *testing.T, spans *tracetest.SpanRecorder, n int) []sdktrace.ReadOnlySpan {
	t.Helper()
	all := spans.Ended()
	if len(all) != n {
		t.Fatalf("%d spans ended, want %d", len(all), n)
	}
	return all
}

// wantAttributes checks KEY=VALUE pairs. An empty value means that the attribute is absent.
func wantAttributes(t *testing.T, s sdktrace.ReadOnlySpan, pairs ...string) {
	t.Helper()
	set := attribute.NewSet(s.Attributes()...)
	for _, pair := range pairs {
		key, want, _ := strings.Cut(pair, "=")
		if got, _ := set.Value(attribute.Key(key)); got.String() != want {
			t.Errorf("%s: %s = %q, want %q", s.Name(), key, got.String(), want)
		}
	}
}

func linksTo(from, to sdktrace.ReadOnlySpan) bool {
	return len(from.Links()) == 1 && from.Links()[0].SpanContext.SpanID() == to.SpanContext().SpanID()
}

func TestPublishOutcomes(t *testing.T) {
	ctx, c, spans := start(t)
	for range 2 {
		_, err := c.Publisher("jobs").Publish(ctx, client.Record{Value: job.Value, DedupID: "1"})
		check(t, err)
	}
	_, err := c.Publisher("jobs", client.WithAck(client.AckNone)).Publish(ctx, job)
	check(t, err)
	c.Queue("jobs").PushAsync(ctx, job, client.Priority(10))
	if _, err := c.Queue("missing").PushBatch(ctx, job); !errors.Is(err, client.ErrNotFound) {
		t.Errorf("push to a missing queue: %v", err)
	}
	got := ended(t, spans, 5)
	wantAttributes(t, got[0], "messaging.system.name=margay", "messaging.operation.name=publish",
		"messaging.operation.type=send", "messaging.destination.name=jobs", "error.type=",
		"messaging.destination.partition.id=0", "messaging.message.body.size=3")
	wantAttributes(t, got[1], "messaging.message.id=0/0", "margay.message.duplicate=true")
	wantAttributes(t, got[2], "messaging.message.id=0/1", "error.type=")
	wantAttributes(t, got[3], "messaging.message.id=", "error.type=bad_request")
	wantAttributes(t, got[4], "error.type=not_found")
}

func TestAsyncSpansEnd(t *testing.T) {
	const n = 1000
	for _, by := range []string{"result", "flush", "drain", "close"} {
		t.Run(by, func(t *testing.T) {
			ctx, c, spans := start(t)
			p := c.Publisher("jobs")
			for range n {
				p.PublishAsync(ctx, job)
			}
			switch by {
			case "result":
				for len(spans.Ended()) < n && ctx.Err() == nil {
					time.Sleep(time.Millisecond)
				}
			case "flush":
				check(t, p.Flush(ctx))
			case "drain":
				check(t, c.Drain(ctx))
			case "close":
				c.Close()
			}
			ended(t, spans, n)
			for i, s := range spans.Started() {
				if by != "close" || s.Status().Code != codes.Error {
					wantAttributes(t, s, "messaging.message.id=0/"+strconv.Itoa(i))
				}
			}
		})
	}
}

func TestEachAttemptHasASpan(t *testing.T) {
	ctx, c, spans := start(t)
	q := c.Queue("jobs")
	_, err := q.Push(ctx, job)
	check(t, err)
	g, err := q.Consume(ctx, "workers")
	check(t, err)
	defer g.Close()
	if err := g.Handle(ctx, 1, nil); !errors.Is(err, client.ErrBadRequest) {
		t.Errorf("Handle without a function: %v", err)
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	g.Handle(ctx, 1, func(_ context.Context, m *client.Message) error {
		switch m.Attempt {
		case 1:
			panic("bug")
		case 2:
			return client.RetryAfter(time.Millisecond, errors.New("bad \xff"))
		}
		stop()
		return nil
	})
	got := ended(t, spans, 4)
	for i, status := range []string{"the handler panicked", "retry after 1ms: bad \uFFFD", ""} {
		s := got[i+1]
		wantAttributes(t, s, "messaging.operation.type=process", "messaging.message.id=0/0",
			"messaging.consumer.group.name=workers", "margay.message.attempt="+strconv.Itoa(i+1))
		if s.Status().Description != status {
			t.Errorf("attempt %d: status %+v, want %q", i+1, s.Status(), status)
		}
		if s.Parent().SpanID() != got[0].SpanContext().SpanID() || !linksTo(s, got[0]) {
			t.Errorf("attempt %d does not continue the push", i+1)
		}
	}
}

func TestWorkContinuesThePush(t *testing.T) {
	ctx, c, spans := start(t)
	_, err := c.Queue("jobs").Push(ctx, job)
	check(t, err)
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	check(t, c.Queue("jobs").Work(ctx, "workers", func(context.Context, *client.Message) error {
		stop()
		return nil
	}))
	got := ended(t, spans, 2)
	wantAttributes(t, got[1], "messaging.destination.name=jobs", "messaging.consumer.group.name=workers")
	if got[1].Parent().SpanID() != got[0].SpanContext().SpanID() {
		t.Error("the job's span is no child of the push")
	}
}

func TestNewRootLinksToBatch(t *testing.T) {
	ctx, c, spans := start(t, otelmargay.WithNewRoot())
	recs := []client.Record{job, job}
	_, err := c.Publisher("jobs").PublishBatch(ctx, recs...)
	check(t, err)
	if recs[0].Headers != nil {
		t.Error("PublishBatch changed the caller's records")
	}
	s, err := c.Subscribe(ctx, "jobs", client.FromEarliest(), client.UntilMark())
	check(t, err)
	defer s.Close()
	for rec, err := range s.Records(ctx) {
		check(t, err)
		check(t, s.Process(ctx, rec, func(context.Context, client.Record) error { return nil }))
	}
	got := ended(t, spans, 3)
	wantAttributes(t, got[0], "messaging.batch.message_count=2")
	for _, s := range got[1:] {
		if s.Parent().IsValid() || !linksTo(s, got[0]) {
			t.Errorf("parent %v and links %v, want only a link to the batch", s.Parent(), s.Links())
		}
	}
}
