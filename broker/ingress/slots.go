// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"context"
	"time"

	"margay.dev/broker/host"
	"margay.dev/broker/shard"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// brokerCallTimeout limits the wait for a Slot or a ListenerCall. Their senders repeat them.
const brokerCallTimeout = 5 * time.Second

// maxBrokerCalls limits the concurrent Slot and ListenerCall requests of a broker's connection. That
// carries the transactions of all tenants, and a commit occupies one request per partition during its
// release. The sender limits each tenant's share.
const maxBrokerCalls = 32 << 10

// asyncLimit returns the number of asynchronous requests above which one of a type is refused.
func (c *conn) asyncLimit(t wire.Type) int {
	if (t == wire.TypeSlot || t == wire.TypeListenerCall) && c.fromBroker() {
		return maxBrokerCalls
	}
	return maxAsync
}

// ListenerHandler serves the body of a [wire.ListenerCall], and returns that of the reply.
type ListenerHandler func(ctx context.Context, request []byte) ([]byte, error)

// HandleListenerCalls sets the handler of [wire.ListenerCall]. Until then, the frame is refused.
func (s *Server) HandleListenerCalls(h ListenerHandler) { s.listener.Store(&h) }

// WriteGuard returns an error if a write would overtake a committed transaction that has not reached the
// shard. The write is a producer's commit, or a publish to a cache if producer is 0. Its sender repeats it.
type WriteGuard func(ctx context.Context, ref control.ShardRef, producer uint64) error

// guardPublish keeps a key's new value from being overwritten by the release of an earlier commit. Other
// logs lose no record by that order, so their publishes never wait.
func (s *Server) guardPublish(ctx context.Context, to *host.Shard, f *wire.Publish) error {
	guard := s.cfg.GuardWrites
	if guard == nil || f.Connection != 0 || !to.KeepsNewest() || to.View().Staged.Batches == 0 {
		return nil
	}
	return guard(ctx, to.Ref, 0)
}

func (c *conn) requireBroker(t wire.Type) error {
	if !c.fromBroker() {
		return code.New(code.PermissionDenied, "only brokers may send %s", t)
	}
	return nil
}

// slot serves the coordinator of a Kafka transaction, which has checked its producer's grants.
func (l *lane) slot(ctx context.Context, f *wire.Slot) (wire.Frame, error) {
	if err := l.conn.requireBroker(f.Type()); err != nil {
		return nil, err
	}
	cfg := &l.conn.srv.cfg
	if cfg.Host == nil {
		return nil, code.New(code.Unsupported, "this broker cannot store transactions")
	}
	s, refused := led(cfg.Table.Load(), f.Log, f.Shard)
	if refused != nil {
		return nil, refused
	}
	change := shard.ChangeSlot{Producer: f.Producer, Name: f.Name, Epoch: f.Epoch, Number: f.Number}
	switch f.Op {
	case wire.SlotOpen:
		change.State = batch.SlotOpen
	case wire.SlotCommit:
		change.State = batch.SlotCommitted
	case wire.SlotAbort:
		change.State = batch.SlotAborted
	}
	ctx, cancel := context.WithTimeout(ctx, brokerCallTimeout)
	defer cancel()
	if guard := l.conn.srv.cfg.GuardWrites; guard != nil && f.Op == wire.SlotCommit && s.View().Staged.Open > 1 {
		if err := guard(ctx, s.Ref, f.Producer); err != nil {
			return nil, err
		}
	}
	return frameOrNil(&wire.Done{}, s.ChangeSlot(ctx, change))
}

func (l *lane) listenerCall(ctx context.Context, f *wire.ListenerCall) (wire.Frame, error) {
	if err := l.conn.requireBroker(f.Type()); err != nil {
		return nil, err
	}
	handle := l.conn.srv.listener.Load()
	if handle == nil {
		return nil, code.New(code.Unavailable, "broker %s has no Kafka listener", l.conn.srv.cfg.Node)
	}
	ctx, cancel := context.WithTimeout(ctx, brokerCallTimeout)
	defer cancel()
	body, err := (*handle)(ctx, f.Body)
	return frameOrNil(&wire.ListenerReply{Body: body}, err)
}

// checkConnection refuses a Kafka connection's number that the broker has not given out. It would lock
// the producer out of its slot.
func (s *Server) checkConnection(number uint64) error {
	if number != 0 && (s.cfg.Host == nil || !s.cfg.Host.IsConnection(number)) {
		return code.New(code.BadRequest, "the broker has no Kafka connection %d", number)
	}
	return nil
}
