// SPDX-License-Identifier: Apache-2.0

// Package dataplane lets the control plane's REST API serve consumer groups, dead letters, cursors
// and connections. It connects to the brokers as an ordinary client, when a request needs them.
//
// This package is not an API: it changes freely between releases.
package dataplane

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"strings"
	"sync"

	"margay.dev/client"
	"margay.dev/controlplane/api"
	"margay.dev/wire/code"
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

// OpenLog implements [api.DataPlane].
func (d *Dialer) OpenLog(ctx context.Context, b api.Brokers, log string) (api.LogReaders, error) {
	shared := d.clients.acquire(b.LogState)
	r := &readers{log: log}
	r.release = sync.OnceFunc(func() { d.clients.release(shared, d.KeepIdle && r.declared) })
	c, err := shared.get(ctx, func() (*client.Client, error) { return d.connect(ctx, b) })
	if err != nil {
		r.release()
		return nil, err
	}
	r.client, r.queue = c, c.Queue(log)
	return r, nil
}

// connect uses whichever transport connects first.
func (d *Dialer) connect(ctx context.Context, b api.Brokers) (*client.Client, error) {
	var seeds []string
	for _, n := range b.Nodes {
		address := cmp.Or(d.Address, n.Address)
		if d.Dial == nil {
			seeds = append(seeds, "margay://"+address)
		}
		seeds = append(seeds, "margay+tls://"+address)
	}
	if len(seeds) == 0 {
		return nil, code.New(code.Unavailable, "no broker is registered")
	}
	opts := []client.Option{client.WithToken(b.Token), client.WithTLSConfig(d.tlsConfig())}
	if d.Dial != nil {
		opts = append(opts, client.WithTCPConn(d.dialTCP))
	}
	return client.Internal.Connect(ctx, strings.Join(seeds, ","), opts...)
}

func (d *Dialer) dialTCP(ctx context.Context, address string) (net.Conn, error) {
	return d.Dial(ctx, "tcp", address)
}
