// SPDX-License-Identifier: Apache-2.0

package guide

import (
	"bytes"
	"context"
	"errors"
	"time"

	"margay.dev/client"
)

// bill writes the invoice once, even if the message is redelivered.
func bill(ctx context.Context, invoices *client.Cache, m *client.Message, invoice []byte) error {
	_, err := invoices.Put(ctx, m.DedupID(), invoice, client.IfAbsent())
	if errors.Is(err, client.ErrConflict) {
		return nil // it was written before, and the ack was lost
	}
	return err
}

// finishPart records that one of an order's parts is done, and pushes the shipment once all are.
func finishPart(ctx context.Context, c *client.Client, order, part string, total uint64) error {
	prefix := order + "/"
	if _, err := c.Cache("parts").Put(ctx, prefix+part, nil, client.TTL(7*24*time.Hour)); err != nil {
		return err
	}
	done, err := c.Cache("parts").Count(ctx, client.Prefix(prefix))
	if err != nil {
		return err
	}
	if done < total {
		return nil
	}
	_, err = c.Queue("shipments").Push(ctx, client.Record{Value: []byte(order), DedupID: order})
	return err
}

// coalesced returns a handler that runs reindex once for all the waiting jobs of a key.
func coalesced(c *client.Client, reindex func(ctx context.Context, key string) error) client.Handler {
	return func(ctx context.Context, m *client.Message) error {
		key, covered := string(m.Key), c.CacheOf[uint64]("reindexed")
		if end, err := covered.Get(ctx, key); err == nil && m.Offset < end {
			return nil // a run began after this push
		}
		shards, err := c.Offsets(ctx, "reindex") // before the work reads its data
		if err != nil {
			return err
		}
		if err := reindex(ctx, key); err != nil {
			return err
		}
		_, err = covered.Put(ctx, key, shards[m.Shard].Latest)
		return err
	}
}

func watchOrders(ctx context.Context, c *client.Client, name string) (*client.Consumer, error) {
	events, err := c.Queue("shop").Consume(ctx, name, client.EnsureGroup(client.GroupConfig{
		Filter:      client.MatchKeys("orders/eu/#"),
		From:        client.PlaceLatest(),
		DeleteAfter: 5 * time.Minute,
	}))
	return events, err
}

func serveShouts(ctx context.Context, workers *client.Consumer) error {
	return workers.HandleCalls(ctx, 8, func(_ context.Context, m *client.Message) ([]byte, error) {
		return bytes.ToUpper(m.Value), nil // an error counts as in Handle
	})
}

func serveUsers(ctx context.Context, workers *client.Consumer, emails map[string]string) error {
	return workers.HandleCalls(ctx, 8, func(_ context.Context, m *client.Message) ([]byte, error) {
		email, ok := emails[string(m.Value)]
		if !ok {
			return nil, &client.ErrorReply{Type: "not_found", Message: "no such user"}
		}
		return []byte(email), nil
	})
}

// emailOf returns an empty address for an unknown user.
func emailOf(ctx context.Context, c *client.Client, user string) (string, error) {
	reply, err := c.Queue("users").Call(ctx, client.Record{Value: []byte(user)})
	if e, ok := errors.AsType[*client.ErrorReply](err); ok && e.Type == "not_found" {
		return "", nil
	}
	return string(reply.Value), err
}

func shout(ctx context.Context, c *client.Client) ([]byte, error) {
	reply, err := c.Queue("shouts").Call(ctx, client.Record{Value: []byte("hello")})
	if err != nil {
		return nil, err // a *client.CallError has the call's ticket, its state and the reason
	}
	return reply.Value, nil
}
