// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"time"

	"margay.dev/client"
	"margay.dev/otelmargay"
)

// takePayments works on payment jobs until ctx ends.
func (s *shop) takePayments(ctx context.Context) error {
	cashier := cashier{charge: chargeCard, markPaid: s.markPaid}
	traced := otelmargay.Middleware("payments", "cashiers")
	// The provider's limit applies to all instances together. Operators tune the other settings.
	group := client.GroupConfig{Throttle: &client.Throttle{Rate: client.Rate{Count: 20, Per: time.Second}}}
	return s.margay.Queue("payments").Work(ctx, "cashiers", traced(client.JSON(cashier.pay)),
		client.Concurrency(8), client.EnsureGroup(group))
}

// cashier handles payment jobs. A unit test replaces its functions.
type cashier struct {
	charge   func(ctx context.Context, idempotencyKey string, cents int64) error
	markPaid func(context.Context, order) error
}

// pay charges an order. A job can be delivered twice, so each step tolerates a repeat.
func (c cashier) pay(ctx context.Context, _ *client.Message, o order) error {
	switch err := c.charge(ctx, o.ID, o.Cents); {
	case errors.Is(err, errDeclined):
		return client.RejectMessage(err) // a dead letter at once
	case errors.Is(err, errBusy):
		return client.PostponeMessage(time.Minute) // uses no attempt
	case err != nil:
		return err // a retry after the group's backoff
	}
	return c.markPaid(ctx, o)
}

// The payment provider's refusals.
var (
	errDeclined = errors.New("the card was declined")
	errBusy     = errors.New("the provider is busy")
)

// cardLimit is the highest amount that the provider accepts, in cents.
const cardLimit = 100_000

// chargeCard stands for a call of a payment provider, which charges once for each idempotency key.
func chargeCard(_ context.Context, _ string, cents int64) error {
	if cents > cardLimit {
		return errDeclined
	}
	return nil
}
