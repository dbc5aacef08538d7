// SPDX-License-Identifier: Apache-2.0

package guide

import (
	"context"
	"fmt"

	"margay.dev/client"
)

// Order is a stream's value.
type Order struct{ Cents int64 }

func placeOrder(ctx context.Context, c *client.Client) error {
	orders := c.StreamOf[Order]("orders")
	_, err := orders.Publish(ctx, "order-42", Order{Cents: 1250})
	return err
}

func together(ctx context.Context, p *client.Publisher, order string, lines [][]byte) error {
	for n, line := range lines {
		rec := client.Record{
			Key:      fmt.Appendf(nil, "%s/line/%d", order, n),
			ShardKey: []byte(order),
			Value:    line,
		}
		if _, err := p.Publish(ctx, rec); err != nil {
			return err
		}
	}
	return nil
}

func once(ctx context.Context, p *client.Publisher) error {
	rec := client.Record{Key: []byte("order-42"), Value: []byte("paid"), DedupID: "payment/8c1f"}
	ack, err := p.Publish(ctx, rec)
	if err != nil {
		return err
	}
	if ack.Duplicate {
		fmt.Println("already stored at offset", ack.Offset)
	}
	return nil
}

func importLines(ctx context.Context, c *client.Client, lines [][]byte) error {
	p := c.Publisher("readings", client.ProducerName("import/meters"))
	last, err := p.Sequences(ctx)
	if err != nil {
		return err
	}
	for i, line := range lines {
		n := uint64(i + 1) // the first is 1
		rec := client.Record{Value: line}
		shard, err := p.ShardOf(ctx, rec, client.Sequence(n))
		if err != nil {
			return err
		}
		if n <= last[shard] {
			continue // already stored
		}
		p.PublishAsync(ctx, rec, client.Sequence(n))
	}
	return p.Flush(ctx)
}
