// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/topicconfig"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/token"
)

// deleteRecords trims partitions. If the connection's last offsets of a topic came from a log that has
// been replaced, the request's offsets may be from there too. They are refused once.
func (c *conn) deleteRecords(ctx context.Context, r *kmsg.DeleteRecordsRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, timeoutOf(r.TimeoutMillis))
	defer cancel()
	out := kmsg.NewPtrDeleteRecordsResponse()
	for _, asked := range r.Topics {
		t, lookup := c.topic(asked.Topic, token.Manage)
		replaced := lookup == nil && c.positions.learn(t.name, t.ID)
		results := kmsg.DeleteRecordsResponseTopic{Topic: asked.Topic}
		for _, part := range asked.Partitions {
			result := kmsg.DeleteRecordsResponseTopicPartition{Partition: part.Partition, LowWatermark: -1}
			refusal := c.checkLeader(t, lookup, part.Partition)
			if refusal == nil && replaced && part.Offset > 0 {
				refusal = errcode.New(errcode.OffsetOutOfRange, "the topic has been created again")
			}
			if refusal == nil {
				result.LowWatermark, refusal = c.trim(ctx, t, uint32(part.Partition), part.Offset)
			}
			result.ErrorCode, _ = refusal.Fields()
			results.Partitions = append(results.Partitions, result)
		}
		out.Topics = append(out.Topics, results)
	}
	return out
}

// trim deletes the records before an offset, or all if that is -1, and returns the log's new start.
func (c *conn) trim(ctx context.Context, t topic, shard uint32, offset int64) (int64, *errcode.Error) {
	bounds, err := c.offsets(ctx, t, shard)
	switch {
	case err != nil:
		return -1, partitionError(err)
	case !topicconfig.PolicyOf(t.Log).Delete:
		return -1, errcode.New(errcode.PolicyViolation, "the topic's cleanup.policy lacks delete")
	case offset == offsetLatest:
		offset = int64(bounds.Latest)
	case offset < 0 || offset > int64(bounds.Latest):
		return -1, errcode.New(errcode.OffsetOutOfRange, "the offset is not in the log")
	}
	var trimmed wire.Trimmed
	err = c.native.control.call(ctx, &wire.Trim{Log: t.ID, Shard: shard, Kind: wire.StartOffset, At: uint64(offset)}, &trimmed)
	if errors.Is(err, code.Unsupported) { // the response has no field for the reason
		c.srv.report("DeleteRecords refused", "topic", t.name, "error", err)
	}
	if err != nil {
		return -1, partitionError(err)
	}
	return int64(trimmed.Earliest), nil
}
