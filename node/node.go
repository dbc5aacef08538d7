// SPDX-License-Identifier: Apache-2.0

// Package node assembles a Margay server on one data directory. [Run] runs it in one of three roles:
//
//   - By default it is a single node: a broker with an embedded control plane, as margaytest runs it.
//   - With [Config.Cluster] it is one broker of a cluster, as `margay broker` runs it.
//   - With [Config.Membership] it is a single node until it invites others or joins them. It is then a
//     joined node: a cluster's broker with an instance of the control plane. `margay serve` runs this.
package node

import (
	"context"
	"log/slog"
	"net"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"margay.dev/broker"
	"margay.dev/broker/shard"
	"margay.dev/node/internal/keypair"
	"margay.dev/node/internal/metrics"
	"margay.dev/node/internal/role"
	"margay.dev/node/internal/server"
	"margay.dev/storage/vfs"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
	"margay.dev/wire/token"
)

// Config configures a node. Dir is required. Empty addresses take free loopback ports.
//
// Only Dir, Listen, HTTP and Ready are kept from release to release. The other fields serve the margay
// program and the test kit, and change freely.
type Config struct {
	Dir          string
	Listen, HTTP string // the host:port for clients, and for HTTP; port 0 takes a free one
	NoTCP        bool   // accept only QUIC; by default clients may also use TLS, on the TCP port of the same number
	Logger       *slog.Logger
	Level        *slog.LevelVar // the level of Logger; if nil, it cannot be changed while the node runs
	Version      string
	Grace        time.Duration // time allowed for an orderly shutdown; default 1 s
	Wall         func() time.Time
	// Steady is the clock that time passes by if Wall steps; see [broker.Config.Steady]. If both are
	// nil, it is the monotonic clock. If only Wall is set, its steps are followed.
	Steady      func() time.Time
	FS          vfs.FS // the file system of the logs; default the operating system's, which the catalog always uses
	Sockets     Sockets
	Session     session.Config
	Limits      broker.Limits
	LostLimit   int64  // see [storage.Dir.LimitLost]; default 1 GiB
	JournalSize int64  // see [storage.JournalOptions.Bytes]; default 32 MiB, and negative for no journal
	Reserve     uint64 // bytes of the disk that records may not take; default 8 MiB
	FlushSlots  int    // concurrent flushes; default 16
	KeyBytes    int64  // memory for the key indexes of all shards; default 1 GiB
	GroupBytes  int64  // memory for the consumer groups of all shards; default 256 MiB
	MemoryLimit int64  // bytes that the process may use; work is refused before that. 0 for no limit
	ShardLimits shard.Limits
	Sealed      int        // descriptors for reading sealed segments; default by the limit of the process
	Ready       func(Info) // called once, when the node serves

	// StopTimeout, if set, is when the caller will abandon a shutdown. The handover of shards leaves time
	// for the rest. Stopping, if set, is called when a shutdown begins, with the number of open shards.
	StopTimeout time.Duration
	Stopping    func(shards int)

	// TimeZones is [broker.Config.TimeZones].
	TimeZones string
	// MaxFormat holds the format version of the node, or of its cluster, at or below this one. Zero sets no
	// limit. The node does not start with a limit below [control.FormatMinimum].
	MaxFormat control.Format

	// NoHistory stops the node's control plane from measuring its logs every 10 s. They then have no hour of
	// history, and no consumer is marked as stuck. It is for tests that simulate many days.
	NoHistory bool

	// ScrubRate and ScrubInterval are as in [broker.Config]. By default there is no scrub.
	ScrubRate     int64
	ScrubInterval time.Duration

	// Advertise is the HOST or HOST:PORT that clients dial. The default is the address of Listen. If
	// that is a wildcard, a single node advertises 127.0.0.1, and a cluster's broker the first host
	// in its certificate.
	Advertise string
	TLS       TLS
	Cluster   *Cluster // nil for a single node
	Kafka     *Kafka   // nil to serve no Kafka clients
	Tier      Tier
	// SchemaRegistry, if set, serves a schema registry.
	SchemaRegistry *SchemaRegistry
	// Membership, if set, lets a node without Cluster invite others and join them.
	Membership *Membership

	// Frontend, if set, is called once before a single node serves.
	Frontend func(Backend) (Frontend, error)
}

// Sockets opens a node's listeners. Tests supply a simulated network. If it also has a method
// DialSimulated with the signature of [net.Dialer.DialContext], the node's control plane reaches
// brokers through that.
type Sockets interface {
	ListenPacket(ctx context.Context, network, address string) (net.PacketConn, error)
	Listen(ctx context.Context, network, address string) (net.Listener, error)
}

// Info describes a node that is ready. A cluster's broker has no Context and no Issue.
type Info struct {
	Address string          // the host:port that is advertised to clients
	Listen  string          // the host:port that is bound for clients
	TCP     bool            // the node also accepts clients over TLS, on the TCP port of the same number
	HTTP    string          // base URL of probes, metrics and a single node's control plane
	Kafka   string          // the host:port that is advertised to Kafka clients; empty without [Config.Kafka]
	Context control.Context // the node's addresses and CA, with an API key
	Member  string          // the node's name if it is in a cluster of joined nodes
	Fresh   bool            // the data directory was new
	// Identity tells the node's cluster from others, and from its restored or promoted copies.
	Identity control.ClusterIdentity
	// Issue signs a token with the node's key.
	Issue func(subject, tenant string, grants []token.Grant, life time.Duration) (string, error)
	// ReloadCertificates reads the server's certificate again and reports whether it changed.
	// Open connections are unaffected. After an error the old certificate stays in use.
	ReloadCertificates func() (bool, error)
	// SetCopyRate replaces [Cluster.CopyRate] until the node's role changes.
	SetCopyRate func(bytesPerSecond int64)
	// SchemaRegistry is the advertised base URL of the schema registry. It is empty without
	// [Config.SchemaRegistry].
	SchemaRegistry string
}

// TLS selects the certificate that clients see. By default a single node generates one, and a
// cluster's broker presents its node certificate.
type TLS struct {
	// Names are additional host names and IP addresses for a generated certificate.
	Names []string
	// Cert and Key are PEM files with the operator's own certificate chain and its private key.
	Cert, Key string
	// CA is a PEM file with the authority that issued Cert. If empty, the system's roots apply.
	CA string
}

// ErrCertificate is wrapped by the error for a certificate, key or CA file that cannot be used.
var ErrCertificate = keypair.ErrUnusable

// Run serves until ctx ends, then shuts down: readiness fails, subscribers receive their resume
// positions, accepted writes are flushed and acknowledged, and connections close. Run returns after
// all of its goroutines.
func Run(ctx context.Context, cfg Config) error {
	if cfg.Membership != nil && cfg.Cluster == nil {
		return role.Run(ctx, cfg.internal(), cfg.Membership.internal())
	}
	n, err := server.New(cfg.internal())
	if err != nil {
		return err
	}
	if cfg.Cluster != nil {
		return n.Run(ctx, role.NewMember(n, cfg.Cluster.internal()))
	}
	return n.Run(ctx, role.NewStandalone(n, role.StandaloneConfig{}))
}

// NewRegistry returns a registry with the runtime, process and build metrics of a Margay server.
func NewRegistry(version string) *prometheus.Registry { return metrics.NewRegistry(version) }
