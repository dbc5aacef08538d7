// SPDX-License-Identifier: Apache-2.0

// Package scenario runs the tests that use a node of [margay.dev/cluster/margaytest] in virtual time.
package scenario

import (
	"context"
	"crypto/tls"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/cluster/margaytest"
	"margay.dev/wire/session"
	"margay.dev/wire/session/sessiontest"
)

// Run runs a test in virtual time, where its nodes have simulated networks. The test may not call
// t.Run. Neither it nor its parent may call t.Parallel; package margaytest gives the reason.
//
// If MARGAY_TEST_SOCKETS is set, the test runs on the real clock and the operating system's network
// instead. It therefore may not call [synctest.Wait], or wait for minutes.
func Run(t *testing.T, test func(*testing.T)) {
	t.Helper()
	if os.Getenv("MARGAY_TEST_SOCKETS") != "" {
		test(t)
		return
	}
	synctest.Test(t, func(t *testing.T) {
		// The clock starts in 2000. Brokers refuse earlier times, and count Kafka's epochs from 2025.
		time.Sleep(time.Until(time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)))
		test(t)
	})
}

// Case runs a subtest as [Run] runs a test. The subtest starts its own node.
func Case(t *testing.T, name string, test func(*testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) { Run(t, test) })
}

// Dial connects to a node without a client, over the transport that MARGAY_TEST_TRANSPORT selects.
func Dial(ctx context.Context, n *margaytest.Node, t *tls.Config, cfg session.Config) (session.Conn, error) {
	if sessiontest.Transport() == "quic" {
		return n.Network().DialQUIC(ctx, n.Address(), t, cfg)
	}
	dial := func(ctx context.Context, address string) (net.Conn, error) {
		return n.Network().DialContext(ctx, "tcp", address)
	}
	return session.DialTLS(ctx, dial, n.Address(), t, cfg)
}
