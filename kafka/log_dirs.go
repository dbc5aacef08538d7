// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/wire/control"
)

// CopySizer is an optional extension of [Broker]. Without it, DescribeLogDirs lists only the partitions
// that the broker leads.
type CopySizer interface {
	// CopyBytes returns the size of the segments of each shard that the broker has open, as its leader
	// or as a follower.
	CopyBytes() map[control.ShardRef]int64
}

// describeLogDirs reports this broker's replicas, in one directory.
func (c *conn) describeLogDirs(ctx context.Context, r *kmsg.DescribeLogDirsRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	asked := map[partitionName]bool{}
	for _, t := range r.Topics {
		for _, partition := range t.Partitions {
			asked[partitionName{t.Topic, partition}] = true
		}
	}
	var copies map[control.ShardRef]int64
	if sizer, ok := c.srv.cfg.Broker.(CopySizer); ok {
		copies = sizer.CopyBytes()
	}
	dir := kmsg.NewDescribeLogDirsResponseDir()
	dir.Dir = "/margay" // the real path is not for tenants
	for _, t := range c.topics() {
		sizes := kmsg.DescribeLogDirsResponseDirTopic{Topic: t.name}
		for i := range int32(len(t.routes)) {
			if r.Topics != nil && !asked[partitionName{t.name, i}] {
				continue
			}
			ref := control.ShardRef{Log: t.ID, Shard: uint32(i)}
			size, held := copies[ref]
			if !held { // a shard that this broker leads may have no files yet
				var err error
				size, err = c.srv.cfg.Broker.ShardBytes(ctx, ref)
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
