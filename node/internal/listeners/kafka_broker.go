// SPDX-License-Identifier: Apache-2.0

package listeners

import (
	"context"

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
