// SPDX-License-Identifier: Apache-2.0

package fetch

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/catalog"
	"margay.dev/kafka/internal/epoch"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/wire/token"
)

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

// OffsetForLeaderEpoch tells a consumer where the epoch of its position ended. If the position is
// beyond that, the log has been truncated or replaced.
func (fr *Fetcher) OffsetForLeaderEpoch(ctx context.Context, r *kmsg.OffsetForLeaderEpochRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, protocol.RequestTimeout)
	defer cancel()
	out := kmsg.NewPtrOffsetForLeaderEpochResponse()
	for _, asked := range r.Topics {
		t, lookup := fr.user.Topic(asked.Topic, token.Subscribe, token.Manage)
		results := kmsg.OffsetForLeaderEpochResponseTopic{Topic: asked.Topic}
		for _, part := range asked.Partitions {
			results.Partitions = append(results.Partitions, fr.epochEnd(ctx, t, lookup, part))
		}
		out.Topics = append(out.Topics, results)
	}
	return out
}

func (fr *Fetcher) epochEnd(ctx context.Context, t catalog.Topic, lookup *errcode.Error, part kmsg.OffsetForLeaderEpochRequestTopicPartition) kmsg.OffsetForLeaderEpochResponseTopicPartition {
	out := kmsg.OffsetForLeaderEpochResponseTopicPartition{Partition: part.Partition, LeaderEpoch: epoch.None, EndOffset: -1}
	if refusal := fr.Catalog.CheckLeader(t, lookup, part.Partition); refusal != nil {
		out.ErrorCode = refusal.Code
		return out
	}
	h, err := fr.Catalog.History(ctx, t, uint32(part.Partition))
	if err != nil {
		out.ErrorCode = protocol.PartitionError(err).Code
		return out
	}
	bounds, err := fr.user.Link.Offsets(ctx, t.ID, uint32(part.Partition))
	mismatch := compareEpochs(part.CurrentLeaderEpoch, h.Current())
	switch {
	case err != nil:
		out.ErrorCode = protocol.PartitionError(err).Code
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

// ListOffsets ties each offset that findOffsets finds to its log and epoch.
func (fr *Fetcher) ListOffsets(ctx context.Context, r *kmsg.ListOffsetsRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, protocol.RequestTimeout)
	defer cancel()
	type lookup struct {
		topic   catalog.Topic
		refusal *errcode.Error
	}
	// The topics are found first. An offset must not get the epoch of a log that replaced its own.
	topics, questions := map[string]lookup{}, map[catalog.PartitionName]kmsg.ListOffsetsRequestTopicPartition{}
	for _, asked := range r.Topics {
		t, refusal := fr.user.Topic(asked.Topic, token.Subscribe, token.Manage)
		topics[asked.Topic] = lookup{t, refusal}
		for _, part := range asked.Partitions {
			questions[catalog.PartitionName{Topic: asked.Topic, Partition: part.Partition}] = part
		}
	}
	out := fr.findOffsets(ctx, r).(*kmsg.ListOffsetsResponse)
	for _, results := range out.Topics {
		found := topics[results.Topic]
		for i := range results.Partitions {
			p := &results.Partitions[i]
			if p.ErrorCode != errcode.None {
				continue
			}
			name := catalog.PartitionName{Topic: results.Topic, Partition: p.Partition}
			if refusal := fr.Catalog.CheckLeader(found.topic, found.refusal, p.Partition); refusal != nil {
				p.ErrorCode = refusal.Code
			} else if r.Version >= 4 { // earlier ones have no epochs
				p.LeaderEpoch, p.ErrorCode = fr.listedEpoch(ctx, found.topic, questions[name], p.Offset)
			}
			if p.ErrorCode != errcode.None {
				p.Offset, p.Timestamp = -1, -1
			} else if p.Offset >= 0 {
				fr.positions.listed(name, found.topic.ID, uint64(p.Offset))
			}
		}
	}
	return out
}

// listedEpoch returns the epoch of an offset that ListOffsets has found, or an error code.
func (fr *Fetcher) listedEpoch(ctx context.Context, t catalog.Topic, asked kmsg.ListOffsetsRequestTopicPartition, offset int64) (int32, int16) {
	current := fr.Catalog.LeaderEpoch(t, asked.Partition)
	refusal := compareEpochs(asked.CurrentLeaderEpoch, current)
	switch {
	case refusal != errcode.None || offset < 0:
		return epoch.None, refusal
	case asked.Timestamp == protocol.OffsetLatest: // monitors poll this, and it need not wait for the shard
		return current, errcode.None
	}
	h, err := fr.Catalog.History(ctx, t, uint32(asked.Partition))
	if err != nil {
		return epoch.None, protocol.PartitionError(err).Code
	}
	return h.At(uint64(offset)), errcode.None
}
