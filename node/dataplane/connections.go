// SPDX-License-Identifier: Apache-2.0

package dataplane

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"margay.dev/controlplane/api"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
	"margay.dev/wire/wait"
)

const (
	// tcpHeadStart is how long only a broker's TCP port is tried.
	tcpHeadStart = 400 * time.Millisecond
	// downTimeout bounds a request to a broker that counts as down.
	downTimeout = time.Second
	// maxScanPages bounds the lists that one page of connections requests from a broker.
	maxScanPages = 20
)

func splitID(id string) (node, conn string, err error) {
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

// Connections implements [api.DataPlane]. It fails only if no broker responds.
func (d *Dialer) Connections(ctx context.Context, b api.Brokers, q api.ConnectionQuery) (control.ConnectionPage, error) {
	page := control.ConnectionPage{Items: []control.ConnectionDocument{}}
	afterNode, afterConn, err := splitID(q.After)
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
			errs[i] = d.withLane(ctx, n, b.Token, func(call caller) (err error) {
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
func scanConnections(call caller, node string, q api.ConnectionQuery) (scan connectionScan, err error) {
	request := &wire.ConnectionList{Tenant: q.Tenant, After: q.After, Limit: wire.MaxConnectionInfos}
	for range maxScanPages {
		var list wire.Connections
		if err := call(request, &list); err != nil {
			return scan, err
		}
		for i := range list.Connections {
			request.After = list.Connections[i].ID
			if c := describeConnection(node, &list.Connections[i]); matches(&c, q.ConnectionFilter) {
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

func matches(c *control.ConnectionDocument, f api.ConnectionFilter) bool {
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

// CloseConnection implements [api.DataPlane].
func (d *Dialer) CloseConnection(ctx context.Context, b api.Brokers, tenant, id string) (closed control.ConnectionDocument, err error) {
	node, conn, err := splitID(id)
	if err != nil {
		return closed, err
	}
	i := slices.IndexFunc(b.Nodes, func(n control.NodeDocument) bool { return n.Name == node })
	if i < 0 {
		return closed, noConnection()
	}
	err = d.withLane(ctx, b.Nodes[i], b.Token, func(call caller) (err error) {
		if closed, err = findConnection(call, tenant, node, conn); err != nil {
			return err
		}
		return call(&wire.ConnectionClose{Tenant: tenant, ID: conn}, &wire.Done{})
	})
	return closed, err
}

func noConnection() error { return code.New(code.NotFound, "there is no such connection") }

// findConnection describes one connection. A broker can only list those after an id, so the search starts
// at a prefix of conn.
func findConnection(call caller, tenant, node, conn string) (control.ConnectionDocument, error) {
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

// caller sends one request to a broker, and reads its response.
type caller func(request, response wire.Frame) error

// withLane lets f send requests to one broker, on a connection of its own.
func (d *Dialer) withLane(ctx context.Context, n control.NodeDocument, token string, f func(caller) error) error {
	if n.State == control.NodeDown { // it may only have missed a heartbeat
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, downTimeout)
		defer cancel()
	}
	conn, err := d.dial(ctx, cmp.Or(d.Address, n.Address))
	if err != nil {
		return code.New(code.Unavailable, "connect to broker %s: %s", n.Name, code.From(err).Message)
	}
	defer func() { _ = conn.Close(code.Closed, "") }()
	defer context.AfterFunc(ctx, func() { _ = conn.Close(code.Timeout, "the request timed out") })()
	conn.SetMaxFrame(wire.MaxFrame)
	lane, err := session.Greet(ctx, conn, "margay-controlplane", 0)
	if err != nil {
		return err
	}
	defer lane.Reset(code.Closed)
	if err := lane.Call(&wire.Auth{Token: token}, &wire.AuthOk{}); err != nil {
		return err
	}
	return f(lane.Call)
}

// dial returns the first connection over either transport. Neither attempt ends because the other has
// begun, so a slow link or a lost packet does not cost both.
func (d *Dialer) dial(ctx context.Context, address string) (session.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	trust := d.tlsConfig()
	if d.Dial != nil {
		return session.DialTLS(ctx, d.dialTCP, address, trust, session.Config{})
	}
	var overTCP session.Conn
	var tcpErr error
	tcpEnded := make(chan struct{})
	go func() {
		defer close(tcpEnded)
		overTCP, tcpErr = session.DialTLS(ctx, nil, address, trust, session.Config{})
		if tcpErr == nil {
			cancel()
		}
	}()
	wait.SleepOrWake(ctx, tcpHeadStart, tcpEnded)
	overQUIC, err := session.DialQUIC(ctx, nil, address, trust, session.Config{})
	if err == nil {
		cancel()
	}
	<-tcpEnded
	if tcpErr != nil {
		return overQUIC, err
	}
	if err == nil {
		_ = overQUIC.Close(0, "") // it was never used
	}
	return overTCP, nil
}
