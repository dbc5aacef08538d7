// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// This file finds end offsets in a cluster with transactions. A commit appends its records in steps, so
// a shard's last offset may be inside a transaction, or before one that is committed.

const (
	// endPatience is how long an end offset waits for transactions. It is below the clients' shortest
	// request timeouts.
	endPatience = 8 * time.Second
	// maxAwaitedEnds limits the partitions of one request that wait concurrently.
	maxAwaitedEnds = 1024

	readCommitted = 1 // the isolation level; the other is read_uncommitted
)

// awaitedEnd is the end offset of a partition.
type awaitedEnd struct {
	offset uint64
	err    error
	late   bool // err is due to endPatience
}

// awaitEnds finds the end offsets that a request asks for. It returns nil if the cluster has no transactions.
func (c *conn) awaitEnds(ctx context.Context, r *kmsg.ListOffsetsRequest) map[control.ShardRef]*awaitedEnd {
	t := c.srv.transactions
	if t.staging == nil || !t.enabled.Load() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, endPatience)
	defer cancel()
	ends := map[control.ShardRef]*awaitedEnd{}
	var waiting errgroup.Group
	waiting.SetLimit(maxAwaitedEnds)
	for _, asked := range r.Topics {
		topic, lookup := c.topic(asked.Topic, token.Subscribe, token.Manage)
		for _, part := range asked.Partitions {
			if part.Timestamp != offsetLatest || c.checkLeader(topic, lookup, part.Partition) != nil {
				continue
			}
			shard := control.ShardRef{Log: topic.ID, Shard: uint32(part.Partition)}
			if ends[shard] != nil {
				continue
			}
			end := &awaitedEnd{}
			ends[shard] = end
			waiting.Go(func() error {
				// As in Kafka, the stable offset may precede a transaction whose commit is in flight.
				if r.IsolationLevel != readCommitted {
					end.err = t.awaitOpenSlots(ctx, shard, topic.compacted())
				}
				if end.err == nil {
					end.offset, end.err = t.staging.AwaitEnd(ctx, shard)
				}
				end.late = end.err != nil && ctx.Err() != nil
				return nil
			})
		}
	}
	_ = waiting.Wait() // the results are in ends
	return ends
}

// reportEnd sets an awaited end offset, and returns the error code.
func (c *conn) reportEnd(ctx context.Context, t topic, end *awaitedEnd, version int16, out *kmsg.ListOffsetsResponseTopicPartition) int16 {
	switch {
	case end == nil: // the routes have changed during the wait
		return errcode.NotLeaderOrFollower
	case end.late:
		c.srv.report("an end offset waits for a Kafka transaction; see `margay kafka-transaction list`",
			"tenant", t.Tenant, "namespace", t.Namespace, "topic", t.name, "partition", out.Partition)
		if version < 5 { // lacks the other code
			return errcode.NotLeaderOrFollower
		}
		return errcode.OffsetNotAvailable
	}
	// The wait bypasses ingress. This checks the token, and explains why a shard is not served.
	if _, err := c.offsets(ctx, t, uint32(out.Partition)); err != nil {
		return fetchError(err)
	}
	if end.err != nil {
		return fetchError(end.err)
	}
	out.Offset = int64(end.offset)
	return errcode.None
}

// leastEnd returns an offset that a shard is sure to reach, or 0. Fetch reports it as the high-water
// mark, so that a consumer does not take the middle of a transaction for the end of its partition.
func (t *transactions) leastEnd(shard control.ShardRef) uint64 {
	if t.staging == nil || !t.enabled.Load() {
		return 0
	}
	return t.staging.LeastEnd(shard)
}
