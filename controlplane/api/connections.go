// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"net/http"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// ConnectionInput is the path of a connection.
type ConnectionInput struct {
	ID string `path:"id" doc:"Id from the listing" maxLength:"200"`
}

// ConnectionQuery selects a page of connections.
type ConnectionQuery struct {
	Tenant string // empty for all tenants
	ConnectionFilter
	After string // the previous page's cursor
	Limit int
}

// ConnectionFilter narrows a listing of connections.
type ConnectionFilter struct {
	ClientsOnly bool   `query:"clients_only" doc:"Omit the connections of the brokers and the control plane themselves"`
	Search      string `query:"search" maxLength:"256" doc:"Return only connections whose id, tenant/subject, client or address contains this text, in any case"`
}

// ConnectionsInput is the query of a listing of connections.
type ConnectionsInput struct {
	PageInput
	ConnectionFilter
}

type tenantConnectionsInput struct {
	Tenant string `path:"tenant" doc:"Tenant" example:"default"`
	ConnectionsInput
}

type tenantConnectionInput struct {
	Tenant string `path:"tenant" doc:"Tenant" example:"default"`
	ConnectionInput
}

type connectionsOutput = payload[control.ConnectionPage]

func (d dataRoutes) registerConnections() {
	const all, ofTenant = "/v1/connections", "/v1/tenants/{tenant}/connections"
	op := func(id, method, path, summary string, permission map[string]any) huma.Operation {
		return d.operation(huma.Operation{
			OperationID: id, Method: method, Path: path, Summary: summary, Tags: []string{"connections"}, Metadata: permission,
		})
	}
	huma.Register(d.huma, op("list-connections", http.MethodGet, all, "List the client connections of all tenants", nil),
		func(ctx context.Context, in *ConnectionsInput) (*connectionsOutput, error) {
			return d.listConnections(ctx, &tenantConnectionsInput{ConnectionsInput: *in})
		})
	huma.Register(d.huma, op("close-connection", http.MethodDelete, all+"/{id}", "Close a client connection", nil),
		func(ctx context.Context, in *ConnectionInput) (*struct{}, error) {
			return d.closeConnection(ctx, &tenantConnectionInput{ConnectionInput: *in})
		})
	huma.Register(d.huma, op("list-tenant-connections", http.MethodGet, ofTenant, "List a tenant's client connections", onTenant()), d.listConnections)
	huma.Register(d.huma, op("close-tenant-connection", http.MethodDelete, ofTenant+"/{id}", "Close a tenant's client connection", onTenant()), d.closeConnection)
}

func operatorGrant() token.Grant {
	return token.Grant{Actions: []token.Action{token.Manage}, Resource: token.AllResources}
}

func (d dataRoutes) listConnections(ctx context.Context, in *tenantConnectionsInput) (*connectionsOutput, error) {
	out := &connectionsOutput{}
	return out, d.withBrokers(ctx, operatorGrant(), func(ctx context.Context, b Brokers) (err error) {
		q := ConnectionQuery{Tenant: in.Tenant, ConnectionFilter: in.ConnectionFilter, After: in.Cursor, Limit: in.Limit}
		out.Body, err = d.cfg.DataPlane.Connections(ctx, b, q)
		return err
	})
}

func (d dataRoutes) closeConnection(ctx context.Context, in *tenantConnectionInput) (*struct{}, error) {
	return nil, d.withBrokers(ctx, operatorGrant(), func(ctx context.Context, b Brokers) error {
		closed, err := d.cfg.DataPlane.CloseConnection(ctx, b, in.Tenant, in.ID)
		if closed.ID != "" { // its id means nothing once it is closed
			of(ctx).note("owner", strings.TrimPrefix(closed.Tenant+"/"+closed.Subject, "/"))
			of(ctx).note("remote", closed.Remote)
		}
		return err
	})
}
