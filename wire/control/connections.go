// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"time"
)

// ConnectionDocument is an authenticated connection from a client to a broker.
type ConnectionDocument struct {
	ID             string    `json:"id" doc:"NODE:CONN, where CONN names the connection in the broker's log"`
	Node           string    `json:"node"`
	Tenant         string    `json:"tenant"`
	Subject        string    `json:"subject" doc:"Name of the API key or user"`
	Remote         string    `json:"remote" doc:"The client's address"`
	Client         string    `json:"client" doc:"Library name that the client reported"`
	Connected      time.Time `json:"connected"`
	Subscriptions  uint32    `json:"subscriptions" doc:"Open subscriptions, watch lanes and consumers"`
	PublishedBytes uint64    `json:"published_bytes" doc:"Bytes received in publishes, including refused ones"`
}

// ConnectionPage is one page of connections, in order of broker.
type ConnectionPage struct {
	Items       []ConnectionDocument `json:"items"`
	Next        string               `json:"next,omitempty" doc:"Cursor of the next page, which may be empty"`
	Unreachable []string             `json:"unreachable,omitempty" doc:"Brokers that did not respond, and whose connections are missing"`
}

func connectionsPath(tenant string) string { return scopePath(tenant) + "/connections" }

// Connections returns the connections of a tenant, or of all tenants if it is empty. It also
// returns the brokers that did not respond.
func (c *Client) Connections(ctx context.Context, tenant string) (all []ConnectionDocument, unreachable []string, err error) {
	for cursor := ""; ; {
		var p ConnectionPage
		if err := c.do(ctx, http.MethodGet, connectionsPath(tenant)+"?limit=1000&cursor="+url.QueryEscape(cursor), "", nil, &p); err != nil {
			return nil, nil, err
		}
		all, unreachable = append(all, p.Items...), append(unreachable, p.Unreachable...)
		if cursor = p.Next; cursor == "" {
			return all, slices.Compact(unreachable), nil
		}
	}
}

// CloseConnection closes a connection of the tenant, or of any tenant if it is empty. The client
// can reconnect unless its key is revoked.
func (c *Client) CloseConnection(ctx context.Context, tenant, id string) error {
	return c.do(ctx, http.MethodDelete, connectionsPath(tenant)+pathLevel(id), "", nil, nil)
}
