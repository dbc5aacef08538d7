// SPDX-License-Identifier: Apache-2.0

// Package dataplane connects the control plane's REST API to the brokers, as an ordinary client. It has no
// routes: those are in [api].
//
// This package is not an API: it changes freely between releases.
package dataplane

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"slices"
	"strings"
	"time"

	"margay.dev/broker"
	"margay.dev/client"
	"margay.dev/controlplane/api"
	"margay.dev/controlplane/manifest"
	"margay.dev/kafka"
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

// Dialer implements [api.DataPlane]. Its fields must not change once it is in use.
type Dialer struct {
	// CA holds PEM certificates that verify the brokers' client listeners, in addition to the
	// system's roots.
	CA []byte
	// CurrentCA, if set, returns further such certificates for each connection.
	CurrentCA func() []byte
	// Address and ServerName, if set, replace a single node's advertised address, which the node
	// itself may be unable to reach.
	Address, ServerName string
	// Dial, if set, opens the connections to brokers, which then use only TLS over TCP. Tests supply a
	// simulated network.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// KeepIdle keeps the connections that have declared a group for up to 30 s, because the other replicas of
	// its application are about to do the same. The owner must then call [Dialer.Close].
	KeepIdle bool

	clients sharedClients
}

// Close closes the connections that [Dialer.KeepIdle] has kept. Later requests still work, and keep none.
func (d *Dialer) Close() { d.clients.close() }

func (d *Dialer) tlsConfig() *tls.Config {
	roots, err := x509.SystemCertPool()
	if err != nil {
		roots = x509.NewCertPool()
	}
	roots.AppendCertsFromPEM(d.CA)
	if d.CurrentCA != nil {
		roots.AppendCertsFromPEM(d.CurrentCA())
	}
	return &tls.Config{MinVersion: tls.VersionTLS13, RootCAs: roots, ServerName: d.ServerName}
}

// Share implements [api.DataPlane].
func (d *Dialer) Share(ctx context.Context, b api.Brokers) (*client.Client, func(keep bool), error) {
	shared := d.clients.acquire(b.LogState)
	release := func(keep bool) { d.clients.release(shared, keep && d.KeepIdle) }
	c, err := shared.get(ctx, func() (*client.Client, error) { return d.Connect(ctx, b) })
	if err != nil {
		release(false)
		return nil, nil, err
	}
	return c, release, nil
}

// Connect implements [api.DataPlane]. It uses whichever transport connects first.
func (d *Dialer) Connect(ctx context.Context, b api.Brokers, opts ...client.Option) (*client.Client, error) {
	seeds := d.Seeds(b.Nodes)
	if len(seeds) == 0 {
		return nil, code.New(code.Unavailable, "no broker is registered")
	}
	// A later option wins. The caller may replace the credential, but only the dialer knows whom to trust.
	opts = slices.Concat([]client.Option{client.WithToken(b.Token)}, opts, []client.Option{client.WithTLSConfig(d.tlsConfig())})
	if d.Dial != nil {
		opts = append(opts, client.WithTCPConn(d.dialTCP))
	}
	return client.Internal.Connect(ctx, strings.Join(seeds, ","), opts...)
}

// Seeds implements [api.DataPlane].
func (d *Dialer) Seeds(nodes []control.NodeDocument) (seeds []string) {
	for _, n := range nodes {
		address := cmp.Or(d.Address, n.Address)
		if d.Dial == nil {
			seeds = append(seeds, "margay://"+address)
		}
		seeds = append(seeds, "margay+tls://"+address)
	}
	return seeds
}

// ScheduleRules implements [api.DataPlane].
func (*Dialer) ScheduleRules() manifest.ScheduleRules { return new(broker.ScheduleRules) }

func (d *Dialer) dialTCP(ctx context.Context, address string) (net.Conn, error) {
	return d.Dial(ctx, "tcp", address)
}

// WithLane implements [api.DataPlane].
func (d *Dialer) WithLane(ctx context.Context, n control.NodeDocument, token string, f func(api.BrokerCall) error) error {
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

// OpenKafkaGroups implements [api.DataPlane].
func (d *Dialer) OpenKafkaGroups(b api.Brokers) api.KafkaGroups {
	var up, down []string
	for _, n := range b.Nodes {
		if n.State == control.NodeDown { // it may only have missed a heartbeat
			down = append(down, n.Address)
		} else {
			up = append(up, n.Address)
		}
	}
	return kafka.NewOperator(append(up, down...), b.Token, func(ctx context.Context, address string) (session.Conn, error) {
		return d.dial(ctx, cmp.Or(d.Address, address))
	})
}
