// SPDX-License-Identifier: Apache-2.0

// Package sessiontest selects the transport that the tests of all modules use, from one environment
// variable. An unknown value causes a panic.
package sessiontest

import (
	"context"
	"crypto/tls"
	"os"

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
