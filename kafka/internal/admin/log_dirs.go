// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/catalog"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// DescribeLogDirs reports this broker's replicas, in one directory.
func (h *Handler) DescribeLogDirs(ctx context.Context, r *kmsg.DescribeLogDirsRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, protocol.LookupTimeout)
	defer cancel()
	asked := map[catalog.PartitionName]bool{}
	for _, t := range r.Topics {
		for _, partition := range t.Partitions {
			asked[catalog.PartitionName{Topic: t.Topic, Partition: partition}] = true
		}
	}
	copies := h.CopyBytes()
	dir := kmsg.NewDescribeLogDirsResponseDir()
	dir.Dir = "/margay" // the real path is not for tenants
	for _, t := range h.user.Topics() {
		if !h.user.AllowsWholeTopic(t, token.Subscribe, token.Consume, token.Read, token.Manage) { // as for usage in the REST API
			continue
		}
		sizes := kmsg.DescribeLogDirsResponseDirTopic{Topic: t.TopicName}
		for i := range int32(len(t.Routes)) {
			if r.Topics != nil && !asked[catalog.PartitionName{Topic: t.TopicName, Partition: i}] {
				continue
			}
			ref := control.ShardRef{Log: t.ID, Shard: uint32(i)}
			size, held := copies[ref]
			if !held { // a shard that this broker leads may have no files yet
				var err error
				size, err = h.ShardBytes(ctx, ref)
				held = err == nil
			}
			if held {
				sizes.Partitions = append(sizes.Partitions, kmsg.DescribeLogDirsResponseDirTopicPartition{Partition: i, Size: size})
			}
		}
		if len(sizes.Partitions) > 0 {
			dir.Topics = append(dir.Topics, sizes)
		}
	}
	out := kmsg.NewPtrDescribeLogDirsResponse()
	out.Dirs = append(out.Dirs, dir)
	return out
}
