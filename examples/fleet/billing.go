// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
)

// The values of the billing's logs.
type (
	trip struct {
		City  string `json:"city"`
		Cents int64  `json:"cents"`
	}
	account struct {
		Trips int64 `json:"trips"`
	}
	invoice struct {
		Number int64 `json:"number"` // counts the device's trips from 1
		Cents  int64 `json:"cents"`
	}
)

// biller is an instance of the billing processor. Like a device, it can lose power.
type biller struct {
	access control.Context
	power
}

// run bills trips until ctx ends. Each trip counts once, whichever instances and brokers fail.
func (b *biller) run(ctx context.Context) error {
	boot, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	c, err := client.Connect(boot, "", client.WithContext(b.access), client.WithPacketConn(b.socket))
	if err != nil {
		return err
	}
	defer c.Close()
	unpaid, earned := c.QueueOf[invoice](invoices), c.Cache(revenue)
	return c.StreamOf[trip](trips).Process(ctx, "billing", c.CacheOf[account](accounts),
		func(_ context.Context, tx *client.Tx, t trip, a *account) error {
			a.Trips++
			tx.Add(earned, t.City, t.Cents)
			tx.Push(unpaid, tx.Key(), invoice{Number: a.Trips, Cents: t.Cents})
			return nil
		})
}

// startBillers starts the instances that are off.
func (f *fleet) startBillers() {
	for _, b := range f.billers {
		b.switchOn(b.run, func(err error) { f.ledger.fail(fmt.Errorf("billing stopped: %w", err)) })
	}
}

// books maps the name of each figure of the billing to its amount. Amounts only rise.
type books map[string]int64

func tripsOf(id string) string                 { return "trips of " + id }
func revenueOf(city string) string             { return "revenue of " + city }
func invoiceOf(id string, number int64) string { return fmt.Sprint("invoice ", number, " of ", id) }

// above counts the figures that are higher than in other.
func (b books) above(other books) (n int) {
	for name, amount := range b {
		if amount > other[name] {
			n++
		}
	}
	return n
}

// dispatch publishes a trip of d, and notes what it must add to the books.
func (f *fleet) dispatch(ctx context.Context, d *device) error {
	t := trip{City: d.city, Cents: 100 + rand.Int64N(5000)}
	if _, err := f.client.StreamOf[trip](trips).Publish(ctx, d.id, t); err != nil {
		return err
	}
	f.due[tripsOf(d.id)]++
	f.due[revenueOf(t.City)] += t.Cents
	f.due[invoiceOf(d.id, f.due[tripsOf(d.id)])] = t.Cents
	return nil
}

// readBooks returns what the processor has stored.
func (f *fleet) readBooks(ctx context.Context) (books, error) {
	got := books{}
	for a, err := range f.client.CacheOf[account](accounts).List(ctx) {
		if err != nil {
			return nil, err
		}
		got[tripsOf(a.Key)] = a.Value.Trips
	}
	for sum, err := range f.client.CacheOf[int64](revenue).List(ctx) {
		if err != nil {
			return nil, err
		}
		got[revenueOf(sum.Key)] = sum.Value
	}
	unpaid, err := f.client.Subscribe(ctx, invoices, client.FromEarliest(), client.UntilMark())
	if err != nil {
		return nil, err
	}
	defer unpaid.Close()
	for rec, err := range unpaid.Records(ctx) {
		if err != nil {
			return nil, err
		}
		inv, err := f.client.QueueOf[invoice](invoices).Decode(rec.Value)
		if err != nil {
			return nil, err
		}
		got[invoiceOf(string(rec.Key), inv.Number)] += inv.Cents // a repeated invoice doubles the amount
	}
	return got, nil
}

// auditBilling waits until the books are exactly what is due, but fails at once if a figure is too high.
func (f *fleet) auditBilling(ctx context.Context) error {
	start := time.Now()
	for sleep(ctx, f.cfg.idle/5) {
		if err := f.ledger.failure(); err != nil {
			return err
		}
		got, err := f.readBooks(ctx)
		if err != nil {
			return err
		}
		high, low := got.above(f.due), f.due.above(got)
		if high == 0 && low > 0 && time.Since(start) < timeout {
			continue
		}
		f.out.Printf("  billing    %d totals and invoices; %d too high, %d too low", len(f.due), high, low)
		if high+low > 0 {
			return errAudit
		}
		return nil
	}
	return ctx.Err()
}
