// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/wire"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// Special timestamps of ListOffsets.
const (
	offsetLatest        = -1
	offsetEarliest      = -2
	offsetLargestTime   = -3 // since version 7
	offsetEarliestLocal = -4 // since version 8; there is no remote storage, so it is the earliest
)

// TimestampFinder is implemented by a [Broker] that can search by timestamp. Without it, such searches
// are refused.
type TimestampFinder interface {
	// FindTimestamp returns the committed record that a query selects in a shard that the broker
	// leads, if there is one.
	FindTimestamp(ctx context.Context, shard control.ShardRef, q control.TimeQuery) (m control.TimeMatch, found bool, err error)
}

// offsets returns the readable range of a shard.
func (c *conn) offsets(ctx context.Context, t topic, shard uint32) (bounds wire.OffsetsOk, err error) {
	err = c.native.control.call(ctx, &wire.Offsets{Log: t.ID, Shard: shard}, &bounds)
	return bounds, err
}

// listOffsets ignores the replica id, because every caller is a client.
func (c *conn) listOffsets(ctx context.Context, r *kmsg.ListOffsetsRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	listed := map[partitionName]int{}
	for _, asked := range r.Topics {
		for _, part := range asked.Partitions {
			listed[partitionName{asked.Topic, part.Partition}]++
		}
	}
	ends := c.awaitEnds(ctx, r)
	out := kmsg.NewPtrListOffsetsResponse()
	for _, asked := range r.Topics {
		t, lookup := c.topic(asked.Topic, token.Subscribe, token.Manage)
		results := kmsg.ListOffsetsResponseTopic{Topic: asked.Topic}
		for _, part := range asked.Partitions {
			result := kmsg.NewListOffsetsResponseTopicPartition()
			result.Partition = part.Partition
			switch refusal := c.checkLeader(t, lookup, part.Partition); {
			case refusal != nil:
				result.ErrorCode = refusal.Code
			case listed[partitionName{asked.Topic, part.Partition}] > 1:
				result.ErrorCode = errcode.InvalidRequest
			case part.Timestamp < lowestTimestamp(r.Version):
				result.ErrorCode = errcode.UnsupportedVersion
			case part.Timestamp >= 0 || part.Timestamp == offsetLargestTime:
				result.ErrorCode = c.findTimestamp(ctx, t, part.Timestamp, &result)
			case part.Timestamp == offsetLatest && ends != nil:
				end := ends[control.ShardRef{Log: t.ID, Shard: uint32(part.Partition)}]
				result.ErrorCode = c.reportEnd(ctx, t, end, r.Version, &result)
			default:
				result.ErrorCode = c.findEnd(ctx, t, part.Timestamp, &result)
			}
			results.Partitions = append(results.Partitions, result)
		}
		out.Topics = append(out.Topics, results)
	}
	return out
}

// lowestTimestamp returns the last special timestamp that a version of ListOffsets defines.
func lowestTimestamp(version int16) int64 {
	switch {
	case version >= 8:
		return offsetEarliestLocal
	case version == 7:
		return offsetLargestTime
	}
	return offsetEarliest
}

// findEnd sets the earliest or the latest offset, which have no timestamp. It returns the error code.
func (c *conn) findEnd(ctx context.Context, t topic, end int64, out *kmsg.ListOffsetsResponseTopicPartition) int16 {
	bounds, err := c.offsets(ctx, t, uint32(out.Partition))
	switch {
	case err != nil:
		return fetchError(err)
	case end == offsetLatest:
		out.Offset = int64(bounds.Latest)
	default:
		out.Offset = int64(bounds.Earliest)
	}
	return 0
}

// findTimestamp sets the offset and timestamp of the first record at or after a time, or of the first
// with the largest timestamp. If there is none, both stay -1. It returns the error code.
func (c *conn) findTimestamp(ctx context.Context, t topic, millis int64, out *kmsg.ListOffsetsResponseTopicPartition) int16 {
	finder, ok := c.srv.cfg.Broker.(TimestampFinder)
	if !ok {
		return errcode.UnsupportedForMessageFormat
	}
	shard := control.ShardRef{Log: t.ID, Shard: uint32(out.Partition)}
	query := control.TimeQuery{Millis: max(millis, 0), Largest: millis == offsetLargestTime}
	match, found, err := finder.FindTimestamp(ctx, shard, query)
	if err == nil {
		// The search bypasses ingress. This checks the token, and that no newer leader has more records.
		_, err = c.offsets(ctx, t, shard.Shard)
	}
	if err != nil {
		return fetchError(err)
	}
	if found {
		out.Offset, out.Timestamp = int64(match.Offset), match.Millis
	}
	return 0
}
