// SPDX-License-Identifier: Apache-2.0

// Package listeners serves Kafka clients and the schema registry on a node. It binds their ports, and adapts
// the node's broker and control plane to the interfaces of packages kafka and registry.
package listeners

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"sync"
	"time"

	"margay.dev/broker"
	"margay.dev/internal/brokerapi"
	"margay.dev/kafka"
	"margay.dev/node/internal/agent"
	"margay.dev/node/internal/descriptors"
	"margay.dev/node/internal/hostport"
	"margay.dev/node/internal/keypair"
	"margay.dev/node/internal/server"
	"margay.dev/node/internal/sockets"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
	"margay.dev/wire/token"
)

// KafkaConfig has the fields of [margay.dev/node.Kafka], which documents them.
type KafkaConfig struct {
	Listen                string
	Advertise             string
	Dev                   bool
	Plaintext             bool
	CreateTopics          bool
	DefaultPartitions     int
	DefaultRetention      time.Duration
	SessionTimeout        time.Duration
	InitialRebalanceDelay *time.Duration
	MaxTransactionTimeout time.Duration
	Mechanisms            string
	ClientCA              string
}

// kafkaListener is the [server.Listener] for Kafka clients. They reach the broker through in-memory
// connections.
type kafkaListener struct {
	node       *server.Node
	cfg        KafkaConfig
	standalone bool // the result of [kafkaBroker.Standalone]
	socket     net.Listener
	address    string // the host:port that is advertised to Kafka clients
	sockets    int    // the limit of connections that the descriptors allow; 0 if there is none
	server     *kafka.Server
}

// NewKafka returns the listener for Kafka clients. standalone is set for single and joined nodes, and
// selects the scale of their leader epochs.
func NewKafka(cfg KafkaConfig, standalone bool) server.NewListener {
	return func(n *server.Node) server.Listener {
		return &kafkaListener{node: n, cfg: cfg, standalone: standalone}
	}
}

func (k *kafkaListener) Bind(ctx context.Context) (err error) {
	n := k.node
	defaultHost := "127.0.0.1"
	if k.cfg.Plaintext {
		defaultHost = hostport.Host(n.BoundAddress())
	}
	k.socket, err = n.Config.Sockets.Listen(ctx, "tcp", cmp.Or(k.cfg.Listen, net.JoinHostPort(defaultHost, "9092")))
	if err != nil {
		return fmt.Errorf("listen for Kafka clients (kafka.listen): %w", err)
	}
	bound := k.socket.Addr().String()
	host := hostport.Host(n.Address)
	switch {
	case k.cfg.Dev && hostport.IsLoopback(hostport.Host(bound)):
		host = hostport.Host(bound)
	case k.cfg.Dev && !k.cfg.Plaintext:
		return fmt.Errorf("listen for Kafka clients at %s: developer mode needs a loopback address", bound)
	case k.cfg.Dev:
		n.Config.Logger.Warn("the Kafka listener has neither TLS nor a login: any client that reaches it can read, write and delete all logs of default/default",
			"address", bound, "setting", "kafka.plaintext")
	case k.cfg.Plaintext:
		n.Config.Logger.Warn("the Kafka listener has no TLS: its clients' API keys and records can be read on the network",
			"address", bound, "setting", "kafka.plaintext")
	}
	k.address = hostport.Advertised(cmp.Or(k.cfg.Advertise, host), bound, "")
	limits := &n.Config.Broker.Limits.Records
	limits.Records = cmp.Or(limits.Records, kafka.MaxRecords)
	return nil
}

// Configure takes the descriptors for Kafka connections from those for logs.
func (k *kafkaListener) Configure(d *descriptors.Budget, cfg *broker.Config) {
	k.sockets = d.TakeSockets()
	cfg.KafkaEnabled = true
	// Open sets server before the broker calls these.
	cfg.OnChange = func(change *brokerapi.Change) { k.server.Follow(change) }
	cfg.GuardWrites = func(ctx context.Context, shard control.ShardRef, producer int64) error {
		return k.server.GuardWrite(ctx, shard, producer)
	}
}

func (k *kafkaListener) Register(cfg *agent.Config) {
	cfg.Node.KafkaAddress = k.address
	// PLAIN needs the hashed keys only to outlast an outage of the control plane.
	onlyPlain := k.cfg.ClientCA == "" && cmp.Or(k.cfg.Mechanisms, "PLAIN") == "PLAIN"
	cfg.FollowKeys = !k.cfg.Dev && (!onlyPlain || k.node.Role.Cluster().TokenGrace > 0)
}

func (k *kafkaListener) Open(context.Context) (_ session.Listener, err error) {
	n := k.node
	limits := n.Config.Broker.Limits.WithDefaults()
	memory := session.ListenMemory(n.Config.Session)
	plane := n.Role.ControlPlane()
	adapter := kafkaBroker{MemoryListener: memory, node: n, plane: plane, standalone: k.standalone}
	cfg := kafka.Config{
		Node:                  n.ID.Node,
		Cluster:               n.ID.Cluster,
		Address:               k.address,
		Broker:                adapter,
		Groups:                newKafkaGroups(n, plane),
		ControlPlane:          plane.Client,
		Limits:                limits.Records,
		RequestBytes:          2 * limits.InFlight,
		LoginTimeout:          limits.AuthTimeout,
		MaxConnections:        min(limits.Connections, cmp.Or(k.sockets, limits.Connections)),
		Audit:                 n.Audit.Begin,
		Logger:                n.Config.Logger,
		Registerer:            n.Registry,
		Plaintext:             k.cfg.Plaintext,
		SessionTimeout:        k.cfg.SessionTimeout,
		MaxTransactionTimeout: k.cfg.MaxTransactionTimeout,
		InitialRebalanceDelay: k.cfg.InitialRebalanceDelay,
		Logins: kafka.Logins{
			Mechanisms:        k.cfg.Mechanisms,
			Directory:         adapter.directory(),
			IsNodeCertificate: k.isNodeCertificate,
			Wall:              n.Config.Wall,
		},
		Topics: kafka.Topics{
			CreateOnUse: k.cfg.CreateTopics,
			Partitions:  k.cfg.DefaultPartitions,
			Retention:   k.cfg.DefaultRetention,
		},
	}
	if !k.cfg.Dev || k.cfg.Plaintext { // its callers may be on any host, which the control plane must know
		cfg.ControlPlane.UserAgent = "margay-kafka"
	}
	if !k.cfg.Dev && !k.cfg.Plaintext {
		cfg.TLS = n.ServerTLS()
	}
	if k.cfg.ClientCA != "" {
		if cfg.Logins.ClientCAs, err = k.loadClientCAs(); err != nil {
			return nil, fmt.Errorf("%w %s (kafka.client_ca): %w", keypair.ErrUnusable, k.cfg.ClientCA, err)
		}
	}
	if k.cfg.Dev {
		if cfg.DevKey, err = n.Role.AdminKey(); err != nil {
			return nil, err
		}
		cfg.DevToken = sync.OnceValue(func() string {
			return n.Broker.LocalToken(control.DefaultTenant, token.Grant{
				Actions:  []token.Action{token.Publish, token.Subscribe, token.Consume, token.Read, token.Write, token.Manage},
				Resource: control.FullName(control.DefaultTenant, control.DefaultNamespace, "*"),
			})
		})
	}
	k.server, err = kafka.New(cfg)
	return memory, err
}

// Serve accepts clients only once the broker is ready.
func (k *kafkaListener) Serve(ctx context.Context) error {
	select {
	case <-k.node.Broker.Ready():
		return k.server.Serve(ctx, k.socket)
	case <-ctx.Done():
		return nil
	}
}

func (k *kafkaListener) Describe(info *server.Info) { info.Kafka = k.address }

func (k *kafkaListener) Pinned() server.NewListener {
	next := k.cfg
	next.Listen = k.socket.Addr().String()
	return NewKafka(next, k.standalone)
}

func (k *kafkaListener) Close() error {
	if k.socket == nil {
		return nil
	}
	return sockets.IgnoreClosed(k.socket.Close())
}
