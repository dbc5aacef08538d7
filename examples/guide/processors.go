// SPDX-License-Identifier: Apache-2.0

package guide

import (
	"context"

	"margay.dev/client"
)

type (
	// Trip is a record of the input.
	Trip struct {
		Depot string
		Cents int64
	}
	// Vehicle is the state of a key.
	Vehicle struct{ Trips int64 }
	// Invoice is a job.
	Invoice struct{ Number, Cents int64 }
)

type billing struct {
	invoices *client.QueueOf[Invoice]
	revenue  *client.Cache
}

func (b billing) bill(_ context.Context, tx *client.Tx, t Trip, v *Vehicle) error {
	v.Trips++ // the state of the record's key
	tx.Add(b.revenue, t.Depot, t.Cents)
	tx.Push(b.invoices, tx.Key(), Invoice{Number: v.Trips, Cents: t.Cents})
	return nil
}

func runBilling(ctx context.Context, c *client.Client) error {
	b := billing{c.QueueOf[Invoice]("invoices"), c.Cache("revenue")}
	return c.StreamOf[Trip]("trips").Process(ctx, "billing", c.CacheOf[Vehicle]("vehicles"), b.bill)
}

// runBillingInline is the README's form of runBilling.
func runBillingInline(ctx context.Context, c *client.Client) error {
	vehicles := c.CacheOf[Vehicle]("vehicles")
	invoices := c.QueueOf[Invoice]("invoices")
	revenue := c.Cache("revenue")
	return c.StreamOf[Trip]("trips").Process(ctx, "billing", vehicles,
		func(_ context.Context, tx *client.Tx, t Trip, v *Vehicle) error {
			v.Trips++ // the state of the record's key
			tx.Add(revenue, t.Depot, t.Cents)
			tx.Push(invoices, tx.Key(), Invoice{Number: v.Trips, Cents: t.Cents})
			return nil
		})
}
