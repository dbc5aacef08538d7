// SPDX-License-Identifier: Apache-2.0

package session

import (
	"github.com/quic-go/quic-go/qlog"
	"github.com/quic-go/quic-go/qlogwriter"

	"margay.dev/wire/wait"
)

// strays is signalled if a dialed connection's socket receives a data packet of no known connection. It
// traces the transport, which reports only the packets that it drops.
type strays chan struct{}

func (s strays) RecordEvent(event qlogwriter.Event) {
	if dropped, ok := event.(qlog.PacketDropped); ok && isStray(dropped) {
		wait.Signal(s)
	}
}

func isStray(p qlog.PacketDropped) bool {
	return p.Trigger == qlog.PacketDropUnknownConnectionID && p.Header.PacketType == qlog.PacketType1RTT
}

func (strays) Close() error { return nil }

// Strays returns a channel that is signalled if the socket of the lane's connection receives a packet that
// belongs to no connection. The stateless reset of a server with another [Config.ResetKey] is such a packet.
//
// Anyone can forge one, so the signal is only a reason to check. The channel is nil unless the connection
// comes from [DialQUIC]. All lanes of a connection share it.
func (l *Lane) Strays() <-chan struct{} {
	if k, ok := l.shared.link.(quicLink); ok {
		return k.strays
	}
	return nil
}

// PacketsReceived counts the packets that the lane's connection has received over QUIC. A peer that has the
// connection acknowledges packets even while its application is stalled. Over TLS it returns zero.
func (l *Lane) PacketsReceived() uint64 {
	if k, ok := l.shared.link.(quicLink); ok {
		return k.conn.ConnectionStats().PacketsReceived
	}
	return 0
}
