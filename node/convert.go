// SPDX-License-Identifier: Apache-2.0

package node

import (
	"margay.dev/broker"
	"margay.dev/node/internal/frontend"
	"margay.dev/node/internal/keypair"
	"margay.dev/node/internal/listeners"
	"margay.dev/node/internal/role"
	"margay.dev/node/internal/server"
	"margay.dev/node/internal/tiering"
)

// This file converts the public types to those of the internal packages. They are not aliases, because
// godoc does not look into an alias of an internal type.

func (c *Config) internal() server.Config {
	cfg := server.Config{
		Dir:          c.Dir,
		Listen:       c.Listen,
		HTTP:         c.HTTP,
		Advertise:    c.Advertise,
		NoTCP:        c.NoTCP,
		NoHistory:    c.NoHistory,
		TCPAddresses: c.tcpAddresses(),
		TLS:          keypair.Config(c.TLS),
		Tier:         tiering.Config(c.Tier),
		Session:      c.Session,
		LostLimit:    c.LostLimit,
		JournalSize:  c.JournalSize,
		MaxFormat:    c.MaxFormat,
		StopTimeout:  c.StopTimeout,
		Version:      c.Version,
		Broker: broker.Config{
			Steady:        c.Steady,
			Grace:         c.Grace,
			Sealed:        c.Sealed,
			Reserve:       c.Reserve,
			FlushSlots:    c.FlushSlots,
			KeyBytes:      c.KeyBytes,
			GroupBytes:    c.GroupBytes,
			MemoryLimit:   c.MemoryLimit,
			Limits:        c.Limits,
			ShardLimits:   c.ShardLimits,
			TimeZones:     c.TimeZones,
			ScrubRate:     c.ScrubRate,
			ScrubInterval: c.ScrubInterval,
		},
		Logger:   c.Logger,
		Level:    c.Level,
		Wall:     c.Wall,
		FS:       c.FS,
		Sockets:  c.Sockets,
		Ready:    infoCallback(c.Ready),
		Stopping: c.Stopping,
	}
	if create := c.Frontend; create != nil {
		cfg.Frontend = func(b frontend.Backend) (frontend.Frontend, error) {
			f, err := create(Backend(b))
			return frontend.Frontend(f), err
		}
	}
	if c.Kafka != nil {
		cfg.Listeners = append(cfg.Listeners, listeners.NewKafka(listeners.KafkaConfig(*c.Kafka), c.Cluster == nil))
	}
	if c.SchemaRegistry != nil { // after the Kafka listener, to whose registration it adds
		cfg.Listeners = append(cfg.Listeners, listeners.NewRegistry(listeners.RegistryConfig(*c.SchemaRegistry)))
	}
	return cfg
}

// tcpAddresses returns the value of [server.Config.TCPAddresses].
func (c *Config) tcpAddresses() []string {
	addresses := []string{c.HTTP}
	if c.Kafka != nil {
		addresses = append(addresses, c.Kafka.Listen)
	}
	if c.SchemaRegistry != nil {
		addresses = append(addresses, c.SchemaRegistry.Listen)
	}
	if c.Membership != nil {
		addresses = append(addresses, c.Membership.ControlListen)
	}
	return addresses
}

func (c *Cluster) internal() role.MemberConfig {
	return role.MemberConfig{
		Name:          c.Name,
		ControlPlanes: c.ControlPlanes,
		Certs:         c.Certs,
		Rack:          c.Rack,
		PeerListen:    c.PeerListen,
		PeerAdvertise: c.PeerAdvertise,
		PeerTLS:       c.PeerTLS,
		PeerQUIC:      c.PeerQUIC,
		TokenGrace:    c.TokenGrace,
		CopyRate:      c.CopyRate,
		Faults:        c.Faults,
		Dialer:        c.Dialer,
		Boot:          c.Boot,
	}
}

func (m *Membership) internal() role.JoinedConfig {
	return role.JoinedConfig{
		Broker:           m.Cluster.internal(),
		Invitation:       m.Invitation,
		Peers:            m.Peers,
		SecretFile:       m.SecretFile,
		NoCreate:         m.NoCreate,
		ControlListen:    m.ControlListen,
		ControlAdvertise: m.ControlAdvertise,
		Seeds:            m.Seeds,
		DefaultListen:    m.DefaultListen,
		HealAfter:        m.HealAfter,
		RebalanceAfter:   m.RebalanceAfter,
		MaxMoves:         m.MaxMoves,
		MaxFill:          m.MaxFill,
		LeaderRacks:      m.LeaderRacks,
		Changed:          infoCallback(m.Changed),
	}
}

// infoCallback returns nil if f is nil.
func infoCallback(f func(Info)) func(server.Info) {
	if f == nil {
		return nil
	}
	return func(info server.Info) { f(Info(info)) }
}
