// SPDX-License-Identifier: Apache-2.0

package fetch

import (
	"context"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"margay.dev/kafka/internal/catalog"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/kafka/internal/txn"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
	"margay.dev/wire/wait"
)

// This file finds end offsets in a cluster with transactions. A commit appends its records in steps, so
// a shard's last offset may be inside a transaction, or before one that is committed.

const (
	// maxAwaitedEnds limits the partitions of one request that wait concurrently.
	maxAwaitedEnds = 1024
	// maxHoldUp is how long a wait for open slots may delay the connection's next request.
	maxHoldUp = time.Second

	readCommitted = 1 // Kafka's isolation level read_committed; 0 is read_uncommitted
)

// awaitedEnd is the end offset of a partition.
type awaitedEnd struct {
	offset uint64
	err    error
	late   bool // the wait for transactions was abandoned
}

// awaitEnds finds the end offsets that a request asks for. It returns nil if the cluster has no transactions.
func (fr *Fetcher) awaitEnds(ctx context.Context, r *kmsg.ListOffsetsRequest) map[control.ShardRef]*awaitedEnd {
	if !fr.Ends.AffectEnds() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, protocol.EndPatience)
	defer cancel()
	forSlots, stop := fr.untilOthersWait(ctx)
	defer stop()
	ends := map[control.ShardRef]*awaitedEnd{}
	var waiting errgroup.Group
	waiting.SetLimit(maxAwaitedEnds)
	for _, asked := range r.Topics {
		topic, lookup := fr.user.Topic(asked.Topic, token.Subscribe, token.Manage)
		for _, part := range asked.Partitions {
			if part.Timestamp != protocol.OffsetLatest || fr.Catalog.CheckLeader(topic, lookup, part.Partition) != nil {
				continue
			}
			shard := control.ShardRef{Log: topic.ID, Shard: uint32(part.Partition)}
			if ends[shard] != nil {
				continue
			}
			end := &awaitedEnd{}
			ends[shard] = end
			waiting.Go(func() error {
				if r.IsolationLevel == readCommitted {
					end.offset, end.err = fr.Ends.StableEnd(ctx, shard)
				} else {
					end.offset, end.err = fr.Ends.UncommittedEnd(ctx, forSlots, shard, endWaitOf(topic))
				}
				end.late = end.err != nil && forSlots.Err() != nil
				return nil
			})
		}
	}
	_ = waiting.Wait() // the results are in ends
	return ends
}

func endWaitOf(t catalog.Topic) txn.EndWait {
	if t.AwaitsOpenTransactions() {
		return txn.ForAll
	}
	return txn.ForCommits
}

// untilOthersWait returns a context that ends if the current request holds up another. Responses must keep
// the order of their requests, so a Fetch can only get past a waiting end offset if that fails. The client
// then asks for it again.
func (fr *Fetcher) untilOthersWait(ctx context.Context) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	watching.Go(func() {
		for wait.Sleep(ctx, maxHoldUp) {
			if fr.hasQueued() {
				cancel()
			}
		}
	})
	return ctx, func() {
		cancel()
		watching.Wait()
	}
}

// reportEnd sets an awaited end offset, and returns the error code.
func (fr *Fetcher) reportEnd(ctx context.Context, t catalog.Topic, end *awaitedEnd, version int16, out *kmsg.ListOffsetsResponseTopicPartition) int16 {
	switch {
	case end == nil: // the routes have changed during the wait
		return errcode.NotLeaderOrFollower
	case end.late:
		fr.Report("an end offset waits for a Kafka transaction; see `margay kafka-transaction list`",
			"tenant", t.Tenant, "namespace", t.Namespace, "topic", t.TopicName, "partition", out.Partition)
		if version < 5 { // lacks the other code
			return errcode.NotLeaderOrFollower
		}
		return errcode.OffsetNotAvailable
	}
	// The wait bypasses ingress. This checks the token, and explains why a shard is not served.
	if _, err := fr.user.Link.Offsets(ctx, t.ID, uint32(out.Partition)); err != nil {
		return protocol.PartitionError(err).Code
	}
	if end.err != nil {
		return protocol.PartitionError(end.err).Code
	}
	out.Offset = int64(end.offset)
	return errcode.None
}
