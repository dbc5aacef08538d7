// SPDX-License-Identifier: Apache-2.0

package guide

import (
	"context"
	"errors"

	"margay.dev/client"
)

var errNoAddress = errors.New("no such address")

func mail(ctx context.Context, c *client.Client, send func(context.Context, *client.Message) error) error {
	mailers, err := c.Queue("emails").Consume(ctx, "mailers") // creates the group if needed
	if err != nil {
		return err
	}
	defer mailers.Close()
	return mailers.Handle(ctx, 8, func(ctx context.Context, m *client.Message) error {
		err := send(ctx, m) // Handle extends the claim, and cancels ctx if it is lost
		if errors.Is(err, errNoAddress) {
			return client.RejectMessage(err)
		}
		return err // nil acks; an error or a panic causes a retry
	})
}

// bill writes the invoice once, even if the message is redelivered.
func bill(ctx context.Context, invoices *client.Cache, m *client.Message, invoice []byte) error {
	_, err := invoices.Put(ctx, m.DedupID(), invoice, client.IfAbsent())
	if errors.Is(err, client.ErrConflict) {
		return nil // it was written before, and the ack was lost
	}
	return err
}
