// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"net/http"
	"time"
)

// CursorDocument is the position of a durable subscription in one shard.
type CursorDocument struct {
	Name       string    `json:"name"`
	Shard      uint32    `json:"shard"`
	Offset     uint64    `json:"offset" doc:"Offset of the next record to read"`
	Generation uint64    `json:"generation"`
	Lag        uint64    `json:"lag" doc:"Retained records that have not been read"`
	Held       bool      `json:"held" doc:"Whether a subscription has the cursor open"`
	Updated    time.Time `json:"updated" doc:"When the cursor was last opened or moved"`
}

// Cursors returns a log's cursors in order of shard and name.
func (c *Client) Cursors(ctx context.Context, tenant, namespace, log string) ([]CursorDocument, error) {
	return list[CursorDocument](ctx, c, c.Logs("log").one(tenant, namespace, log)+"/cursors")
}

// DeleteCursor deletes a durable subscription in all shards and ends its reader.
func (c *Client) DeleteCursor(ctx context.Context, tenant, namespace, log, cursor string) error {
	return c.do(asCommand(ctx), http.MethodDelete, c.Logs("log").one(tenant, namespace, log)+"/cursors"+pathLevel(cursor), "", nil, nil)
}
