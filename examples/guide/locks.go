// SPDX-License-Identifier: Apache-2.0

package guide

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"

	"margay.dev/client"
)

func locked(ctx context.Context, c *client.Client, writeReports func(context.Context, client.LockFence) error) error {
	err := c.Cache("locks").WithLock(ctx, "reports", func(ctx context.Context, fence client.LockFence) error {
		return writeReports(ctx, fence)
	})
	return err
}

var errFenced = errors.New("a later holder has the lock")

// checkFence must be the first statement of each transaction that the lock protects.
func checkFence(ctx context.Context, tx pgx.Tx, name string, fence client.LockFence) error {
	tag, err := tx.Exec(ctx, `
		INSERT INTO fences (name, fence) VALUES ($1, $2)
		ON CONFLICT (name) DO UPDATE SET fence = excluded.fence
		WHERE fences.fence <= excluded.fence`, name, fence.String())
	if err == nil && tag.RowsAffected() == 0 {
		return errFenced
	}
	return err
}

func campaign(ctx context.Context, c *client.Client, lead func(context.Context, client.LockFence) error) error {
	for {
		err := c.Cache("locks").WithLock(ctx, "scheduler", lead)
		if !errors.Is(err, client.ErrNoLongerOwner) && !errors.Is(err, errFenced) {
			return err
		}
	}
}
