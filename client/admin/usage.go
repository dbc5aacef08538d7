// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"context"
	"iter"

	"margay.dev/wire/control"
)

// UsageQuery selects logs by their full names, and orders the results.
// Its fields:
//
//	go doc margay.dev/wire/control.UsageQuery
type UsageQuery = control.UsageQuery

// LogUsage iterates over the selected logs with their size and traffic. An error is the last
// element. Usage is nil unless the caller may read or manage the whole log.
func (c *Client) LogUsage(ctx context.Context, q UsageQuery) iter.Seq2[control.LogSummary, error] {
	return c.http.LogUsage(ctx, q)
}

// Consumers returns a page of the selected logs' groups and durable subscriptions, with their lag.
// The cursor is empty, or Next of the previous page.
func (c *Client) Consumers(ctx context.Context, q UsageQuery, cursor string) (control.ConsumerPage, error) {
	return c.http.Consumers(ctx, q, cursor)
}
