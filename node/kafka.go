// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	"margay.dev/broker"
	"margay.dev/controlplane/identity"
	"margay.dev/kafka"
	"margay.dev/node/internal/agent"
	"margay.dev/router"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
	"margay.dev/wire/token"
)

// Kafka enables the listener for Kafka clients.
type Kafka struct {
	// Listen is the TCP address. The default is 127.0.0.1:9092, or with Plaintext that port on the host
	// of [Config.Listen].
	Listen string
	// Advertise is the HOST or HOST:PORT that Kafka clients dial. The default is the host that the
	// node advertises to native clients, with the port of Listen.
	Advertise string
	// Dev selects developer mode: plaintext, no login, and topics that are created on use. Listen must
	// then be a loopback address, unless Plaintext is set. A cluster's broker needs the control plane's
	// secret in [Cluster.Certs], because it acts with the administrator's key.
	Dev bool
	// Plaintext serves clients without TLS on any address. They still log in with an API key, unless Dev
	// is set. The node logs a warning.
	Plaintext bool
	// CreateTopics creates a missing topic on its first use by an API key that may manage it.
	CreateTopics bool
	// DefaultPartitions and DefaultRetention apply to a new topic unless its request sets them. Their
	// defaults are one partition and no limit.
	DefaultPartitions int
	DefaultRetention  time.Duration
	// SessionTimeout is how long a group member with group.protocol=consumer keeps its partitions
	// without a heartbeat. The default is 45 s.
	SessionTimeout time.Duration
	// InitialRebalanceDelay is how long an empty classic group waits for more members after each new one,
	// from 0 to 5 minutes. If it is nil, the delay is 3 s, or 0 in developer mode.
	InitialRebalanceDelay *time.Duration
	// MaxTransactionTimeout is the longest timeout that a transactional producer may ask for. The default
	// is 24 h.
	MaxTransactionTimeout time.Duration
}

// kafkaListener is the [listener] for Kafka clients. They reach the broker through in-memory
// connections.
type kafkaListener struct {
	node    *node
	cfg     *Kafka
	socket  net.Listener
	address string // advertised
	sockets int    // descriptors for connections; 0 for no limit
	server  *kafka.Server
}

// kafkaBroker implements [kafka.Broker] and its optional extensions. The node creates its broker after
// the listeners.
type kafkaBroker struct {
	*session.MemoryListener
	node *node
}

func (b kafkaBroker) Routes() *router.Table { return b.node.broker.Routes() }

func (b kafkaBroker) Unreachable() []string { return b.node.broker.Heartbeat().Unreachable }

// Absent implements [kafka.AbsenceReporter].
func (b kafkaBroker) Absent() []string { return b.node.broker.AbsentPeers() }

func (b kafkaBroker) Verify(text string) (*token.Claims, error) {
	return b.node.broker.VerifyWithGrace(text)
}

func (b kafkaBroker) ShardBytes(ctx context.Context, shard control.ShardRef) (int64, error) {
	return b.node.broker.ShardBytes(ctx, shard)
}

func (b kafkaBroker) Generations(ctx context.Context, shard control.ShardRef) ([]batch.GenerationStart, error) {
	return b.node.broker.Generations(ctx, shard)
}

func (b kafkaBroker) CopyBytes() map[control.ShardRef]int64 { return b.node.broker.CopyBytes() }

// Standalone selects the scale of leader epochs. Joined nodes keep that of the single node that they
// grew from. Under another, the epochs that consumers hold would seem to precede the whole log.
func (b kafkaBroker) Standalone() bool { return b.node.cfg.Cluster == nil }

// kafkaGroups implements [kafka.Groups].
type kafkaGroups struct {
	node  *node
	token func() string
}

func newKafkaGroups(n *node) kafkaGroups {
	return kafkaGroups{n, sync.OnceValue(func() string {
		return n.broker.LocalToken("", token.Grant{Actions: []token.Action{token.Read, token.Write}, Resource: control.KafkaGroupsLog})
	})}
}

func (g kafkaGroups) Token() string { return g.token() }

func (g kafkaGroups) CreateCache(ctx context.Context) error {
	if m, ok := g.node.member(); ok {
		return m.agent.CreateKafkaGroups(ctx)
	}
	return g.node.role.(*standalone).control.CreateKafkaGroups(ctx)
}

func (k *kafkaListener) bind(ctx context.Context) (err error) {
	n := k.node
	defaultHost := "127.0.0.1"
	if k.cfg.Plaintext {
		defaultHost = hostOf(n.clients.address())
	}
	k.socket, err = n.cfg.Sockets.Listen(ctx, "tcp", cmp.Or(k.cfg.Listen, net.JoinHostPort(defaultHost, "9092")))
	if err != nil {
		return fmt.Errorf("listen for Kafka clients (kafka.listen): %w", err)
	}
	bound, host := k.socket.Addr().String(), hostOf(n.address)
	switch {
	case k.cfg.Dev && isLoopback(hostOf(bound)):
		host = hostOf(bound)
	case k.cfg.Dev && !k.cfg.Plaintext:
		return fmt.Errorf("listen for Kafka clients at %s: developer mode needs a loopback address", bound)
	case k.cfg.Dev:
		n.cfg.Logger.Warn("the Kafka listener has neither TLS nor a login: any client that reaches it can read, write and delete all logs of default/default",
			"address", bound, "setting", "kafka.plaintext")
	case k.cfg.Plaintext:
		n.cfg.Logger.Warn("the Kafka listener has no TLS: its clients' API keys and records can be read on the network",
			"address", bound, "setting", "kafka.plaintext")
	}
	k.address = advertised(cmp.Or(k.cfg.Advertise, host), bound, "")
	n.cfg.Limits.Records.Records = cmp.Or(n.cfg.Limits.Records.Records, kafka.MaxRecords)
	return nil
}

// configure takes the descriptors for Kafka connections from those for logs.
func (k *kafkaListener) configure(d *descriptors, cfg *broker.Config) {
	if d.limit > 0 {
		k.sockets = max(minLanes, d.limit/8)
		d.logs = max(8, d.logs-k.sockets)
	}
	cfg.KafkaEnabled = true
	// open sets server before the broker calls these.
	cfg.OnChange = func(change *control.Change) { k.server.Follow(change) }
	cfg.GuardWrites = func(ctx context.Context, shard control.ShardRef, producer int64) error {
		return k.server.GuardWrite(ctx, shard, producer)
	}
}

func (k *kafkaListener) register(cfg *agent.Config) {
	cfg.Node.KafkaAddress = k.address
	// Logins need the hashed keys only to outlast an outage of the control plane.
	m, ok := k.node.member()
	cfg.FollowKeys = ok && !k.cfg.Dev && m.TokenGrace > 0
}

func (k *kafkaListener) open(_ context.Context, h Host) (_ session.Listener, err error) {
	n := k.node
	limits := n.cfg.Limits.WithDefaults()
	memory := session.ListenMemory(n.cfg.Session)
	cfg := kafka.Config{
		Node: n.id.Node, Cluster: n.id.Cluster, Address: k.address, Broker: kafkaBroker{memory, n}, Groups: newKafkaGroups(n),
		Limits: limits.Records, RequestBytes: 2 * limits.InFlight, LoginTimeout: limits.AuthTimeout,
		MaxConnections: min(limits.Connections, cmp.Or(k.sockets, limits.Connections)),
		Logger:         h.Logger, Registerer: h.Registerer, Plaintext: k.cfg.Plaintext,
		SessionTimeout: n.cfg.Kafka.SessionTimeout, MaxTransactionTimeout: k.cfg.MaxTransactionTimeout,
		InitialRebalanceDelay: k.cfg.InitialRebalanceDelay,
		Topics: kafka.Topics{
			CreateOnUse: k.cfg.CreateTopics, Partitions: k.cfg.DefaultPartitions, Retention: k.cfg.DefaultRetention,
		},
	}
	if cfg.ControlPlane, cfg.DevKey, err = k.access(); err != nil {
		return nil, err
	}
	if !k.cfg.Dev && !k.cfg.Plaintext {
		cfg.TLS = h.TLS
	}
	if k.cfg.Dev {
		cfg.DevToken = sync.OnceValue(func() string {
			return n.broker.LocalToken(control.DefaultTenant, token.Grant{
				Actions:  []token.Action{token.Publish, token.Subscribe, token.Consume, token.Read, token.Write, token.Manage},
				Resource: control.FullName(control.DefaultTenant, control.DefaultNamespace, "*"),
			})
		})
	}
	k.server, err = kafka.New(cfg)
	return memory, err
}

// access returns how to reach the control plane and, in developer mode, the key to act with.
func (k *kafkaListener) access() (plane control.ClientConfig, devKey string, err error) {
	n := k.node
	switch r := n.role.(type) {
	case *standalone:
		plane = control.ClientConfig{
			Address: n.localURL(), CA: []byte(r.context.CA),
			TLS: &tls.Config{MinVersion: tls.VersionTLS13, ServerName: hostOf(n.address)},
		}
		if k.cfg.Dev {
			devKey = r.context.APIKey
		}
	case *joined:
		plane = r.controlPlanes()
		if k.cfg.Dev {
			devKey = r.clientContext().APIKey
		}
	case *member:
		plane = r.controlPlanes()
		if k.cfg.Dev {
			if devKey, err = identity.AdminKey(r.Certs); err != nil {
				err = fmt.Errorf("%w: kafka.dev on a broker works only in a local cluster: %w", ErrCertificate, err)
			}
		}
	}
	if !k.cfg.Dev || k.cfg.Plaintext { // its callers may be on any host, which the control plane must know
		plane.UserAgent = "margay-kafka"
	}
	return plane, devKey, err
}

func (m *member) controlPlanes() control.ClientConfig {
	plane := control.ClientConfig{Address: strings.Join(m.ControlPlanes, ","), TLS: m.instanceTLS()}
	if m.Dialer != nil {
		plane.Dial = m.Dialer.DialContext
	}
	return plane
}

// serve accepts clients only once the broker is ready.
func (k *kafkaListener) serve(ctx context.Context) error {
	select {
	case <-k.node.broker.Ready():
		return k.server.Serve(ctx, k.socket)
	case <-ctx.Done():
		return nil
	}
}

func (k *kafkaListener) describe(info *Info) { info.Kafka = k.address }

func (k *kafkaListener) pin(next *Config) {
	next.Kafka = new(*k.cfg) // the original belongs to the caller of Run
	next.Kafka.Listen = k.socket.Addr().String()
}

func (k *kafkaListener) close() error {
	if k.socket == nil {
		return nil
	}
	return closed(k.socket.Close())
}
