// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"margay.dev/broker/host"
	"margay.dev/broker/internal/accounting/meter"
	"margay.dev/broker/internal/clock/brokertime"
	"margay.dev/broker/internal/replication/peer"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/session"
)

// PeerALPN is the TLS application protocol of connections between brokers.
const PeerALPN = "margay-peer/1"

// Peers connects a broker to the other brokers of its cluster.
type Peers struct {
	// Incarnation identifies this process. It must be the one registered with the control plane.
	Incarnation brokerapi.Incarnation
	// Listener accepts connections from other brokers. It must require a client certificate issued
	// by the cluster's CA. The certificate's common name is the peer's node name.
	Listener session.Listener
	// MoreListeners are like Listener, for other transports.
	MoreListeners []session.Listener
	// Dial connects to a broker's peer address, presenting this broker's certificate.
	Dial func(ctx context.Context, node brokerapi.Node) (session.Conn, error)
	// DialClient connects to a broker's client address, to forward publishes.
	DialClient func(ctx context.Context, address string) (session.Conn, error)
	// Stalled, if set, is called with a broker's name if a link over TLS between the two cannot carry
	// batches. Dial and DialClient should then prefer QUIC. It must not block.
	Stalled func(node string)
	// CatalogCurrent reports whether the broker is in contact with the control plane. It must not block.
	CatalogCurrent func() bool
	// CatalogVouched is [host.ClusterConfig.CatalogVouched].
	CatalogVouched func() bool
	// TokenGrace is how long after its expiry a token is still accepted while the control
	// plane is unreachable. Zero disables the grace.
	TokenGrace time.Duration
	// Outage is [ingress.Peers.Outage].
	Outage func() time.Duration
	// CopyRate is [host.ClusterConfig.CopyRate].
	CopyRate int64
	// Boot is the clock for leases. The default keeps counting while the machine is suspended.
	Boot func() time.Duration
}

// PeerSession returns the transport settings for [Peers.Listener] and [Peers.Dial].
func PeerSession() session.Config {
	return session.Config{
		ALPN: PeerALPN, KeepAlive: time.Second, Idle: 5 * time.Second, HandshakeTimeout: 2 * time.Second,
		MaxLanes: 8, MaxConns: 4096, OutboundBytes: peer.OutboundBytes,
		LaneWindow: 8 << 20, MaxLaneWindow: 16 << 20, ConnWindow: 32 << 20, MaxConnWindow: 48 << 20,
	}
}

// openCluster prepares replication. It returns nil for a single node.
func (b *Broker) openCluster() (*host.Cluster, error) {
	p := b.cfg.Peers
	if p == nil {
		return nil, nil
	}
	boot := p.Boot
	if boot == nil {
		boot = brokertime.NewBootClock(systemBootTime).Now
	}
	cluster, err := host.OpenCluster(host.ClusterConfig{
		Dir: b.cfg.Dir, Incarnation: p.Incarnation, Boot: boot, CopyRate: p.CopyRate, CatalogCurrent: p.CatalogCurrent,
		CatalogVouched: p.CatalogVouched,
	})
	stalled := p.Stalled
	if stalled == nil {
		stalled = func(string) {}
	}
	b.mesh = &peer.Mesh{
		Self: peer.Hello{
			Cluster: b.cfg.Cluster, Node: b.cfg.Node, Incarnation: p.Incarnation, Relay: b.LocalToken("", b.cfg.PeerGrant),
		},
		Cluster: cluster, Listeners: append([]session.Listener{p.Listener}, p.MoreListeners...),
		Dial: p.Dial, Stalled: stalled, Logger: cmp.Or(b.cfg.Logger, slog.New(slog.DiscardHandler)),
		Refused: meter.On(b.cfg.Registerer).Counter("margay_peers_refused_total",
			"Connections on the peer port that had a valid certificate but came from no registered broker of this cluster."),
	}
	return cluster, err
}

// Heartbeat returns the broker's current report to the control plane.
func (b *Broker) Heartbeat() brokerapi.Heartbeat {
	beat := b.host.Heartbeat()
	beat.OlderClients = b.ingress.OlderClients()
	return beat
}

// AbsentPeers returns the names of the other brokers that have been silent for nine seconds.
func (b *Broker) AbsentPeers() []string { return b.host.AbsentPeers() }

// HeartbeatChanged receives a value when a new heartbeat should be sent without delay.
func (b *Broker) HeartbeatChanged() <-chan struct{} { return b.host.HeartbeatChanged() }

// ObserveClock counts the clock of a control-plane instance; see [host.Host.ObserveClock].
func (b *Broker) ObserveClock(instance string, t time.Time, roundTrip time.Duration) (confirmed bool) {
	return b.host.ObserveClock(instance, t, roundTrip)
}

// HandOver moves the lead of this broker's shards to other replicas; see [host.Cluster.HandOver]. Call
// it before ending [Broker.Run]. It returns at once on a single node.
func (b *Broker) HandOver(ctx context.Context) {
	if b.mesh != nil {
		b.mesh.Cluster.HandOver(ctx)
	}
}

// SetCopyRate replaces [Peers.CopyRate]. It does nothing on a single node.
func (b *Broker) SetCopyRate(bytesPerSecond int64) {
	if b.mesh != nil {
		b.mesh.Cluster.SetCopyRate(bytesPerSecond)
	}
}
