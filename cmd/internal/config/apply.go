// SPDX-License-Identifier: Apache-2.0

package config

import (
	"cmp"
	"time"

	"margay.dev/broker"
	"margay.dev/node"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
)

// Apply copies the settings into a node's configuration.
func (c *Config) Apply(n *node.Config) {
	n.Dir, n.Listen, n.HTTP = c.Data, string(c.Listen), string(c.HTTP)
	n.Advertise, n.MaxFormat = string(c.Advertise), control.Format(c.MaxFormat)
	n.TLS = node.TLS{Names: c.TLS.Names, Cert: c.TLS.Cert, Key: c.TLS.Key, CA: c.TLS.CA}
	if len(c.Cluster.ControlPlanes) > 0 {
		n.Cluster = new(c.Cluster.node())
	}
	n.NoTCP, n.Kafka = !c.TCP, c.Kafka.node()
	n.SchemaRegistry = c.schemaRegistry()
	n.TimeZones = c.TimeZones
	n.Tier = c.Tier.Node()
	n.Grace, n.StopTimeout = time.Duration(c.Shutdown.Grace), time.Duration(c.Shutdown.Timeout)
	n.Reserve, n.FlushSlots, n.Sealed = uint64(c.Storage.DiskReserve), c.Storage.FlushSlots, c.Storage.SealedFiles
	n.LostLimit = int64(c.Storage.LostLimit)
	if n.JournalSize = int64(c.Storage.JournalSize); n.JournalSize == 0 {
		n.JournalSize = -1
	}
	n.KeyBytes, n.GroupBytes = int64(c.Storage.KeyMemory), int64(c.Storage.GroupMemory)
	n.ScrubRate, n.ScrubInterval = int64(c.Storage.ScrubRate), time.Duration(c.Storage.ScrubInterval)
	n.MemoryLimit = int64(c.Limits.Memory)
	l, s := &c.Limits, &c.Session
	n.Limits = broker.Limits{
		Connections: l.Connections, ConnectionsPerAddress: l.ConnectionsPerAddress, Subscriptions: l.Subscriptions,
		InFlight: int64(l.InFlight), InFlightConnection: int64(l.InFlightConnection), AuthTimeout: time.Duration(l.AuthTimeout),
		Frame: int(l.Frame),
		Records: batch.Limits{
			Batch: int(l.Batch), Record: int(l.Record), Key: int(l.Key), Headers: l.Headers, HeaderBytes: int(l.HeaderBytes),
		},
	}
	n.Session = session.Config{
		InitialPacketSize: uint16(s.PacketSize), KeepAlive: time.Duration(s.KeepAlive), Idle: time.Duration(s.Idle),
		HandshakeTimeout: time.Duration(s.HandshakeTimeout), WriteTimeout: time.Duration(s.WriteTimeout), ReadTimeout: time.Duration(s.ReadTimeout),
		MaxLanes:      int64(l.Lanes),
		OutboundBytes: int(s.Outbound), SocketBuffer: int(s.SocketBuffer), MaxSockets: c.Limits.TLSSockets,
		LaneWindow: uint64(s.LaneWindow), MaxLaneWindow: uint64(s.MaxLaneWindow),
		ConnWindow: uint64(s.ConnectionWindow), MaxConnWindow: uint64(s.MaxConnectionWindow),
	}
}

func (c *Cluster) node() node.Cluster {
	return node.Cluster{
		Name: c.Name, ControlPlanes: c.ControlPlanes, Certs: c.Certs, Rack: c.Rack,
		PeerListen: string(c.PeerListen), PeerAdvertise: string(c.PeerAdvertise),
		PeerTLS: c.PeerTransport == "tls", PeerQUIC: c.PeerTransport == "quic",
		TokenGrace: time.Duration(c.TokenGrace), CopyRate: int64(c.CopyRate),
	}
}

// Membership returns the settings of a node that invites others or joins them.
func (c *Config) Membership() *node.Membership {
	const never = -1
	k := &c.Cluster
	return &node.Membership{
		Cluster: k.node(), ControlListen: string(k.ControlListen), ControlAdvertise: string(k.ControlAdvertise), MaxMoves: k.MaxMoves,
		HealAfter: cmp.Or(time.Duration(k.HealAfter), never), RebalanceAfter: cmp.Or(time.Duration(k.RebalanceAfter), never),
		MaxFill: k.MaxFill, LeaderRacks: k.LeaderRack,
		Seeds: k.Seeds, Peers: k.Peers.Parsed(), SecretFile: k.SecretFile,
	}
}
