// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// maxScanPages bounds the lists that one page of connections requests from a broker.
const maxScanPages = 20

// ConnectionInput is the path of a connection.
type ConnectionInput struct {
	ID string `path:"id" doc:"Id from the listing" maxLength:"200"`
}

// connectionQuery selects a page of connections.
type connectionQuery struct {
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
		return huma.Operation{
			OperationID: id, Method: method, Path: path, Summary: summary, Tags: []string{"connections"}, Metadata: permission,
		}
	}
	register(d.API, op("list-connections", http.MethodGet, all, "List the client connections of all tenants", nil),
		func(ctx context.Context, in *ConnectionsInput) (*connectionsOutput, error) {
			return d.listConnections(ctx, &tenantConnectionsInput{ConnectionsInput: *in})
		})
	register(d.API, op("close-connection", http.MethodDelete, all+"/{id}", "Close a client connection", nil),
		func(ctx context.Context, in *ConnectionInput) (*struct{}, error) {
			return d.closeConnection(ctx, &tenantConnectionInput{ConnectionInput: *in})
		})
	register(d.API, op("list-tenant-connections", http.MethodGet, ofTenant, "List a tenant's client connections", onTenant()), d.listConnections)
	register(d.API, op("close-tenant-connection", http.MethodDelete, ofTenant+"/{id}", "Close a tenant's client connection", onTenant()), d.closeConnection)
}

func operatorGrant() token.Grant {
	return token.Grant{Actions: []token.Action{token.Manage}, Resource: token.AllResources}
}

func (d dataRoutes) listConnections(ctx context.Context, in *tenantConnectionsInput) (*connectionsOutput, error) {
	out := &connectionsOutput{}
	return out, d.withBrokers(ctx, operatorGrant(), func(ctx context.Context, b Brokers) (err error) {
		q := connectionQuery{Tenant: in.Tenant, ConnectionFilter: in.ConnectionFilter, After: in.Cursor, Limit: in.Limit}
		out.Body, err = d.connectionPage(ctx, b, q)
		return err
	})
}

func splitConnectionID(id string) (node, conn string, err error) {
	node, conn, _ = strings.Cut(id, ":")
	if !wire.ValidName(node) || !wire.ValidName(conn) {
		return "", "", code.New(code.BadRequest, "connection id %.100q: want NODE:CONN, as in the listing", id)
	}
	return node, conn, nil
}

// connectionScan is the part of one broker's connections that a query has selected.
type connectionScan struct {
	found  []control.ConnectionDocument
	resume string // id of the last connection examined, if the scan has ended at maxScanPages
}

// connectionPage asks the brokers concurrently. It fails only if no broker responds.
func (d dataRoutes) connectionPage(ctx context.Context, b Brokers, q connectionQuery) (control.ConnectionPage, error) {
	page := control.ConnectionPage{Items: []control.ConnectionDocument{}}
	afterNode, afterConn, err := splitConnectionID(q.After)
	if err != nil && q.After != "" {
		return page, err
	}
	nodes := slices.DeleteFunc(slices.Clone(b.Nodes), func(n control.NodeDocument) bool { return n.Name < afterNode })
	scans, errs := make([]connectionScan, len(nodes)), make([]error, len(nodes))
	var wg sync.WaitGroup
	for i, n := range nodes {
		own := q
		own.After = ""
		if n.Name == afterNode {
			own.After = afterConn
		}
		wg.Go(func() {
			errs[i] = d.cfg.DataPlane.WithLane(ctx, n, b.Token, func(call BrokerCall) (err error) {
				scans[i], err = scanConnections(call, n.Name, own)
				return err
			})
		})
	}
	wg.Wait()
	if len(errs) > 0 && !slices.Contains(errs, nil) {
		return page, errs[0]
	}
	for i, n := range nodes {
		if errs[i] != nil {
			page.Unreachable = append(page.Unreachable, n.Name)
			continue
		}
		page.Items = append(page.Items, scans[i].found...)
		page.Next = scans[i].resume
		if len(page.Items) >= q.Limit {
			page.Items = page.Items[:q.Limit]
			page.Next = page.Items[q.Limit-1].ID
		}
		if page.Next != "" {
			break
		}
	}
	return page, nil
}

// scanConnections reads a broker's connections until q has its limit. Here q.After lacks the broker's name.
func scanConnections(call BrokerCall, node string, q connectionQuery) (scan connectionScan, err error) {
	request := &wire.ConnectionList{Tenant: q.Tenant, After: q.After, Limit: wire.MaxConnectionInfos}
	for range maxScanPages {
		var list wire.Connections
		if err := call(request, &list); err != nil {
			return scan, err
		}
		for i := range list.Connections {
			request.After = list.Connections[i].ID
			if c := describeConnection(node, &list.Connections[i]); q.matches(&c) {
				scan.found = append(scan.found, c)
			}
		}
		if len(scan.found) >= q.Limit || len(list.Connections) < wire.MaxConnectionInfos {
			return scan, nil
		}
	}
	scan.resume = node + ":" + request.After
	return scan, nil
}

func describeConnection(node string, c *wire.ConnectionInfo) control.ConnectionDocument {
	return control.ConnectionDocument{
		ID: node + ":" + c.ID, Node: node, Tenant: c.Tenant, Subject: c.Subject, Remote: c.Remote, Client: c.Client,
		Connected: time.UnixMicro(c.Connected).UTC(), Subscriptions: c.Subscriptions, PublishedBytes: c.PublishedBytes,
	}
}

func (f ConnectionFilter) matches(c *control.ConnectionDocument) bool {
	// Only the cluster's own processes have tokens without a tenant. The client's name for itself must
	// not decide, or any client could hide.
	if f.ClientsOnly && c.Tenant == "" {
		return false
	}
	search := strings.ToLower(f.Search)
	return slices.ContainsFunc([]string{c.ID, c.Tenant + "/" + c.Subject, c.Client, c.Remote}, func(text string) bool {
		return strings.Contains(strings.ToLower(text), search)
	})
}

func (d dataRoutes) closeConnection(ctx context.Context, in *tenantConnectionInput) (*struct{}, error) {
	return nil, d.withBrokers(ctx, operatorGrant(), func(ctx context.Context, b Brokers) error {
		node, conn, err := splitConnectionID(in.ID)
		if err != nil {
			return err
		}
		i := slices.IndexFunc(b.Nodes, func(n control.NodeDocument) bool { return n.Name == node })
		if i < 0 {
			return noConnection()
		}
		return d.cfg.DataPlane.WithLane(ctx, b.Nodes[i], b.Token, func(call BrokerCall) error {
			c, err := findConnection(call, in.Tenant, node, conn)
			if err != nil {
				return err
			}
			// Its id means nothing once it is closed.
			of(ctx).note("owner", strings.TrimPrefix(c.Tenant+"/"+c.Subject, "/"))
			of(ctx).note("remote", c.Remote)
			return call(&wire.ConnectionClose{Tenant: in.Tenant, ID: conn}, &wire.Done{})
		})
	})
}

func noConnection() error { return code.New(code.NotFound, "there is no such connection") }

// findConnection describes one connection. A broker can only list those after an id, so the search starts
// at a prefix of conn.
func findConnection(call BrokerCall, tenant, node, conn string) (control.ConnectionDocument, error) {
	request := &wire.ConnectionList{Tenant: tenant, After: conn[:len(conn)-1], Limit: wire.MaxConnectionInfos}
	for request.After < conn {
		var list wire.Connections
		if err := call(request, &list); err != nil {
			return control.ConnectionDocument{}, err
		}
		if len(list.Connections) == 0 {
			break
		}
		for i := range list.Connections {
			request.After = list.Connections[i].ID
			if request.After == conn {
				return describeConnection(node, &list.Connections[i]), nil
			}
		}
	}
	return control.ConnectionDocument{}, noConnection()
}
