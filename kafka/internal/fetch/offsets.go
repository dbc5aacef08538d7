// SPDX-License-Identifier: Apache-2.0

package fetch

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/catalog"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// Special timestamps of ListOffsets, in addition to [protocol.OffsetLatest].
const (
	offsetEarliest      = -2
	offsetLargestTime   = -3 // since version 7
	offsetEarliestLocal = -4 // since version 8
)

// findOffsets ignores the replica id, because every caller is a client.
func (fr *Fetcher) findOffsets(ctx context.Context, r *kmsg.ListOffsetsRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, protocol.RequestTimeout)
	defer cancel()
	listed := map[catalog.PartitionName]int{}
	for _, asked := range r.Topics {
		for _, part := range asked.Partitions {
			listed[catalog.PartitionName{Topic: asked.Topic, Partition: part.Partition}]++
		}
	}
	ends := fr.awaitEnds(ctx, r)
	searches := fr.searchTiered(ctx, r)
	out := kmsg.NewPtrListOffsetsResponse()
	for _, asked := range r.Topics {
		t, lookup := fr.user.Topic(asked.Topic, token.Subscribe, token.Manage)
		results := kmsg.ListOffsetsResponseTopic{Topic: asked.Topic}
		for _, part := range asked.Partitions {
			result := kmsg.NewListOffsetsResponseTopicPartition()
			result.Partition = part.Partition
			switch refusal := fr.Catalog.CheckLeader(t, lookup, part.Partition); {
			case refusal != nil:
				result.ErrorCode = refusal.Code
			case listed[catalog.PartitionName{Topic: asked.Topic, Partition: part.Partition}] > 1:
				result.ErrorCode = errcode.InvalidRequest
			case part.Timestamp < lowestTimestamp(r.Version):
				result.ErrorCode = errcode.UnsupportedVersion
			case isSearch(part.Timestamp):
				done := searches[control.ShardRef{Log: t.ID, Shard: uint32(part.Partition)}]
				result.ErrorCode = fr.findTimestamp(ctx, t, part.Timestamp, done, &result)
			case part.Timestamp == offsetEarliestLocal:
				result.ErrorCode = fr.findLocalStart(ctx, t, &result)
			case part.Timestamp == protocol.OffsetLatest && ends != nil:
				end := ends[control.ShardRef{Log: t.ID, Shard: uint32(part.Partition)}]
				result.ErrorCode = fr.reportEnd(ctx, t, end, r.Version, &result)
			default:
				result.ErrorCode = fr.findEnd(ctx, t, part.Timestamp, &result)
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
func (fr *Fetcher) findEnd(ctx context.Context, t catalog.Topic, end int64, out *kmsg.ListOffsetsResponseTopicPartition) int16 {
	bounds, err := fr.user.Link.Offsets(ctx, t.ID, uint32(out.Partition))
	switch {
	case err != nil:
		return protocol.PartitionError(err).Code
	case end == protocol.OffsetLatest:
		out.Offset = int64(bounds.Latest)
	default:
		out.Offset = int64(bounds.Earliest)
	}
	return 0
}

// isSearch reports whether a timestamp of ListOffsets selects a record by its own.
func isSearch(millis int64) bool { return millis >= 0 || millis == offsetLargestTime }

func (fr *Fetcher) search(ctx context.Context, shard control.ShardRef, millis int64) timeSearch {
	query := control.TimeQuery{Millis: max(millis, 0), Largest: millis == offsetLargestTime}
	match, found, err := fr.Broker.FindTimestamp(ctx, shard, query)
	return timeSearch{match: match, found: found, err: err}
}

// findTimestamp sets the offset and timestamp of the first record at or after a time, or of the first
// with the largest timestamp. If there is none, both stay -1. search is nil unless that has been done. It
// returns the error code.
func (fr *Fetcher) findTimestamp(ctx context.Context, t catalog.Topic, millis int64, search *timeSearch, out *kmsg.ListOffsetsResponseTopicPartition) int16 {
	shard := control.ShardRef{Log: t.ID, Shard: uint32(out.Partition)}
	if search == nil {
		search = new(fr.search(ctx, shard, millis))
	}
	err := search.err
	if err == nil {
		// The search bypasses ingress. This checks the token, and that no newer leader has more records.
		_, err = fr.user.Link.Offsets(ctx, t.ID, shard.Shard)
	}
	if err != nil {
		return protocol.PartitionError(err).Code
	}
	if search.found {
		out.Offset, out.Timestamp = int64(search.match.Offset), search.match.Millis
	}
	return 0
}
