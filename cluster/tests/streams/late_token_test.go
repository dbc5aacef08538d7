// SPDX-License-Identifier: Apache-2.0

package streams_test

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/broker"
	"margay.dev/client"
	"margay.dev/cluster/internal/scenario"
	"margay.dev/cluster/internal/trio"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// tokenDropper, while it is armed, falls silent at the first write after the TLS greeting that is large enough to hold a token.
type tokenDropper struct {
	net.Conn
	size    int
	armed   *atomic.Bool
	greeted atomic.Bool
	silent  atomic.Bool
}

func (c *tokenDropper) Write(p []byte) (int, error) {
	if c.greeted.Swap(true) && len(p) > c.size && c.armed.Load() {
		c.silent.Store(true)
	}
	if c.silent.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func TestClientRetriesAfterTheAuthTimeout(t *testing.T) {
	scenario.Run(t, testClientRetriesAfterTheAuthTimeout)
}

func testClientRetriesAfterTheAuthTimeout(t *testing.T) {
	trio.Skip(t, "it counts the connections of one broker")
	n := startLimited(t, broker.Limits{AuthTimeout: 500 * time.Millisecond})
	create(t, n, control.StreamSpec{Name: "s"})
	fixed := n.Token("default", time.Hour, token.Grant{Resource: "default/default/s", Actions: []token.Action{token.Publish}})
	var armed atomic.Bool
	dial := client.WithTCPConn(func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := n.Network().DialContext(ctx, "tcp", address)
		return &tokenDropper{Conn: conn, size: len(fixed), armed: &armed}, err
	})
	c, err := client.Connect(within(t), "margay+tls://"+n.Address(), dial, client.WithCA([]byte(n.Context().CA)), client.WithToken(fixed))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	p, rec := c.Publisher("s"), client.Record{Value: []byte("v")}
	if _, err := p.Publish(within(t), rec); err != nil {
		t.Fatal(err)
	}

	armed.Store(true)
	n.Restart()
	pending := p.PublishAsync(within(t), rec)
	await.True(t, "a connection to miss the timeout", func() bool {
		return metric(t, n, `margay_connections_ended_total{reason="no_token"}`) != "0"
	})
	armed.Store(false)
	if _, err := pending.Wait(within(t)); err != nil {
		t.Error(err)
	}
}
