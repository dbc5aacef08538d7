// SPDX-License-Identifier: Apache-2.0

package postgres

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"margay.dev/controlplane/internal/store"
)

const (
	reconnectPause = 250 * time.Millisecond
	// pollInterval bounds the delay for changes that send no notification, such as a restore.
	pollInterval = time.Second
)

// Follow refreshes s whenever another instance commits, until ctx ends. It uses a connection outside
// the pool. Failures are retried silently; [DB.Writable] reports them.
func (db *DB) Follow(ctx context.Context, s *store.Store) {
	for {
		db.listen(ctx, s)
		select {
		case <-ctx.Done():
			return
		case <-time.After(reconnectPause):
			_ = s.Refresh(ctx) // a standby refuses LISTEN
		}
	}
}

func (db *DB) listen(ctx context.Context, s *store.Store) {
	conn, err := pgx.ConnectConfig(ctx, db.pool.Config().ConnConfig)
	if err != nil {
		return
	}
	within := func(d time.Duration, f func(context.Context) error) error {
		ctx, cancel := context.WithTimeout(ctx, d)
		defer cancel()
		return f(ctx)
	}
	defer func() { _ = within(queryTimeout, conn.Close) }() // nothing was written
	subscribe := func(ctx context.Context) error {
		_, err := conn.Exec(ctx, "LISTEN "+channel)
		return err
	}
	var tag string
	wait := func(ctx context.Context) error {
		n, err := conn.WaitForNotification(ctx)
		if err == nil {
			tag = n.Payload
		}
		return err
	}
	// Repeating LISTEN after a quiet interval also detects a dead connection.
	for within(queryTimeout, subscribe) == nil {
		_ = s.Refresh(ctx)
		for within(pollInterval, wait) == nil {
			if tag != s.Head().Tag {
				_ = s.Refresh(ctx)
			}
		}
	}
}
