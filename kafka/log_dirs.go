// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/wire/control"
)

// describeLogDirs reports the partitions that this broker leads, in one directory.
func (c *conn) describeLogDirs(ctx context.Context, r *kmsg.DescribeLogDirsRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	asked := map[string][]int32{}
	for _, t := range r.Topics {
		asked[t.Topic] = t.Partitions
	}
	dir := kmsg.NewDescribeLogDirsResponseDir()
	dir.Dir = "/margay" // the real path is not for tenants
	for _, t := range c.topics() {
		sizes := kmsg.DescribeLogDirsResponseDirTopic{Topic: t.name}
		for i := range int32(len(t.routes)) {
			if r.Topics != nil && !slices.Contains(asked[t.name], i) {
				continue
			}
			if size, err := c.srv.cfg.Broker.ShardBytes(ctx, control.ShardRef{Log: t.ID, Shard: uint32(i)}); err == nil {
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
