// SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"context"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/router"
	"margay.dev/wire/control"
)

// Topic is a log on disk, as of one routing snapshot.
type Topic struct {
	*control.Log
	TopicName string // the name that Kafka clients use, which may differ from the log's
	Routes    []router.Shard
}

// StoredName returns the name of a topic's log. It is empty if no topic can have the name, so that no
// grant matches.
func StoredName(topicName string) string {
	if !control.ValidKafkaName(topicName) {
		return ""
	}
	return control.StoredName(topicName)
}

// TopicOf reports false for a log that Kafka clients cannot see. A log in memory restarts its
// offsets, which they would not notice.
func TopicOf(l *router.Log) (Topic, bool) {
	info, _ := l.Info.(*control.Log)
	if info == nil || info.Storage == control.StorageMemory {
		return Topic{}, false
	}
	t := Topic{Log: info, TopicName: info.Name, Routes: l.Shards}
	if info.KafkaName != "" && !IsInternal(info.KafkaName) && StoredName(info.KafkaName) == info.Name {
		t.TopicName = info.KafkaName
	}
	return t, true
}

// IsInternal reports whether Kafka keeps its own state in a topic of this name. Tools that read such a
// topic would take an empty one for a cluster without groups or transactions.
func IsInternal(topicName string) bool {
	return topicName == "__consumer_offsets" || topicName == "__transaction_state"
}

// Compacted reports whether the topic is a cache, which keeps the newest record of each key.
func (t Topic) Compacted() bool { return t.Keep == control.KeepNewest }

// CheckLeader requires that this broker leads a partition. If the lookup of the topic failed, it
// returns that error.
func (c *Catalog) CheckLeader(t Topic, lookup *errcode.Error, partition int32) *errcode.Error {
	switch {
	case lookup != nil:
		return lookup
	case partition < 0 || int(partition) >= len(t.Routes):
		return errcode.New(errcode.UnknownTopicOrPartition, "the topic has %d partitions", len(t.Routes))
	case t.Routes[partition].Leader != c.Node():
		return errcode.New(errcode.NotLeaderOrFollower, "this broker does not lead the partition")
	}
	return nil
}

// AwaitRoutes waits until done reports true, or ctx ends. It asks after each change of the routes.
func (c *Catalog) AwaitRoutes(ctx context.Context, done func() bool) {
	for {
		changed := c.Routes().Changed() // before done, or a change in between would be missed
		if done() {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// PartitionName is a partition as clients name it. Its log changes if the topic is created again.
type PartitionName struct {
	Topic     string
	Partition int32
}
