// SPDX-License-Identifier: Apache-2.0

package otelmargay

import (
	"context"
	"errors"
	"strconv"
	"strings"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	semconv "go.opentelemetry.io/otel/semconv/v1.45.0"
	"go.opentelemetry.io/otel/trace"

	"margay.dev/client"
)

const (
	attemptKey   = attribute.Key("margay.message.attempt")
	duplicateKey = attribute.Key("margay.message.duplicate")
)

// operation creates the spans of one kind of call on one log.
type operation struct {
	c    *Client
	name string
	opts []trace.SpanStartOption
}

func (c *Client) operation(verb, log string, kind trace.SpanKind, attrs ...attribute.KeyValue) operation {
	return operation{c: c, name: verb + " " + log, opts: []trace.SpanStartOption{
		trace.WithSpanKind(kind),
		trace.WithAttributes(append(attrs,
			semconv.MessagingSystemNameKey.String("margay"),
			semconv.MessagingOperationName(verb),
			semconv.MessagingDestinationName(log),
		)...),
	}}
}

func (o operation) start(ctx context.Context, opts ...trace.SpanStartOption) (context.Context, trace.Span) {
	return o.c.tracer.Start(ctx, o.name, append(opts, o.opts...)...)
}

// location returns the attributes that identify a stored record.
func location(shard uint32, offset uint64) []attribute.KeyValue {
	return []attribute.KeyValue{
		semconv.MessagingDestinationPartitionID(strconv.FormatUint(uint64(shard), 10)),
		semconv.MessagingMessageID(client.MessageID{Shard: shard, Offset: offset}.String()),
	}
}

// end ends the span, and marks it as failed if err is not nil.
func end(span trace.Span, err error) {
	if _, postponed := errors.AsType[*client.PostponeError](err); err != nil && !postponed {
		kind := semconv.ErrorTypeOther
		if e, ok := errors.AsType[*client.Error](err); ok {
			kind = semconv.ErrorTypeKey.String(e.Code.Error())
		}
		span.SetAttributes(kind)
		// An error may quote a binary value, and OTLP requires UTF-8.
		span.SetStatus(codes.Error, strings.ToValidUTF8(err.Error(), "\uFFFD"))
	}
	span.End()
}
