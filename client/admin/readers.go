// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"context"
	"iter"

	"margay.dev/wire/control"
)

// Groups manages the consumer groups and dead letters of one log.
// Its methods:
//
//	go doc margay.dev/wire/control.Groups
type Groups = control.Groups

// Cursor is the position and lag of a durable subscription in one shard.
type Cursor = control.CursorDocument

// Connection describes a client's connection to a broker.
type Connection = control.ConnectionDocument

// Groups returns a handle for the consumer groups of a log. It fails only if the name is invalid.
func (c *Client) Groups(log string) (Groups, error) {
	tenant, namespace, base, err := c.place(log)
	return c.http.Groups(tenant, namespace, base), err
}

// Cursors returns a log's cursors in order of shard and name.
func (c *Client) Cursors(ctx context.Context, log string) ([]Cursor, error) {
	tenant, namespace, base, err := c.place(log)
	if err != nil {
		return nil, err
	}
	return c.http.Cursors(ctx, tenant, namespace, base)
}

// DeleteCursor deletes a durable subscription and ends its reader.
func (c *Client) DeleteCursor(ctx context.Context, log, cursor string) error {
	tenant, namespace, base, err := c.place(log)
	if err != nil {
		return err
	}
	return c.http.DeleteCursor(ctx, tenant, namespace, base, cursor)
}

// Connections returns the connections of a tenant, or of all tenants if it is empty. It also
// returns the brokers that did not respond, whose connections are missing.
func (c *Client) Connections(ctx context.Context, tenant string) (all []Connection, unreachable []string, err error) {
	return c.http.Connections(ctx, tenant)
}

// CloseConnection closes a connection of the tenant, or of any tenant if it is empty. The client
// can reconnect unless its key is revoked.
func (c *Client) CloseConnection(ctx context.Context, tenant, id string) error {
	return c.http.CloseConnection(ctx, tenant, id)
}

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
