// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/jackc/pgx/v5"

	"margay.dev/client"
)

var errFenced = errors.New("the read model has a later writer, or is being rebuilt")

// keepRevenue updates the read model whenever this instance has the lock, until ctx ends.
func (s *shop) keepRevenue(ctx context.Context) error {
	for {
		err := s.margay.Cache("locks").WithLock(ctx, "revenue", s.sumSales, client.LockTTL(s.lockTTL))
		if ctx.Err() != nil {
			return nil //nolint:nilerr // the normal end
		}
		slog.Warn("revenue is not being updated here; waiting for the lock again", "error", err)
		time.Sleep(time.Second)
	}
}

// sumSales follows the sales from the stored position.
func (s *shop) sumSales(ctx context.Context, fence client.LockFence) error {
	// One statement stores the fence and reads the position, so no former holder can write in between.
	var position string
	err := s.db.QueryRow(ctx, `UPDATE revenue_state SET fence = $1 WHERE fence <= $1 RETURNING position`,
		fence.String()).Scan(&position)
	if errors.Is(err, pgx.ErrNoRows) {
		return errFenced
	}
	if err != nil {
		return err
	}

	from := client.FromEarliest()
	if position != "" {
		from = client.FromPosition(position)
	}
	sales, err := s.margay.Subscribe(ctx, "sales", from)
	if err != nil {
		return err
	}
	defer sales.Close()
	for batch, err := range sales.Batches(ctx, 500) {
		if err != nil {
			return err
		}
		if err := s.addSales(ctx, batch, sales.Position(), fence); err != nil { // in one transaction
			return err
		}
	}
	return nil
}

// addSales commits a batch together with the position after it, so each record counts once. After an outage
// beyond the dedup window, the outbox can store a sale twice, so an order that is already summed is skipped.
func (s *shop) addSales(ctx context.Context, batch []client.Record, position string, fence client.LockFence) error {
	return pgx.BeginFunc(ctx, s.db, func(tx pgx.Tx) error {
		moved, err := tx.Exec(ctx, `UPDATE revenue_state SET position = $1 WHERE fence = $2`, position, fence.String())
		if err != nil {
			return err
		}
		if moved.RowsAffected() == 0 {
			return errFenced
		}
		var sums pgx.Batch
		for _, rec := range batch {
			var o order
			if err := json.Unmarshal(rec.Value, &o); err != nil {
				return fmt.Errorf("decode sale %d/%d: %w", rec.Shard, rec.Offset, err)
			}
			sums.Queue(`WITH added AS (INSERT INTO revenue_orders VALUES ($1) ON CONFLICT DO NOTHING RETURNING id)
				INSERT INTO revenue SELECT $2::text, $3::bigint FROM added
				ON CONFLICT (customer) DO UPDATE SET cents = revenue.cents + excluded.cents`, o.ID, o.Customer, o.Cents)
		}
		return tx.SendBatch(ctx, &sums).Close()
	})
}

// rebuildRevenue empties the read model, and makes the running instances sum all sales again.
func (s *shop) rebuildRevenue(ctx context.Context) error {
	// This is one transaction. The update waits for the holder's batch, and fences off its later ones.
	if _, err := s.db.Exec(ctx, `UPDATE revenue_state SET position = '', fence = ''; DELETE FROM revenue; DELETE FROM revenue_orders`); err != nil {
		return err
	}
	// The holder would otherwise notice only at the next sale.
	_, err := s.margay.Cache("locks").Delete(ctx, "revenue")
	return err
}
