// SPDX-License-Identifier: Apache-2.0

package postgres

import (
	"context"
	"time"

	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/wait"
)

const (
	reconnectPause = 250 * time.Millisecond
	// pollInterval bounds the delay for changes that send no notification, such as a restore, and
	// for all changes behind a pooler in transaction mode.
	pollInterval = time.Second
)

// Follow refreshes s whenever another instance commits, until ctx ends. It uses a connection of
// its own. Failures are retried silently; [DB.Writable] reports them.
func (db *DB) Follow(ctx context.Context, s *store.Store) {
	for {
		db.listen(ctx, s)
		if !wait.Sleep(ctx, reconnectPause) {
			return
		}
		_ = s.Refresh(ctx) // LISTEN may fail although queries work
	}
}

func (db *DB) listen(ctx context.Context, s *store.Store) {
	conn, err := db.connect(ctx, forNotifications)
	if err != nil {
		return
	}
	defer conn.close(ctx)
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
	for conn.server.replaced.Err() == nil && conn.within(ctx, queryTimeout, subscribe) == nil {
		_ = s.Refresh(ctx)
		for conn.within(ctx, pollInterval, wait) == nil {
			if tag != s.Head().Tag {
				_ = s.Refresh(ctx)
			}
		}
	}
}
