// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"context"
	"math"
	"time"

	"margay.dev/broker/host"
	"margay.dev/broker/ingress"
	"margay.dev/broker/shard"
	"margay.dev/router"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// NextConnection numbers a Kafka connection for [margay.dev/wire.Publish.Connection]. The result is above
// all earlier ones.
func (b *Broker) NextConnection() uint64 { return b.host.NextConnection() }

// RelayToken returns the token with which another broker accepts the requests that only brokers may send.
// It is empty if that broker has not been reachable.
func (b *Broker) RelayToken(node string) string {
	if b.mesh == nil {
		return ""
	}
	token, _ := b.mesh.RelayToken(node)
	return token
}

// HandleListenerCalls sets the function that serves [margay.dev/wire.ListenerCall].
func (b *Broker) HandleListenerCalls(handle func(ctx context.Context, request []byte) ([]byte, error)) {
	b.ingress.HandleListenerCalls(handle)
}

// KafkaProducers returns the idempotent and transactional producers of a shard that the broker leads.
func (b *Broker) KafkaProducers(ctx context.Context, ref control.ShardRef) ([]control.KafkaProducer, error) {
	s, err := b.ledShard(ref)
	if err != nil {
		return nil, err
	}
	var found []shard.KafkaProducer
	if err := s.Ask(ctx, func(c *shard.Core) { found = c.KafkaProducers() }); err != nil {
		return nil, err
	}
	all := make([]control.KafkaProducer, len(found))
	for i, p := range found {
		all[i] = kafkaProducerOf(s, p)
	}
	return all, nil
}

// UnfinishedTransactions returns the producers whose transaction is open or being released in a shard
// that the broker leads. It omits the shards that do not respond within a second.
func (b *Broker) UnfinishedTransactions(ctx context.Context) (all []control.KafkaProducer) {
	for _, s := range b.host.Shards() {
		if s.View().Staged == (shard.StagedTotals{}) {
			continue
		}
		var found []shard.KafkaProducer
		timed, cancel := context.WithTimeout(ctx, time.Second)
		err := s.Ask(timed, func(c *shard.Core) { found = c.Slots() })
		cancel()
		if err != nil {
			continue
		}
		for _, p := range found {
			if p.Slot.State == batch.SlotOpen || p.Slot.Bytes > 0 {
				all = append(all, kafkaProducerOf(s, p))
			}
		}
	}
	return all
}

// OverrunTransactions returns the open transactions that keep a shard that the broker leads from deleting
// so much that they must be aborted. It omits the shards that do not respond within a second.
func (b *Broker) OverrunTransactions(ctx context.Context) (all []control.KafkaProducer) {
	for _, s := range b.host.Shards() {
		if s.View().Staged.Batches == 0 {
			continue
		}
		timed, cancel := context.WithTimeout(ctx, time.Second)
		found, _ := s.OverrunSlots(timed) // none after an error
		cancel()
		for _, p := range found {
			all = append(all, kafkaProducerOf(s, p))
		}
	}
	return all
}

// StagingTransactions returns the open transactions that have staged records in a shard that the broker
// leads, in the order of their last batches.
func (b *Broker) StagingTransactions(ctx context.Context, ref control.ShardRef) (all []control.KafkaProducer, err error) {
	s, err := b.ledShard(ref)
	if err != nil || s.View().Staged.Batches == 0 {
		return nil, err
	}
	var found []shard.KafkaProducer
	if err := s.Ask(ctx, func(c *shard.Core) { found = c.StagedSlots() }); err != nil {
		return nil, err
	}
	for _, p := range found {
		if p.Slot.State == batch.SlotOpen {
			all = append(all, kafkaProducerOf(s, p))
		}
	}
	return all, nil
}

// AwaitEnd returns an end offset of a shard that the broker leads. It waits for the release of the
// transactions that are committed there, so that the offset follows them and is inside no other.
func (b *Broker) AwaitEnd(ctx context.Context, ref control.ShardRef) (uint64, error) {
	s, err := b.ledShard(ref)
	if err != nil {
		return 0, err
	}
	return s.AwaitEnd(ctx)
}

// LeastEnd returns an offset that a shard is sure to reach: its end, plus the records of committed
// transactions that are not readable yet. It returns 0 if the broker does not lead the shard.
func (b *Broker) LeastEnd(ref control.ShardRef) uint64 {
	s, err := b.ledShard(ref)
	if err != nil {
		return 0
	}
	v := s.View()
	return v.Ceiling + v.Unreadable
}

// writeGuard adapts [Config.GuardWrites], which may be nil.
func (c *Config) writeGuard() ingress.WriteGuard {
	guard := c.GuardWrites
	if guard == nil {
		return nil
	}
	return func(ctx context.Context, ref control.ShardRef, producer uint64) error {
		return guard(ctx, ref, kafkaID(producer))
	}
}

func (b *Broker) ledShard(ref control.ShardRef) (*host.Shard, error) {
	s, ok := b.table.Load().Resolve(router.LogID(ref.Log), ref.Shard).Shard.(*host.Shard)
	if !ok {
		return nil, code.New(code.NotLeader, "this broker does not lead shard %d", ref.Shard)
	}
	return s, nil
}

// kafkaID returns the id by which Kafka knows a producer. The listener adds one, because 0 is a valid id.
func kafkaID(producer uint64) int64 { return int64(producer - 1) }

func kafkaProducerOf(in *host.Shard, p shard.KafkaProducer) control.KafkaProducer {
	out := control.KafkaProducer{
		Shard: in.Ref, ID: kafkaID(p.Epoch.Family), Epoch: int16(p.Epoch.Number),
		Records: p.LastSequence, LastActive: time.UnixMicro(p.LastActive), HoldsRetention: p.HoldsRetention,
	}
	if s := p.Slot; s != nil {
		out.TransactionalID, out.Transaction, out.Since = s.Name, s.Number, time.UnixMicro(s.Since)
		out.Open, out.StagedRecords, out.StagedBytes = s.State == batch.SlotOpen, s.Records, s.Bytes
		out.LastStaged, out.Quiet = p.LastStaged, math.MaxInt64
		if p.Generation == in.View().Generation { // another leader's clock may differ
			out.Quiet = time.Duration(in.Now()-p.LastActive) * time.Microsecond
		}
	}
	return out
}
