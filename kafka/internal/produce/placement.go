// SPDX-License-Identifier: Apache-2.0

package produce

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"margay.dev/kafka/internal/catalog"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/router"
	"margay.dev/router/hash"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// Kafka's clients do not agree on a hash, and a producer's choice of partition holds if it may publish all
// keys. This file keeps that from making a native read by key return an old value; see [wire.Scatter].

const (
	// scatterPatience is how long a batch waits for the shards that must learn of its misplaced keys.
	// If it were refused at once, later batches of a producer that is not idempotent would overtake it.
	scatterPatience = 10 * time.Second
	scatterRetry    = 25 * time.Millisecond
	maxScattered    = 1024 // limits the topics for which a connection remembers its Scatter
)

// scatteredTopics remembers the topics for which a connection has sent a Scatter. The zero value is
// ready.
type scatteredTopics struct {
	mu    sync.Mutex
	byLog map[batch.LogID]scattered
}

// scattered is the result of a Scatter.
type scattered struct {
	// routes identifies the routing snapshot. The Scatter is repeated when that changes, because a
	// new leader may accept it where the last one failed.
	routes  *router.Shard
	missing []uint32 // shards that have not committed the Scatter
}

func (s *scatteredTopics) get(t catalog.Topic) (missing []uint32, sent bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	last := s.byLog[t.ID]
	return last.missing, last.routes == &t.Routes[0]
}

func (s *scatteredTopics) put(t catalog.Topic, missing []uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byLog == nil || len(s.byLog) >= maxScattered {
		s.byLog = map[batch.LogID]scattered{}
	}
	s.byLog[t.ID] = scattered{routes: &t.Routes[0], missing: missing}
}

// homeOf returns the shard in which native clients look for a key.
func homeOf(t catalog.Topic, key []byte) uint32 {
	if t.Partitioner == control.PartitionerMurmur2 {
		return hash.Murmur2Shard(key, t.Shards)
	}
	return hash.Shard(key, t.Shards)
}

// refusesMisplaced reports whether the topic is a cache that was created for native clients. Its
// conditions, counters and watches must keep working.
func refusesMisplaced(t catalog.Topic) bool {
	return t.Compacted() && t.Partitioner != control.PartitionerMurmur2
}

// misplaced returns the home of the first key of b that does not belong in shard, and for which
// matters returns true.
func misplaced(t catalog.Topic, b batch.Batch, shard uint32, matters func(home uint32) bool) (home uint32, found bool) {
	var m batch.Meta
	for metas := b.Metas(); ; {
		if ok, _ := metas.Next(&m); !ok { // the listener has built the batch
			return 0, false
		}
		if m.Key == nil {
			continue
		}
		if home := homeOf(t, m.Key); home != shard && matters(home) {
			return home, true
		}
	}
}

// placeKeys returns nil if a batch may be stored in a shard: its keys belong there, or both that
// shard and their homes have committed that the log is scattered.
func (pr *Producer) placeKeys(ctx context.Context, t catalog.Topic, shard uint32, b batch.Batch) *errcode.Error {
	if t.Shards == 1 || refusesMisplaced(t) || t.Grown() { // readers of a grown topic ask every shard anyway
		return nil
	}
	missing, sent := pr.scattered.get(t)
	if sent && len(missing) == 0 {
		return nil
	}
	unaware := func(home uint32) bool {
		return !sent || slices.Contains(missing, home) || slices.Contains(missing, shard)
	}
	home, blocked := misplaced(t, b, shard, unaware)
	if !blocked {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, scatterPatience)
	defer cancel()
	for ctx.Err() == nil {
		var result wire.Placement
		if err := pr.user.Link.Control.Call(ctx, &wire.Scatter{Log: t.ID}, &result); err != nil {
			if errors.Is(err, code.PermissionDenied) { // clients drop the message of this response
				pr.Report("refused a Kafka batch", "log", t.FullName(), "cause", code.From(err).Message)
			}
			return protocol.PartitionError(err)
		}
		missing = result.Missing
		sent = true
		pr.scattered.put(t, missing)
		home, blocked = misplaced(t, b, shard, unaware)
		if !blocked {
			return nil
		}
		wait.Sleep(ctx, scatterRetry)
	}
	pr.Report("a Kafka batch waits for an unavailable shard, which must learn that its keys are stored elsewhere",
		"log", t.FullName(), "partition", shard, "unavailable", missing)
	return errcode.New(errcode.NotLeaderOrFollower, "a key belongs in partition %d by the log's hash, and both partitions "+
		"must be available to record that it is stored in partition %d", home, shard)
}

// checkKey validates the key of a record for a compacted topic.
func (pr *Producer) checkKey(t catalog.Topic, shard uint32, key []byte) *errcode.Error {
	if key == nil {
		return errcode.New(errcode.InvalidRecord, "a record of a compacted topic needs a key")
	}
	if len(key) == 0 && !t.IsKafkaTopic() { // Kafka permits it, but no native client could get it
		return errcode.New(errcode.InvalidRecord, "a record of the cache %s needs a key that is not empty", t.Name)
	}
	if !refusesMisplaced(t) || homeOf(t, key) == shard {
		return nil
	}
	refusal := errcode.New(errcode.InvalidRecord, "the key belongs in partition %d, not %d: the cache %s places keys by XXH64, "+
		"which no Kafka client uses. Create it with --partitioner murmur2 or with one shard, or through Kafka", homeOf(t, key), shard, t.Name)
	// librdkafka drops the message of the response, so the log repeats it.
	pr.Report("refused a Kafka batch", "log", t.FullName(), "cause", refusal.Message)
	return refusal
}
