// SPDX-License-Identifier: Apache-2.0

// Tracing follows one order through a stream and a queue with OpenTelemetry, and prints its trace.
//
//	margay serve &
//	margay stream create orders && margay queue create receipts
//	go run ./examples/tracing
package main

import (
	"context"
	"log"
	"os"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/propagation"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"

	"margay.dev/client"
	"margay.dev/otelmargay"
)

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	err := run(ctx, log.New(os.Stdout, "", 0))
	cancel()
	if err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, out *log.Logger) error {
	// A service would pass an OTLP exporter to sdktrace.WithBatcher instead.
	spans := tracetest.NewSpanRecorder()
	provider := sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(spans))

	otel.SetTracerProvider(provider)
	otel.SetTextMapPropagator(propagation.TraceContext{}) // without this, no headers are written
	plain, err := client.ConnectNamed(ctx, "local")
	if err != nil {
		return err
	}
	c := otelmargay.Wrap(plain)
	defer c.Close()

	order, err := checkout(ctx, c)
	if err != nil {
		return err
	}
	if err := bill(ctx, c, order); err != nil {
		return err
	}
	if err := mail(ctx, c); err != nil {
		return err
	}
	printTree(out, spans.Ended(), trace.SpanID{}, "")
	return provider.Shutdown(ctx)
}

// checkout starts a trace and publishes an order.
func checkout(ctx context.Context, c *otelmargay.Client) (client.Ack, error) {
	ctx, span := otel.Tracer("shop").Start(ctx, "checkout")
	defer span.End()
	return c.Publisher("orders").Publish(ctx, client.Record{Value: []byte("a lamp")})
}

// bill queues a receipt for the order. It learns of the trace only from the record's headers.
func bill(ctx context.Context, c *otelmargay.Client, order client.Ack) error {
	orders, err := c.Subscribe(ctx, "orders", client.Shards(order.Shard),
		client.FromOffset(order.Shard, order.Offset), client.UntilMark())
	if err != nil {
		return err
	}
	defer orders.Close()
	receipts := c.Queue("receipts")
	for rec, err := range orders.Records(ctx) {
		if err != nil {
			return err
		}
		err = orders.Process(ctx, rec, func(ctx context.Context, rec client.Record) error {
			_, err := receipts.Push(ctx, client.Record{Value: rec.Value})
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// mail processes one receipt. A long-running worker would call Handle instead.
func mail(ctx context.Context, c *otelmargay.Client) error {
	mailers, err := c.Queue("receipts").Consume(ctx, "mailers")
	if err != nil {
		return err
	}
	defer mailers.Close()
	for m, err := range mailers.Messages(ctx) {
		if err != nil {
			return err
		}
		return mailers.Process(ctx, m, func(ctx context.Context, m *client.Message) error {
			return m.Ack(ctx)
		})
	}
	return nil
}

func printTree(out *log.Logger, spans []sdktrace.ReadOnlySpan, parent trace.SpanID, indent string) {
	for _, s := range spans {
		if s.Parent().SpanID() == parent {
			out.Printf("%s%s (%s)", indent, s.Name(), s.SpanKind())
			printTree(out, spans, s.SpanContext().SpanID(), indent+"  ")
		}
	}
}
