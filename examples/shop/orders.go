// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"encoding/json"

	"github.com/jackc/pgx/v5"

	"margay.dev/client/outbox"
	"margay.dev/otelmargay"
)

// order is the value of a payment job, and of a sale.
type order struct {
	ID       string `json:"id"`
	Customer string `json:"customer"`
	Cents    int64  `json:"cents"`
}

// placeOrder commits an order together with its payment job.
func (s *shop) placeOrder(ctx context.Context, o order) error {
	return pgx.BeginFunc(ctx, s.db, func(tx pgx.Tx) error {
		inserted, err := tx.Exec(ctx, `INSERT INTO orders VALUES ($1, $2, $3) ON CONFLICT DO NOTHING`, o.ID, o.Customer, o.Cents)
		if err != nil {
			return err
		}
		if inserted.RowsAffected() == 0 { // a repeated request
			return nil
		}
		return publish(ctx, tx, "payments", o)
	})
}

// markPaid commits an order's payment together with its sale.
func (s *shop) markPaid(ctx context.Context, o order) error {
	return pgx.BeginFunc(ctx, s.db, func(tx pgx.Tx) error {
		updated, err := tx.Exec(ctx, `UPDATE orders SET paid = true WHERE id = $1 AND NOT paid`, o.ID)
		if err != nil {
			return err
		}
		if updated.RowsAffected() == 0 { // a redelivered job
			return nil
		}
		return publish(ctx, tx, "sales", o)
	})
}

// publish adds an order to a log if tx commits.
func publish(ctx context.Context, tx pgx.Tx, log string, o order) error {
	value, err := json.Marshal(o)
	if err != nil {
		return err
	}
	m := outbox.Message{Log: log, Key: []byte(o.Customer), Value: value}
	m = otelmargay.InjectOutbox(ctx, m) // optional: the consumer continues the trace of ctx
	query, args := m.Insert()
	_, err = tx.Exec(ctx, query, args...)
	return err
}
