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
)

func splitID(id string) (node, conn string, err error) {
	node, conn, _ = strings.Cut(id, ":")
	if !wire.ValidName(node) || !wire.ValidName(conn) {
		return "", "", code.New(code.BadRequest, "connection id %.100q: want NODE:CONN, as in the listing", id)
	}
	return node, conn, nil
}

// Connections implements [api.DataPlane]. It fails only if no broker responds.
func (d *Dialer) Connections(ctx context.Context, b api.Brokers, tenant, after string, limit int) (control.ConnectionPage, error) {
	page := control.ConnectionPage{Items: []control.ConnectionDocument{}}
	afterNode, afterConn, err := splitID(after)
	if err != nil && after != "" {
		return page, err
	}
	nodes := slices.DeleteFunc(slices.Clone(b.Nodes), func(n control.NodeDocument) bool { return n.Name < afterNode })
	lists, errs := make([]wire.Connections, len(nodes)), make([]error, len(nodes))
	var wg sync.WaitGroup
	for i, n := range nodes {
		request := &wire.ConnectionList{Tenant: tenant, Limit: uint32(limit)}
		if n.Name == afterNode {
			request.After = afterConn
		}
		wg.Go(func() { errs[i] = d.call(ctx, n, b.Token, request, &lists[i]) })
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
		for _, c := range lists[i].Connections {
			id := n.Name + ":" + c.ID
			page.Items = append(page.Items, control.ConnectionDocument{
				ID: id, Node: n.Name, Tenant: c.Tenant, Subject: c.Subject, Remote: c.Remote, Client: c.Client,
				Connected: time.UnixMicro(c.Connected).UTC(), Subscriptions: c.Subscriptions, PublishedBytes: c.PublishedBytes,
			})
			if len(page.Items) == limit {
				page.Next = id
				return page, nil
			}
		}
	}
	return page, nil
}

// CloseConnection implements [api.DataPlane].
func (d *Dialer) CloseConnection(ctx context.Context, b api.Brokers, tenant, id string) error {
	node, conn, err := splitID(id)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(b.Nodes, func(n control.NodeDocument) bool { return n.Name == node })
	if i < 0 {
		return code.New(code.NotFound, "there is no such connection")
	}
	return d.call(ctx, b.Nodes[i], b.Token, &wire.ConnectionClose{Tenant: tenant, ID: conn}, &wire.Done{})
}

// call sends one request to one broker, on a connection of its own.
func (d *Dialer) call(ctx context.Context, n control.NodeDocument, token string, request, response wire.Frame) error {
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
	return lane.Call(request, response)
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
