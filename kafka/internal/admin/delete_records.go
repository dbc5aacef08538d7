// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/catalog"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/kafka/internal/topicconfig"
	"margay.dev/wire"
	"margay.dev/wire/token"
)

// DeleteRecords trims partitions. If the connection's last offsets of a topic came from a log that has
// been replaced, the request's offsets may be from there too. They are refused once.
func (h *Handler) DeleteRecords(ctx context.Context, r *kmsg.DeleteRecordsRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, protocol.TimeoutOf(r.TimeoutMillis))
	defer cancel()
	out := kmsg.NewPtrDeleteRecordsResponse()
	for _, asked := range r.Topics {
		t, lookup := h.user.Topic(asked.Topic, token.Manage)
		replaced := lookup == nil && h.learn(t.TopicName, t.ID)
		results := kmsg.DeleteRecordsResponseTopic{Topic: asked.Topic}
		for _, part := range asked.Partitions {
			result := kmsg.DeleteRecordsResponseTopicPartition{Partition: part.Partition, LowWatermark: -1}
			refusal := h.Catalog.CheckLeader(t, lookup, part.Partition)
			if refusal == nil && replaced && part.Offset > 0 {
				refusal = errcode.New(errcode.OffsetOutOfRange, "the topic has been created again")
			}
			if refusal == nil {
				result.LowWatermark, refusal = h.trim(ctx, t, uint32(part.Partition), part.Offset)
			}
			result.ErrorCode, _ = refusal.Fields()
			results.Partitions = append(results.Partitions, result)
		}
		out.Topics = append(out.Topics, results)
	}
	return out
}

// trim deletes the records before an offset, or all if that is -1, and returns the log's new start.
func (h *Handler) trim(ctx context.Context, t catalog.Topic, shard uint32, offset int64) (int64, *errcode.Error) {
	bounds, err := h.user.Link.Offsets(ctx, t.ID, shard)
	switch {
	case err != nil:
		return -1, protocol.PartitionError(err)
	case !topicconfig.PolicyOf(t.Log).Delete:
		return -1, errcode.New(errcode.PolicyViolation, "the topic's cleanup.policy lacks delete")
	case t.Importing() && t.Compacted(): // deleting its keys would take offsets of the source
		return -1, errcode.New(errcode.PolicyViolation, "a compacted topic cannot delete records while it is being imported")
	case offset == protocol.OffsetLatest:
		offset = int64(bounds.Latest)
	case offset < 0 || offset > int64(bounds.Latest):
		return -1, errcode.New(errcode.OffsetOutOfRange, "the offset is not in the log")
	}
	var trimmed wire.Trimmed
	err = h.user.Link.Control.Call(ctx, &wire.Trim{Log: t.ID, Shard: shard, Kind: wire.StartOffset, At: uint64(offset)}, &trimmed)
	if err != nil {
		return -1, protocol.PartitionError(err)
	}
	return int64(max(trimmed.Earliest, bounds.Earliest)), nil // the trim's result may precede Kafka's earliest offset
}
