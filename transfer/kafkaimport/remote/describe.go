// SPDX-License-Identifier: Apache-2.0

package remote

import (
	"cmp"
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// maxNames limits the topics or groups in one request.
const maxNames = 200

// Configs are a topic's effective configs.
type Configs map[string]string

// Described is a topic's configs, or why they are unknown.
type Described struct {
	Configs
	Err error
}

// Configs returns the named configs of each topic, or all that have a value if none is named.
func (c *Cluster) Configs(ctx context.Context, topics []string, names ...string) (map[string]Described, error) {
	all := map[string]Described{}
	for part := range slices.Chunk(topics, maxNames) {
		request := kmsg.NewPtrDescribeConfigsRequest()
		for _, topic := range part {
			all[topic] = Described{Err: c.failed("describe the configs of "+topic, errOmitted)}
			request.Resources = append(request.Resources, kmsg.DescribeConfigsRequestResource{
				ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic, ConfigNames: names,
			})
		}
		response, err := request.RequestWith(ctx, c.client)
		if err != nil {
			return nil, c.failed("describe configs", err)
		}
		for _, r := range response.Resources {
			d := Described{Configs{}, c.failed("describe the configs of "+r.ResourceName, errorOf(r.ErrorCode, r.ErrorMessage))}
			for _, config := range r.Configs {
				if config.Value != nil {
					d.Configs[config.Name] = *config.Value
				}
			}
			all[r.ResourceName] = d
		}
	}
	return all, nil
}

// Size returns the bytes of one replica of each partition of a topic, together.
func (c *Cluster) Size(ctx context.Context, t *Topic) (total int64, err error) {
	asked := kmsg.DescribeLogDirsRequestTopic{Topic: t.Name}
	for i := range t.Partitions() {
		asked.Partitions = append(asked.Partitions, int32(i))
	}
	response, err := (&kmsg.DescribeLogDirsRequest{Topics: []kmsg.DescribeLogDirsRequestTopic{asked}}).RequestWith(ctx, c.client)
	if err != nil {
		return 0, c.failed("describe log directories", err)
	}
	largest := sizesIn(response, t.Name)
	for _, size := range largest {
		total += size
	}
	if len(largest) < t.Partitions() { // also how old brokers refuse
		err = cmp.Or(kerr.ErrorForCode(response.ErrorCode), errOmitted)
	}
	return total, c.failed("describe log directories", err)
}

// LargestPartition returns the most bytes that a partition of a topic has on its leader's disk. It asks only the
// leaders, so a follower may be down.
func (c *Cluster) LargestPartition(ctx context.Context, topic string) (largest int64, _ error) {
	operation := "measure " + topic
	catalog, err := c.load(ctx, []kmsg.MetadataRequestTopic{{Topic: &topic}})
	t := catalog.Topics[topic]
	if err != nil || t == nil {
		return 0, c.failed(operation, cmp.Or(err, errOmitted))
	}
	if t.Err != nil {
		return 0, c.failed(operation, t.Err)
	}
	led := map[int32][]int32{}
	for i, l := range t.leaders {
		led[l.broker] = append(led[l.broker], int32(i))
	}
	for broker, partitions := range led {
		request := &kmsg.DescribeLogDirsRequest{Topics: []kmsg.DescribeLogDirsRequestTopic{{Topic: topic, Partitions: partitions}}}
		response, err := ask(ctx, c.client, broker, request)
		if err != nil {
			return 0, c.failed(operation, err)
		}
		sizes := sizesIn(response.(*kmsg.DescribeLogDirsResponse), topic)
		for _, partition := range partitions {
			size, found := sizes[partition]
			if !found {
				return 0, c.failed(operation, errOmitted)
			}
			largest = max(largest, size)
		}
	}
	return largest, nil
}

// sizesIn returns the size of the largest replica of each partition of a topic.
func sizesIn(response *kmsg.DescribeLogDirsResponse, topic string) map[int32]int64 {
	largest := map[int32]int64{}
	for _, dir := range response.Dirs {
		for _, t := range dir.Topics {
			for _, p := range t.Partitions {
				if t.Topic == topic {
					largest[p.Partition] = max(largest[p.Partition], p.Size)
				}
			}
		}
	}
	return largest
}
