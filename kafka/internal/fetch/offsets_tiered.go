// SPDX-License-Identifier: Apache-2.0

package fetch

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"margay.dev/kafka/internal/catalog"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// This file has the parts of ListOffsets that only tiered topics need.

// maxTieredSearches limits the partitions of one request that wait for the object store concurrently.
const maxTieredSearches = 256

// timeSearch is the result of a search by timestamp.
type timeSearch struct {
	match control.TimeMatch
	found bool
	err   error
}

// searchTiered performs a request's searches by timestamp in tiered topics. It runs them concurrently,
// because each may wait for the store, and the request holds up the connection.
func (fr *Fetcher) searchTiered(ctx context.Context, r *kmsg.ListOffsetsRequest) map[control.ShardRef]*timeSearch {
	searches := map[control.ShardRef]*timeSearch{}
	var running errgroup.Group
	running.SetLimit(maxTieredSearches)
	for _, asked := range r.Topics {
		topic, lookup := fr.user.Topic(asked.Topic, token.Subscribe, token.Manage)
		if lookup != nil || !topic.Tiered {
			continue
		}
		for _, part := range asked.Partitions {
			shard := control.ShardRef{Log: topic.ID, Shard: uint32(part.Partition)}
			if !isSearch(part.Timestamp) || searches[shard] != nil || fr.Catalog.CheckLeader(topic, lookup, part.Partition) != nil {
				continue
			}
			search := &timeSearch{}
			searches[shard] = search
			running.Go(func() error {
				*search = fr.search(ctx, shard, part.Timestamp)
				return nil
			})
		}
	}
	_ = running.Wait() // the results are in searches
	return searches
}

// findLocalStart sets the first offset that is read without the object store. It returns the error code.
func (fr *Fetcher) findLocalStart(ctx context.Context, t catalog.Topic, out *kmsg.ListOffsetsResponseTopicPartition) int16 {
	// This also checks the token and the lease.
	refusal := fr.findEnd(ctx, t, offsetEarliest, out)
	if refusal != 0 {
		return refusal
	}
	local, err := fr.Broker.LocalStart(control.ShardRef{Log: t.ID, Shard: uint32(out.Partition)})
	if err != nil {
		out.Offset = -1
		return protocol.PartitionError(err).Code
	}
	out.Offset = max(out.Offset, int64(local))
	return 0
}
