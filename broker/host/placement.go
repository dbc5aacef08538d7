// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"
	"log/slog"

	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// placementState is a shard's part in detecting scattered keys; see [shard.Placement].
type placementState struct {
	shard     uint32
	name      string // of the log
	logger    *slog.Logger
	scattered context.Context //nolint:containedctx // ends when the view shows that the keys are scattered
	signal    context.CancelFunc

	search logScan
	// The numbers of misplaced records that search has seen. They belong to its turn.
	misplaced, likeKafka int
}

func newPlacementState(shardID uint32, name string, logger *slog.Logger) placementState {
	scattered, signal := context.WithCancel(context.Background())
	return placementState{shard: shardID, name: name, logger: logger, scattered: scattered, signal: signal, search: newLogScan()}
}

// observe reports a shard that has become scattered, or has opened in that state.
func (p *placementState) observe(committed shard.Placement) {
	if !committed.Scattered() || p.scattered.Err() != nil {
		return
	}
	p.signal()
	if p.shard == 0 { // one line for the log is enough
		p.logger.Warn("a Kafka producer has scattered the log's keys over its shards: reads by key ask every shard; "+
			"conditions, counters, touches and watches are refused; key order holds only within a shard",
			"log", p.name, "remedy", shard.ScatterRemedy)
	}
}

// Placement returns the shard's committed placement.
func (s *Shard) Placement() shard.Placement { return s.view.Load().Placement }

// OnScattered calls f on another goroutine once the shard is scattered, unless stop is called first.
func (s *Shard) OnScattered(f func()) (stop func() bool) {
	return context.AfterFunc(s.placement.scattered, f)
}

// RaisePlacement returns once the shard has committed at least the given placement.
func (s *Shard) RaisePlacement(ctx context.Context, level shard.Placement) error {
	if s.Placement() >= level {
		return nil
	}
	_, err := s.Do(ctx, func(to any) shard.Event { return shard.RaisePlacement{Level: level, To: to} })
	return err
}

// RaisePlacementLater is like [Shard.RaisePlacement], but neither waits nor reports a failure.
func (s *Shard) RaisePlacementLater(level shard.Placement) {
	_ = s.Post(shard.RaisePlacement{Level: level, To: discard{}}, discard{})
}

// HoldsKafkaStrays reports whether the log holds records that a Kafka producer put into this shard
// although home selects another. It reads the whole log once; meanwhile the error is [code.Opening].
//
// A native publisher with a shard key also misplaces records, and may rely on conditions. A record
// does not name its protocol, but Kafka's timestamps are whole milliseconds, whereas only one in a
// thousand of a native publisher's are. The majority of the misplaced records therefore decides.
func (s *Shard) HoldsKafkaStrays(ctx context.Context, home func(key []byte) uint32) (bool, *code.Error) {
	p := &s.placement
	if err := p.search.acquire(ctx); err != nil {
		return false, err
	}
	defer p.search.release()
	v := s.View()
	err := p.search.advance(&s.log, &v, func(b batch.Batch) error {
		var m batch.Meta
		for metas := b.Metas(); ; {
			ok, err := metas.Next(&m)
			if !ok || err != nil {
				return err
			}
			if m.Key == nil || home(m.Key) == s.Ref.Shard {
				continue
			}
			p.misplaced++
			if m.LikeKafka() && m.Delay == 0 { // an earlier release marked nothing
				p.likeKafka++
			}
		}
	})
	return p.misplaced > 0 && 2*p.likeKafka >= p.misplaced, err
}
