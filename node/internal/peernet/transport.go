// SPDX-License-Identifier: Apache-2.0

package peernet

import (
	"context"
	"net"
	"slices"
	"strconv"

	"margay.dev/node/internal/sockets"
)

// Transport is a broker's choice for its connections to other brokers.
type Transport int

const (
	// Default is TLS where it works, and QUIC elsewhere. It never fails to bind if [QUIC] would succeed.
	Default Transport = iota
	// QUIC uses no TCP.
	QUIC
	// TLS needs the TCP port, waits longer for TLS, and warns of each connection that uses QUIC.
	TLS
)

// Bind binds the peer port. With [Default], the result lacks TCP if that port is in use.
func Bind(ctx context.Context, network sockets.Network, address string, transport Transport) (sockets.Pair, error) {
	s, err := sockets.Listen(ctx, network, address, transport != QUIC)
	switch {
	case err == nil || transport == QUIC:
		return s, err
	case transport == Default:
		return sockets.Listen(ctx, network, address, false)
	}
	// QUIC is only for the peers that lack TLS. A broker starts without it.
	s = sockets.Pair{}
	s.TCP, err = network.Listen(ctx, "tcp", address)
	return s, err
}

// SharesPort reports whether one of the other addresses has the port number of address. Port 0 is shared
// with none.
func SharesPort(address string, others []string) bool {
	port := portOf(address)
	return port != 0 && slices.ContainsFunc(others, func(other string) bool { return portOf(other) == port })
}

// portOf returns 0 for an empty or malformed address.
func portOf(address string) int {
	_, service, _ := net.SplitHostPort(address)
	port, _ := strconv.Atoi(service)
	return port
}
