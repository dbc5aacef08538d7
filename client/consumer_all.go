// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"maps"
	"slices"
	"sync"
)

// liveConsumers returns the consumers that have not ended.
func (c *Client) liveConsumers() []*Consumer {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Collect(maps.Keys(c.consumers))
}

// drainConsumers drains all consumers concurrently.
func (c *Client) drainConsumers(ctx context.Context) []error {
	live := c.liveConsumers()
	errs := make([]error, len(live))
	var all sync.WaitGroup
	for i, g := range live {
		all.Go(func() { errs[i] = g.Drain(ctx) })
	}
	all.Wait()
	return slices.DeleteFunc(errs, func(err error) bool { return err == nil })
}

// closeConsumers closes all consumers concurrently, while their connections are still open.
func (c *Client) closeConsumers() {
	var all sync.WaitGroup
	for _, g := range c.liveConsumers() {
		all.Go(g.Close)
	}
	all.Wait()
}
