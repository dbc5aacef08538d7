// SPDX-License-Identifier: Apache-2.0

// Package sessiontest selects the transport that the tests of all modules use, from one environment
// variable. An unknown value causes a panic.
//
// This package is not an API: it changes freely between releases.
package sessiontest

import (
	"context"
	"crypto/tls"
	"errors"
	"os"

	"github.com/quic-go/quic-go"

	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/session"
)

// Variable is the environment variable that selects the transport: quic (the default) or tls. The
// suites run once with each.
const Variable = "MARGAY_TEST_TRANSPORT"

// Transport is quic or tls.
func Transport() string {
	switch t := os.Getenv(Variable); t {
	case "", "quic":
		return "quic"
	case "tls":
		return "tls"
	default:
		panic(Variable + " is " + t + ": want quic or tls")
	}
}

// URL is the address of a broker at host:port, for a client.
func URL(hostPort string) string {
	if Transport() == "tls" {
		return "margay+tls://" + hostPort
	}
	return "margay://" + hostPort
}

// Dial connects without a client, for tests that send frames directly.
func Dial(ctx context.Context, hostPort string, t *tls.Config, cfg session.Config) (session.Conn, error) {
	if Transport() == "tls" {
		return session.DialTLS(ctx, nil, hostPort, t, cfg)
	}
	return session.DialQUIC(ctx, nil, hostPort, t, cfg)
}

// ClosedWith reports whether the server has closed a connection with a code, as far as the client can
// tell. A QUIC server answers late packets with a stateless reset once it has been closed for three
// probe timeouts. If the client was paused for that long, the reset can overtake the code.
func ClosedWith(c session.Conn, why code.Code) bool {
	_, reset := errors.AsType[*quic.StatelessResetError](c.Err())
	return reset || errors.Is(c.Err(), why)
}

// Features is what a test offers if it writes a client's frames itself: every feature, including future
// ones, except those that select another behavior than that of a native client at a single node.
const Features = ^(wire.FeatureRouting | wire.FeatureKafkaProducers | wire.FeatureSuspension | wire.FeatureBatchConsumer)
