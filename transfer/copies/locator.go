// SPDX-License-Identifier: Apache-2.0

package copies

import (
	"context"
	"sync"
	"sync/atomic"

	"margay.dev/wire/control"
)

// Locator shares the latest placement of a log among its shards' requests. After a failover, each would
// otherwise wait for its own dial of the dead broker. It is safe for concurrent use.
type Locator struct {
	client *Client
	log    *control.Log
	first  func() error // the first lookup, which runs once
	shards atomic.Pointer[[]control.ShardDocument]
}

// Locate returns a locator that looks the log up at its first use.
func (c *Client) Locate(ctx context.Context, log *control.Log) *Locator {
	l := &Locator{client: c, log: log}
	l.first = sync.OnceValue(func() error {
		return c.Retry(ctx, func(bool) error { return l.refresh(ctx) })
	})
	return l
}

func (l *Locator) refresh(ctx context.Context) error {
	shards, err := l.client.Shards(ctx, l.log)
	if err == nil {
		l.shards.Store(&shards)
	}
	return err
}

// Retry is like [Client.RetryShard], and starts from the latest lookup of any shard.
func (l *Locator) Retry(ctx context.Context, shard int, try func(control.ShardDocument) error) error {
	if err := l.first(); err != nil {
		return err
	}
	return l.client.Retry(ctx, func(again bool) error {
		if again {
			if err := l.refresh(ctx); err != nil {
				return err
			}
		}
		return try((*l.shards.Load())[shard])
	})
}
