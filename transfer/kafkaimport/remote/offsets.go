// SPDX-License-Identifier: Apache-2.0

package remote

import (
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/transfer/kafkaimport/rules"
)

// maxPartitions keeps a request within the sizes that brokers accept.
const maxPartitions = 10_000

// offsetKind is a question of ListOffsets.
type offsetKind struct {
	timestamp int64
	isolation int8
}

var (
	startOffset  = offsetKind{timestamp: -2}
	endOffset    = offsetKind{timestamp: -1}
	stableOffset = offsetKind{timestamp: -1, isolation: readCommitted}
)

const readCommitted = 1

// Bounds returns a partition's offsets. They are read one after the other. The stable end comes last, so
// that a record which arrives meanwhile does not look like an open transaction.
func (c *Cluster) Bounds(ctx context.Context, r Route) (b rules.Bounds, err error) {
	list := func(kind offsetKind) (offset int64) {
		if err == nil {
			offset, err = c.offsets[kind].start(ctx, r, struct{}{}).Wait(ctx)
		}
		return offset
	}
	b.Start = list(startOffset)
	b.End = list(endOffset)
	b.Stable = list(stableOffset)
	b.End = max(b.End, b.Stable)
	return b, c.failed("list the offsets of "+r.String(), err)
}

func (c *Cluster) offsetSender(kind offsetKind) sender[struct{}, int64] {
	return func(ctx context.Context, broker int32, calls []*Call[struct{}, int64]) ([]*Call[struct{}, int64], error) {
		request := kmsg.NewPtrListOffsetsRequest()
		request.IsolationLevel = kind.isolation
		topics, index := byTopic(calls)
		for _, calls := range topics {
			topic := kmsg.ListOffsetsRequestTopic{Topic: calls[0].route.Topic}
			for _, call := range calls {
				topic.Partitions = append(topic.Partitions, kmsg.ListOffsetsRequestTopicPartition{
					Partition: call.route.Index, CurrentLeaderEpoch: call.route.epoch, Timestamp: kind.timestamp,
				})
			}
			request.Topics = append(request.Topics, topic)
		}
		response, err := ask(ctx, c.client, broker, request)
		if err != nil {
			return nil, err
		}
		for _, topic := range response.(*kmsg.ListOffsetsResponse).Topics {
			for _, p := range topic.Partitions {
				err := kerr.ErrorForCode(p.ErrorCode)
				if p.Offset < 0 {
					err = cmp.Or[error](err, kerr.OffsetNotAvailable)
				}
				if call := claim(index, topic.Topic, p.Partition); call != nil {
					call.finish(p.Offset, err)
				}
			}
		}
		return nil, nil
	}
}

// EpochEnd returns the offset at which a leader epoch ends in the partition's present history, or -1 if
// that is unknown or the epoch has not ended.
func (c *Cluster) EpochEnd(ctx context.Context, r Route, epoch int32) (int64, error) {
	if epoch < 0 || r.epoch <= epoch {
		return -1, nil
	}
	request := kmsg.NewPtrOffsetForLeaderEpochRequest()
	request.ReplicaID = -1
	request.Topics = []kmsg.OffsetForLeaderEpochRequestTopic{{
		Topic:      r.Topic,
		Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{Partition: r.Index, CurrentLeaderEpoch: r.epoch, LeaderEpoch: epoch}},
	}}
	response, err := ask(ctx, c.client, r.leader, request)
	end := int64(-1)
	if err == nil {
		for _, topic := range response.(*kmsg.OffsetForLeaderEpochResponse).Topics {
			for _, p := range topic.Partitions {
				end, err = p.EndOffset, kerr.ErrorForCode(p.ErrorCode)
			}
		}
	}
	if HasCode(err, kerr.ClusterAuthorizationFailed.Code) { // before Kafka 2.3, only brokers could ask
		return -1, nil
	}
	return end, c.failed("check the leader epoch of "+r.String(), err)
}
