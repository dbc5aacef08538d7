// SPDX-License-Identifier: Apache-2.0

package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os/signal"
	"syscall"
	"time"

	"margay.dev/client"
)

func send(context.Context, *client.Message) error { return nil }

// Push a delayed message and a high-priority one.
func ExampleQueue() {
	ctx := context.Background()
	c, err := client.ConnectNamed(ctx, "local")
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	emails := c.Queue("emails")
	ack, err := emails.Push(ctx, client.Record{Key: []byte("user/1"), Value: []byte("how was it?")}, client.Delay(5*time.Minute))
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("pushed", client.MessageID{Shard: ack.Shard, Offset: ack.Offset})
	if _, err := emails.Push(ctx, client.Record{Value: []byte("your code is 1234")}, client.Priority(9), client.TTL(10*time.Minute)); err != nil {
		log.Fatal(err)
	}
	// Cancel the first message.
	n, err := emails.Cancel(ctx, client.MessageID{Shard: ack.Shard, Offset: ack.Offset})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("cancelled", n)
}

// Process messages one at a time.
func ExampleConsumer_Messages() {
	ctx := context.Background()
	c, err := client.ConnectNamed(ctx, "local")
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	workers, err := c.Queue("emails").Consume(ctx, "workers", client.ConsumerName("mailer-1"))
	if err != nil {
		log.Fatal(err)
	}
	defer workers.Close()
	for m, err := range workers.Messages(ctx) {
		if err != nil {
			log.Fatal(err) // ctx ended or the group was deleted; a lost broker does not end the loop
		}
		settle := m.AckAsync
		if err := send(ctx, m); err != nil {
			settle = func() *client.Settlement { return m.NackAsync(0, err.Error()) } // redeliver after the group's backoff
		}
		err = settle().Wait(ctx)
		if errors.Is(err, client.ErrNoLongerOwner) {
			log.Printf("%s took too long, attempt %d: somebody else has it", m.ID(), m.Attempt)
		} else if err != nil {
			log.Fatal(err)
		}
	}
}

// Process eight messages at a time. On SIGTERM, finish those in progress and release the rest.
func ExampleQueueOf_Work() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	c, err := client.ConnectNamed(ctx, "local")
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	type Email struct{ To string }
	mail := func(ctx context.Context, m *client.Message, e Email) error {
		if e.To == "" {
			return client.RejectMessage(errors.New("no address")) // retrying would not help
		}
		err := send(ctx, m) // the claim is extended automatically; ctx ends if it is lost
		if errors.Is(err, client.ErrOverloaded) {
			return client.RetryAfter(time.Minute, err)
		}
		return err // nil acks the message; an error or panic nacks it
	}
	if err := c.QueueOf[Email]("emails").Work(ctx, "mailers", mail, client.Concurrency(8)); err != nil {
		log.Fatal(err)
	}
}

// Ack a message and push the next step atomically, so that no failure duplicates it.
func ExampleMessage_AckAndPublish() {
	ctx := context.Background()
	c, err := client.ConnectNamed(ctx, "local")
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	steps := c.Queue("steps")
	workers, err := steps.Consume(ctx, "workers")
	if err != nil {
		log.Fatal(err)
	}
	defer workers.Close()
	audit := c.Publisher("audit")
	for m, err := range workers.Messages(ctx) {
		if err != nil {
			log.Fatal(err)
		}
		// For another stream, a dedup id prevents duplicates after a redelivery.
		if _, err := audit.Publish(ctx, client.Record{DedupID: m.DedupID(), Value: m.Value}); err != nil {
			log.Fatal(err)
		}
		next := client.Record{ShardKey: m.Key, Value: append([]byte("next of "), m.Value...)} // the same key selects the same shard
		if _, err := m.AckAndPublish(ctx, next); err != nil && !errors.Is(err, client.ErrNoLongerOwner) {
			log.Fatal(err)
		}
	}
}

// Inspect the dead letters and redeliver them at ten per second.
func ExampleGroup_Redrive() {
	ctx := context.Background()
	c, err := client.ConnectNamed(ctx, "local")
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	workers := c.Queue("emails").Group("workers")
	for m, err := range workers.DeadLetters(ctx) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(m.ID(), m.Attempts, m.Error)
	}
	n, err := workers.Redrive(ctx, client.RedriveOptions{All: true, Rate: 10})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("redriven", n)
}

// Create a group with custom settings.
func ExampleGroup_Ensure() {
	ctx := context.Background()
	c, err := client.ConnectNamed(ctx, "local")
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	err = c.Queue("emails").Group("per-user").Ensure(ctx, client.GroupConfig{
		AckWait: 2 * time.Minute, MaxAttempts: 5, Backoff: []time.Duration{time.Second, time.Minute}, OrderByKey: true,
	})
	if err != nil {
		log.Fatal(err)
	}
}
