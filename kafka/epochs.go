// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/epoch"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// Historian is an optional extension of [Broker]. Without it, all leader epochs are -1.
type Historian interface {
	// Generations returns where the generations of a shard began, oldest first and ending with the
	// current one. It fails unless the broker leads the shard and holds its lease.
	Generations(ctx context.Context, shard control.ShardRef) ([]batch.GenerationStart, error)
	// Standalone reports whether the broker is a single node, and not a member of a cluster.
	Standalone() bool
}

// EpochsPrefix begins [control.TransactionsPrefix]. Release 6567854b serves leader epochs only if the
// start ids of all listeners have it.
const EpochsPrefix = "e-"

// scale returns the mapping from a topic's generations to leader epochs.
func (s *Server) scale(t topic) epoch.Scale {
	h, ok := s.cfg.Broker.(Historian)
	if !ok || s.catalog.withoutEpochs.Load() {
		return epoch.Scale{}
	}
	return epoch.NewScale(t.CreatedAt, h.Standalone())
}

// leaderEpoch returns the current epoch of a partition that exists, as far as this broker knows.
func (s *Server) leaderEpoch(t topic, partition int32) int32 {
	return s.scale(t).Of(t.routes[partition].Generation)
}

// committedEpoch returns the leader epoch to report with a committed offset. It drops one above the
// partition's, because clients would ignore every leader below it.
func (s *Server) committedEpoch(t topic, partition, stored int32) int32 {
	if partition < 0 || int(partition) >= len(t.routes) || stored > s.leaderEpoch(t, partition) {
		return epoch.None
	}
	return stored
}

// history returns the epochs of a shard that this broker leads. It checks no grant.
func (s *Server) history(ctx context.Context, t topic, shard uint32) (epoch.History, error) {
	h, ok := s.cfg.Broker.(Historian)
	if !ok {
		return epoch.History{}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	starts, err := h.Generations(ctx, control.ShardRef{Log: t.ID, Shard: shard})
	return epoch.History{Scale: s.scale(t), Starts: starts}, err
}

// compareEpochs returns the error code for a client that takes believed for the current epoch. Zero
// is not checked, like -1: it is never an epoch, but the default of clients that know none.
func compareEpochs(believed, current int32) int16 {
	switch {
	case believed <= 0 || current == epoch.None || believed == current:
		return errcode.None
	case believed < current:
		return errcode.FencedLeaderEpoch
	}
	return errcode.UnknownLeaderEpoch
}

// isForeign reports whether an epoch is a client's default value or comes from another system, as
// with offsets that were copied from Kafka.
func isForeign(e int32) bool { return e >= 0 && e < epoch.Min }

// offsetForLeaderEpoch tells a consumer where the epoch of its position ended. If the position is
// beyond that, the log has been truncated or replaced.
func (c *conn) offsetForLeaderEpoch(ctx context.Context, r *kmsg.OffsetForLeaderEpochRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	out := kmsg.NewPtrOffsetForLeaderEpochResponse()
	for _, asked := range r.Topics {
		t, lookup := c.topic(asked.Topic, token.Subscribe, token.Manage)
		results := kmsg.OffsetForLeaderEpochResponseTopic{Topic: asked.Topic}
		for _, part := range asked.Partitions {
			results.Partitions = append(results.Partitions, c.epochEnd(ctx, t, lookup, part))
		}
		out.Topics = append(out.Topics, results)
	}
	return out
}

func (c *conn) epochEnd(ctx context.Context, t topic, lookup *errcode.Error, part kmsg.OffsetForLeaderEpochRequestTopicPartition) kmsg.OffsetForLeaderEpochResponseTopicPartition {
	out := kmsg.OffsetForLeaderEpochResponseTopicPartition{Partition: part.Partition, LeaderEpoch: epoch.None, EndOffset: -1}
	if refusal := c.checkLeader(t, lookup, part.Partition); refusal != nil {
		out.ErrorCode = refusal.Code
		return out
	}
	h, err := c.srv.history(ctx, t, uint32(part.Partition))
	if err != nil {
		out.ErrorCode = partitionError(err).Code
		return out
	}
	bounds, err := c.offsets(ctx, t, uint32(part.Partition))
	mismatch := compareEpochs(part.CurrentLeaderEpoch, h.Current())
	switch {
	case err != nil:
		out.ErrorCode = partitionError(err).Code
	case mismatch != errcode.None:
		out.ErrorCode = mismatch
	case !h.EndsWith(bounds.Generation): // the lead changed between the two reads, so they do not fit
		out.ErrorCode = errcode.NotLeaderOrFollower
	case h.Current() == epoch.None || isForeign(part.LeaderEpoch):
		// The position cannot be judged, and -1 would make the client abandon it.
		out.LeaderEpoch, out.EndOffset = part.LeaderEpoch, int64(bounds.Latest)
	default:
		out.LeaderEpoch, out.EndOffset = h.End(part.LeaderEpoch, bounds.Earliest, bounds.Latest)
	}
	return out
}

// listPositions serves ListOffsets. It ties each offset that listOffsets finds to its log and epoch.
func (c *conn) listPositions(ctx context.Context, r *kmsg.ListOffsetsRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	type lookup struct {
		topic   topic
		refusal *errcode.Error
	}
	// The topics are found first. An offset must not get the epoch of a log that replaced its own.
	topics, questions := map[string]lookup{}, map[partitionName]kmsg.ListOffsetsRequestTopicPartition{}
	for _, asked := range r.Topics {
		t, refusal := c.topic(asked.Topic, token.Subscribe, token.Manage)
		topics[asked.Topic] = lookup{t, refusal}
		for _, part := range asked.Partitions {
			questions[partitionName{asked.Topic, part.Partition}] = part
		}
	}
	out := c.listOffsets(ctx, r).(*kmsg.ListOffsetsResponse)
	for _, results := range out.Topics {
		found := topics[results.Topic]
		for i := range results.Partitions {
			p := &results.Partitions[i]
			if p.ErrorCode != errcode.None {
				continue
			}
			name := partitionName{results.Topic, p.Partition}
			if refusal := c.checkLeader(found.topic, found.refusal, p.Partition); refusal != nil {
				p.ErrorCode = refusal.Code
			} else if r.Version >= 4 { // earlier ones have no epochs
				p.LeaderEpoch, p.ErrorCode = c.listedEpoch(ctx, found.topic, questions[name], p.Offset)
			}
			if p.ErrorCode != errcode.None {
				p.Offset, p.Timestamp = -1, -1
			} else if p.Offset >= 0 {
				c.positions.listed(name, found.topic.ID, uint64(p.Offset))
			}
		}
	}
	return out
}

// listedEpoch returns the epoch of an offset that ListOffsets has found, or an error code.
func (c *conn) listedEpoch(ctx context.Context, t topic, asked kmsg.ListOffsetsRequestTopicPartition, offset int64) (int32, int16) {
	current := c.srv.leaderEpoch(t, asked.Partition)
	refusal := compareEpochs(asked.CurrentLeaderEpoch, current)
	switch {
	case refusal != errcode.None || offset < 0:
		return epoch.None, refusal
	case asked.Timestamp == offsetLatest: // monitors poll this, and it need not wait for the shard
		return current, errcode.None
	}
	h, err := c.srv.history(ctx, t, uint32(asked.Partition))
	if err != nil {
		return epoch.None, partitionError(err).Code
	}
	return h.At(uint64(offset)), errcode.None
}
