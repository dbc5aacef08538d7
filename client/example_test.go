// SPDX-License-Identifier: Apache-2.0

package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"margay.dev/client"
	"margay.dev/client/admin"
)

// Connect with the context file written by `margay serve`, and publish one record. The examples
// expect an empty stream: `margay stream create orders --shards 4`.
func Example() {
	ctx := context.Background()
	c, err := client.ConnectNamed(ctx, "local")
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	p := c.Publisher("orders")
	ack, err := p.Publish(ctx, client.Record{Key: []byte("42"), Value: []byte("paid")})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("stored at offset", ack.Offset)
	// Prints: stored at offset 0
}

// Publish a typed value, and decode it in a subscription.
func ExampleStreamOf() {
	ctx := context.Background()
	c, err := client.ConnectNamed(ctx, "local")
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	type Order struct{ Cents int }
	orders := c.StreamOf[Order]("orders")
	if _, err := orders.Publish(ctx, "42", Order{Cents: 1250}); err != nil {
		log.Fatal(err)
	}
	s, err := c.Subscribe(ctx, orders.Name(), client.FromEarliest(), client.UntilMark())
	if err != nil {
		log.Fatal(err)
	}
	defer s.Close()
	for rec, err := range s.Records(ctx) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(orders.Decode(rec.Value))
	}
	// Prints: {1250} <nil>
}

// Push a typed job, and run a worker until it has the job.
func ExampleQueueOf() {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	c, err := client.ConnectNamed(ctx, "local")
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	type Shipment struct{ City string }
	shipments := c.QueueOf[Shipment]("orders")
	if _, err := shipments.Push(ctx, "42", Shipment{City: "Quito"}); err != nil {
		log.Fatal(err)
	}
	err = shipments.Work(ctx, "shipping", func(_ context.Context, m *client.Message, s Shipment) error {
		fmt.Printf("order %s goes to %s\n", m.Key, s.City)
		stop() // a service would stop at a signal
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}
	// Prints: order 42 goes to Quito
}

// Change a key's value without losing a concurrent change.
func ExampleCacheOf_Update() {
	ctx := context.Background()
	c, err := client.ConnectNamed(ctx, "local")
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	type Order struct{ Items []string }
	orders := c.CacheOf[Order]("orders")
	for _, item := range []string{"hat", "scarf"} {
		_, err := orders.Update(ctx, "42", func(o *Order, _ bool) error {
			o.Items = append(o.Items, item)
			return nil
		})
		if err != nil {
			log.Fatal(err)
		}
	}
	for item, err := range orders.List(ctx) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(item.Key, item.Value.Items)
	}
	// Prints: 42 [hat scarf]
}

// Publish many records without waiting for each, then flush.
func ExamplePublisher_PublishAsync() {
	ctx := context.Background()
	c, err := client.ConnectNamed(ctx, "local")
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	p := c.Publisher("orders", client.WithCompression(client.Zstd))
	var last client.Future
	for i := range 10_000 {
		last = p.PublishAsync(ctx, client.Record{Key: []byte("42"), Value: fmt.Append(nil, i)})
	}
	if err := p.Flush(ctx); err != nil {
		log.Fatal(err)
	}
	ack, _ := last.Wait(ctx)
	fmt.Println("the last one is at offset", ack.Offset)
	// Prints: the last one is at offset 9999
}

// Publish records atomically within each shard.
func ExamplePublisher_PublishBatch() {
	ctx := context.Background()
	c, err := client.ConnectNamed(ctx, "local")
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	order := []byte("42")
	acks, err := c.Publisher("orders").PublishBatch(ctx,
		client.Record{Key: order, Value: []byte("created")},
		client.Record{Key: order, Value: []byte("paid")},
	)
	if err != nil {
		log.Fatal(err)
	}
	for _, ack := range acks {
		fmt.Println(len(ack.Records), "records from offset", ack.Offset)
	}
	// Prints: 2 records from offset 0
}

// Read from the beginning, save the position, and resume from it.
func ExampleClient_Subscribe() {
	ctx := context.Background()
	c, err := client.ConnectNamed(ctx, "local")
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	p := c.Publisher("orders")
	start := client.FromEarliest()
	for _, state := range []string{"created", "paid"} {
		_, err := p.Publish(ctx, client.Record{Key: []byte("42"), Value: []byte(state)})
		if err != nil {
			log.Fatal(err)
		}
		// Without UntilMark, the subscription would wait for new records.
		s, err := c.Subscribe(ctx, "orders", start, client.UntilMark())
		if err != nil {
			log.Fatal(err)
		}
		for rec, err := range s.Records(ctx) {
			if err != nil {
				log.Fatal(err)
			}
			fmt.Printf("%d: %s = %s\n", rec.Offset, rec.Key, rec.Value)
		}
		start = client.FromPosition(s.Position())
		s.Close()
	}
	// Prints:
	// 0: 42 = created
	// 1: 42 = paid
}

// Update a key only if nobody else has changed it.
func ExampleClient_Cache() {
	ctx := context.Background()
	c, err := client.ConnectNamed(ctx, "local")
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	orders := c.Cache("orders")
	version, err := orders.Put(ctx, "42", []byte("created"))
	if err != nil {
		log.Fatal(err)
	}
	for _, state := range []string{"paid", "cancelled"} {
		_, err := orders.Put(ctx, "42", []byte(state), client.IfVersion(version))
		fmt.Println(state, "conflicts:", errors.Is(err, client.ErrConflict))
	}
	entry, err := orders.Get(ctx, "42")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("42 is %s\n", entry.Value)
	// Prints:
	// paid conflicts: false
	// cancelled conflicts: true
	// 42 is paid
}

// Push a message, consume it in a group and acknowledge it.
func ExampleClient_Queue() {
	ctx := context.Background()
	c, err := client.ConnectNamed(ctx, "local")
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	q := c.Queue("orders")
	if _, err := q.Push(ctx, client.Record{Value: []byte("ship 42")}); err != nil {
		log.Fatal(err)
	}
	consumer, err := q.Consume(ctx, "shipping")
	if err != nil {
		log.Fatal(err)
	}
	defer consumer.Close()
	for m, err := range consumer.Messages(ctx) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Printf("%s, attempt %d\n", m.Value, m.Attempt)
		if err := m.Ack(ctx); err != nil {
			log.Fatal(err)
		}
		break // a worker would continue
	}
	// Prints: ship 42, attempt 1
}

// Check an error's code, or use its class to decide whether to retry.
func ExampleError() {
	ctx := context.Background()
	c, err := client.ConnectNamed(ctx, "local")
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	_, err = c.Publisher("missing").Publish(ctx, client.Record{Value: []byte("x")})
	switch e := client.AsError(err); {
	case err == nil:
	case errors.Is(err, client.ErrNotFound):
		fmt.Println("create the stream first")
	case e.Class == client.Unknown:
		fmt.Println("it may be stored")
	case e.Class == client.Refused:
		fmt.Println("it is not stored; try again after", e.RetryAfter)
	default:
		fmt.Println("it is not stored, and will not be:", err)
	}
	// Prints: create the stream first
}

// Create a stream, or verify the settings of an existing one.
func Example_admin() {
	a, err := admin.Named("local")
	if err != nil {
		log.Fatal(err)
	}
	defer a.Close()
	s, err := a.EnsureStream(context.Background(), admin.StreamSpec{Name: "orders", Shards: new(4)})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(s.Name, s.Shards)
	// Prints: orders 4
}

// Create a cache whose records live for half an hour, unless they are put with a TTL of their own.
func Example_adminCache() {
	a, err := admin.Named("local")
	if err != nil {
		log.Fatal(err)
	}
	defer a.Close()
	k, err := a.EnsureCache(context.Background(), admin.CacheSpec{Name: "sessions", TTL: new(admin.Duration(30 * time.Minute))})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(k.Name, k.TTL)
	// Prints: sessions 30m
}
