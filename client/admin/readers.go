// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"context"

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
