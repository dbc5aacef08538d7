// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"margay.dev/controlplane/identity"
	"margay.dev/kafka"
	"margay.dev/router"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
	"margay.dev/wire/token"
)

// Kafka enables the listener for Kafka clients.
type Kafka struct {
	// Listen is the TCP address. The default is 127.0.0.1:9092.
	Listen string
	// Advertise is the HOST or HOST:PORT that Kafka clients dial. The default is the host that the
	// node advertises to native clients, with the port of Listen.
	Advertise string
	// Dev selects developer mode: plaintext, no login, and topics that are created on use. Listen must
	// then be a loopback address. A cluster's broker needs the control plane's secret in
	// [Cluster.Certs], because it acts with the administrator's key.
	Dev bool
	// CreateTopics creates a missing topic on its first use by an API key that may manage it.
	CreateTopics bool
	// DefaultPartitions and DefaultRetention apply to a new topic unless its request sets them. Their
	// defaults are one partition and no limit.
	DefaultPartitions int
	DefaultRetention  time.Duration
}

// kafkaListener is a node's Kafka listener. Its zero value is off.
type kafkaListener struct {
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

// listenForKafka binds the port. The node's address must be known.
func (n *node) listenForKafka(ctx context.Context) (err error) {
	cfg, k := n.cfg.Kafka, &n.kafka
	if cfg == nil {
		return nil
	}
	if k.socket, err = n.cfg.Sockets.Listen(ctx, "tcp", cmp.Or(cfg.Listen, "127.0.0.1:9092")); err != nil {
		return fmt.Errorf("listen for Kafka clients (kafka.listen): %w", err)
	}
	bound, host := k.socket.Addr().String(), hostOf(n.address)
	if cfg.Dev {
		if host = hostOf(bound); !net.ParseIP(host).IsLoopback() {
			return fmt.Errorf("listen for Kafka clients at %s: developer mode needs a loopback address", bound)
		}
	}
	k.address = advertised(cmp.Or(cfg.Advertise, host), bound, "")
	n.cfg.Limits.Records.Records = cmp.Or(n.cfg.Limits.Records.Records, kafka.MaxRecords)
	n.cfg.Listeners = append(slices.Clip(n.cfg.Listeners), n.openKafka)
	return nil
}

// reserve takes the descriptors for Kafka connections from those for logs.
func (k *kafkaListener) reserve(d *descriptors) {
	if k.socket != nil && d.limit > 0 {
		k.sockets = max(minLanes, d.limit/8)
		d.logs = max(8, d.logs-k.sockets)
	}
}

// openKafka is the listener's entry in [Config.Listeners]. Kafka clients reach the broker through the
// in-memory listener that it returns.
func (n *node) openKafka(_ context.Context, h Host) (_ session.Listener, err error) {
	k, limits := &n.kafka, n.cfg.Limits.WithDefaults()
	memory := session.ListenMemory(n.cfg.Session)
	cfg := kafka.Config{
		Node: n.id.Node, Cluster: n.id.Cluster, Address: k.address, Broker: kafkaBroker{memory, n}, Groups: newKafkaGroups(n),
		Limits: limits.Records, RequestBytes: 2 * limits.InFlight, LoginTimeout: limits.AuthTimeout,
		MaxConnections: min(limits.Connections, cmp.Or(k.sockets, limits.Connections)),
		Logger:         h.Logger, Registerer: h.Registerer,
		Topics: kafka.Topics{
			CreateOnUse: n.cfg.Kafka.CreateTopics, Partitions: n.cfg.Kafka.DefaultPartitions, Retention: n.cfg.Kafka.DefaultRetention,
		},
	}
	if cfg.ControlPlane, cfg.DevKey, err = n.kafkaAccess(); err != nil {
		return nil, err
	}
	if !n.cfg.Kafka.Dev {
		cfg.TLS = h.TLS
	} else {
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

func (k *kafkaListener) follow(change *control.Change) {
	if k.server != nil {
		k.server.Follow(change)
	}
}

// kafkaAccess returns how to reach the control plane and, in developer mode, the key to act with.
func (n *node) kafkaAccess() (plane control.ClientConfig, devKey string, err error) {
	switch r := n.role.(type) {
	case *standalone:
		plane = control.ClientConfig{
			Address: n.localURL(), CA: []byte(r.context.CA),
			TLS: &tls.Config{MinVersion: tls.VersionTLS13, ServerName: hostOf(n.address)},
		}
		if n.cfg.Kafka.Dev {
			devKey = r.context.APIKey
		}
	case *joined:
		plane = r.controlPlanes()
		if n.cfg.Kafka.Dev {
			devKey = r.clientContext().APIKey
		}
	case *member:
		plane = r.controlPlanes()
		if n.cfg.Kafka.Dev {
			if devKey, err = identity.AdminKey(r.Certs); err != nil {
				err = fmt.Errorf("%w: kafka.dev on a broker works only in a local cluster: %w", ErrCertificate, err)
			}
		}
	}
	return plane, devKey, err
}

func (m *member) controlPlanes() control.ClientConfig {
	plane := control.ClientConfig{Address: strings.Join(m.ControlPlanes, ","), TLS: m.cert.ClientTLS("")}
	if m.Dialer != nil {
		plane.Dial = m.Dialer.DialContext
	}
	return plane
}

// serveKafka serves from when the broker is ready until ctx ends.
func (n *node) serveKafka(ctx context.Context) error {
	if n.kafka.server == nil {
		return nil
	}
	select {
	case <-n.broker.Ready():
		return n.kafka.server.Serve(ctx, n.kafka.socket)
	case <-ctx.Done():
		return nil
	}
}

func (k *kafkaListener) close() error {
	if k.socket == nil {
		return nil
	}
	return closed(k.socket.Close())
}
