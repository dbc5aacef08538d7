// SPDX-License-Identifier: Apache-2.0

package listeners

import (
	"context"
	"fmt"
	"sync"

	"margay.dev/node/internal/server"
	"margay.dev/router"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
	"margay.dev/wire/token"
)

// kafkaBroker implements [kafka.Broker]. The node creates its broker after the listeners.
type kafkaBroker struct {
	*session.MemoryListener
	node       *server.Node
	plane      server.ControlPlane
	standalone bool // the node is a single or a joined one
}

func (b kafkaBroker) Routes() *router.Table { return b.node.Broker.Routes() }

func (b kafkaBroker) Unreachable() []string { return b.node.Broker.Heartbeat().Unreachable }

func (b kafkaBroker) HoldSocket() (release func(), mayKeep bool) { return b.node.Broker.HoldSocket() }

func (b kafkaBroker) Absent() []string { return b.node.Broker.AbsentPeers() }

func (b kafkaBroker) Verify(text string) (*token.Claims, error) {
	return b.node.Broker.VerifyWithGrace(text)
}

func (b kafkaBroker) ShardBytes(ctx context.Context, shard control.ShardRef) (int64, error) {
	return b.node.Broker.ShardBytes(ctx, shard)
}

func (b kafkaBroker) Generations(ctx context.Context, shard control.ShardRef) ([]batch.GenerationStart, error) {
	return b.node.Broker.Generations(ctx, shard)
}

func (b kafkaBroker) CopyBytes() map[control.ShardRef]int64 { return b.node.Broker.CopyBytes() }

func (b kafkaBroker) FindTimestamp(ctx context.Context, shard control.ShardRef, q control.TimeQuery) (control.TimeMatch, bool, error) {
	return b.node.Broker.FindTimestamp(ctx, shard, q)
}

func (b kafkaBroker) LocalStart(shard control.ShardRef) (uint64, error) {
	return b.node.Broker.LocalStart(shard)
}

// Standalone selects the scale of leader epochs. Joined nodes keep that of the single node that they
// grew from. Under another, the epochs that consumers hold would seem to precede the whole log.
func (b kafkaBroker) Standalone() bool { return b.standalone }

// kafkaGroups implements [kafka.Groups].
type kafkaGroups struct {
	node  *server.Node
	plane server.ControlPlane
	token func() string // returns the broker's own token for the groups' cache
}

func newKafkaGroups(n *server.Node, plane server.ControlPlane) kafkaGroups {
	return kafkaGroups{
		node:  n,
		plane: plane,
		token: sync.OnceValue(func() string {
			return n.Broker.LocalToken("", token.Grant{
				Actions:  []token.Action{token.Read, token.Write},
				Resource: control.KafkaGroupsLog,
			})
		}),
	}
}

func (g kafkaGroups) Token() string { return g.token() }

func (g kafkaGroups) CreateCache(ctx context.Context) error {
	return g.plane.Kafka.CreateKafkaGroups(ctx)
}

func (g kafkaGroups) DialBroker(ctx context.Context, address string) (session.Conn, error) {
	cluster := g.node.Role.Cluster()
	if cluster == nil {
		return nil, fmt.Errorf("connect to broker %s: a single node has no peers", address)
	}
	return cluster.Peers.DialClient(ctx, address)
}

func (b kafkaBroker) NextConnection() uint64 { return b.node.Broker.NextConnection() }

func (b kafkaBroker) RelayToken(node string) string { return b.node.Broker.RelayToken(node) }

func (b kafkaBroker) HandleListenerCalls(handle func(context.Context, []byte) ([]byte, error)) {
	b.node.Broker.HandleListenerCalls(handle)
}

func (b kafkaBroker) KafkaProducers(ctx context.Context, shard control.ShardRef) ([]control.KafkaProducer, error) {
	return b.node.Broker.KafkaProducers(ctx, shard)
}

func (b kafkaBroker) UnfinishedTransactions(ctx context.Context) []control.KafkaProducer {
	return b.node.Broker.UnfinishedTransactions(ctx)
}

func (b kafkaBroker) EnableTransactions(ctx context.Context) error {
	return b.plane.Kafka.EnableKafkaTransactions(ctx)
}

func (b kafkaBroker) StagingTransactions(ctx context.Context, shard control.ShardRef) ([]control.KafkaProducer, error) {
	return b.node.Broker.StagingTransactions(ctx, shard)
}

func (b kafkaBroker) OverrunTransactions(ctx context.Context) []control.KafkaProducer {
	return b.node.Broker.OverrunTransactions(ctx)
}

func (b kafkaBroker) AwaitEnd(ctx context.Context, shard control.ShardRef) (uint64, error) {
	return b.node.Broker.AwaitEnd(ctx, shard)
}

func (b kafkaBroker) LeastEnd(shard control.ShardRef) uint64 { return b.node.Broker.LeastEnd(shard) }
