// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"context"
	"time"

	"margay.dev/broker/host"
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
// It is empty if that broker has not been reachable, or runs an earlier release.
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
	s, ok := b.table.Load().Resolve(router.LogID(ref.Log), ref.Shard).Shard.(*host.Shard)
	if !ok {
		return nil, code.New(code.NotLeader, "list the producers of shard %d: this broker does not lead it", ref.Shard)
	}
	var found []shard.KafkaProducer
	if err := s.Ask(ctx, func(c *shard.Core) { found = c.KafkaProducers() }); err != nil {
		return nil, err
	}
	all := make([]control.KafkaProducer, len(found))
	for i, p := range found {
		all[i] = kafkaProducerOf(ref, p)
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
				all = append(all, kafkaProducerOf(s.Ref, p))
			}
		}
	}
	return all
}

func kafkaProducerOf(ref control.ShardRef, p shard.KafkaProducer) control.KafkaProducer {
	out := control.KafkaProducer{
		Shard: ref, ID: int64(p.Epoch.Family - 1), Epoch: int16(p.Epoch.Number), // the listener adds one, because 0 is a valid id
		Records: p.LastSequence, LastActive: time.UnixMicro(p.LastActive), HoldsRetention: p.HoldsRetention,
	}
	if s := p.Slot; s != nil {
		out.TransactionalID, out.Transaction, out.Since = s.Name, s.Number, time.UnixMicro(s.Since)
		out.Open, out.StagedRecords, out.StagedBytes = s.State == batch.SlotOpen, s.Records, s.Bytes
	}
	return out
}
