// SPDX-License-Identifier: Apache-2.0

package server

import (
	"log/slog"
	"net"
	"time"

	"margay.dev/broker"
	"margay.dev/node/internal/frontend"
	"margay.dev/node/internal/hostport"
	"margay.dev/node/internal/keypair"
	"margay.dev/node/internal/sockets"
	"margay.dev/node/internal/tiering"
	"margay.dev/storage/vfs"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
	"margay.dev/wire/token"
)

// Config holds the settings that all roles share. [margay.dev/node.Config] documents them.
type Config struct {
	Dir          string
	Listen, HTTP string
	Advertise    string
	NoTCP        bool
	NoHistory    bool
	TLS          keypair.Config
	Tier         tiering.Config
	Session      session.Config
	LostLimit    int64
	JournalSize  int64
	MaxFormat    control.Format
	StopTimeout  time.Duration
	Version      string

	// Broker has the operator's settings of the broker. The node and its role fill in the rest.
	Broker broker.Config

	Logger  *slog.Logger
	Level   *slog.LevelVar
	Wall    func() time.Time
	FS      vfs.FS
	Sockets sockets.Network

	Ready     func(Info)
	Stopping  func(shards int)
	Frontend  func(frontend.Backend) (frontend.Frontend, error)
	Listeners []NewListener
	// TCPAddresses are those that the settings name for HTTP, the listeners and the control plane.
	TCPAddresses []string
}

func (c *Config) setDefaults() {
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.FS == nil {
		c.FS = vfs.OS()
	}
	if c.Sockets == nil {
		c.Sockets = &net.ListenConfig{}
	}
	if c.Listen == "" {
		c.Listen = "127.0.0.1:0"
	}
	if c.HTTP == "" {
		c.HTTP = "127.0.0.1:0"
	}
	if c.Wall == nil {
		c.Wall = time.Now
		if c.Broker.Steady == nil {
			c.Broker.Steady = time.Now
		}
	}
}

// CertificateHosts returns the hosts that a generated certificate must cover.
func (c *Config) CertificateHosts() []string {
	var hosts []string
	for _, address := range []string{c.Listen, c.HTTP} {
		if hostport.IsWildcard(address) {
			hosts = append(hosts, hostport.MachineHosts()...)
		} else {
			hosts = append(hosts, hostport.Host(address))
		}
	}
	return append(hosts, c.TLS.Names...)
}

// Info has the fields of [margay.dev/node.Info], which documents them.
type Info struct {
	Address string
	Listen  string
	TCP     bool
	HTTP    string
	Kafka   string
	Context control.Context
	Member  string
	Fresh   bool

	Identity           control.ClusterIdentity
	Issue              func(subject, tenant string, grants []token.Grant, life time.Duration) (string, error)
	ReloadCertificates func() (bool, error)
	SetCopyRate        func(bytesPerSecond int64)
	SchemaRegistry     string
}
