// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"os"

	"margay.dev/client"
	"margay.dev/client/admin"
	"margay.dev/wire/control"
)

// setup creates the logs. A Kafka consumer group needs its orders in a stream.
func setup(ctx context.Context, kafka bool) error {
	cluster, err := control.LoadContext(os.Getenv("MARGAY_CONTEXT"))
	if err != nil {
		return err
	}
	a, err := admin.FromContext(*cluster)
	if err != nil {
		return err
	}
	defer a.Close()
	if kafka {
		_, err = a.EnsureStream(ctx, admin.StreamSpec{Name: "orders"})
	} else {
		_, err = a.EnsureQueue(ctx, admin.QueueSpec{Name: "orders"})
	}
	_, auditErr := a.EnsureStream(ctx, admin.StreamSpec{Name: "audit"})
	return errors.Join(err, auditErr)
}

func connect(ctx context.Context) (*client.Client, error) {
	cluster, err := control.LoadContext(os.Getenv("MARGAY_CONTEXT"))
	if err != nil {
		return nil, err
	}
	return client.Connect(ctx, "", client.WithContext(*cluster))
}

// order is the test. It need not wait, because a trial lasts until the workers have no lag.
func order(ctx context.Context) error {
	c, err := connect(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	orders := c.Publisher("orders")
	for n := range orderCount {
		if _, err := orders.Publish(ctx, client.Record{Value: []byte(orderName(n))}); err != nil {
			return err
		}
	}
	return nil
}

func work(ctx context.Context, l ledger) error {
	c, err := connect(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	orders, err := c.Queue("orders").Consume(ctx, "billing")
	if err != nil {
		return err
	}
	audit := c.Publisher("audit")
	return orders.Handle(ctx, 1, func(ctx context.Context, m *client.Message) error {
		return l.bill(ctx, string(m.Value), func(ctx context.Context) error {
			_, err := audit.Publish(ctx, client.Record{Value: m.Value})
			return err
		})
	})
}
