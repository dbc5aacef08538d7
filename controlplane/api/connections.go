// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"net/http"

	"github.com/danielgtaylor/huma/v2"

	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// ConnectionInput is the path of a connection.
type ConnectionInput struct {
	ID string `path:"id" doc:"Id from the listing" maxLength:"200"`
}

type tenantConnectionsInput struct {
	Tenant string `path:"tenant" doc:"Tenant" example:"default"`
	PageInput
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
		func(ctx context.Context, in *PageInput) (*connectionsOutput, error) {
			return d.listConnections(ctx, &tenantConnectionsInput{PageInput: *in})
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
		out.Body, err = d.cfg.DataPlane.Connections(ctx, b, in.Tenant, in.Cursor, in.Limit)
		return err
	})
}

func (d dataRoutes) closeConnection(ctx context.Context, in *tenantConnectionInput) (*struct{}, error) {
	return nil, d.withBrokers(ctx, operatorGrant(), func(ctx context.Context, b Brokers) error {
		return d.cfg.DataPlane.CloseConnection(ctx, b, in.Tenant, in.ID)
	})
}
