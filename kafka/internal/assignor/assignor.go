// SPDX-License-Identifier: Apache-2.0

// Package assignor divides the partitions of topics among the members of a Kafka consumer group. An
// assignor is a deterministic function, so a new coordinator continues a rebalance where it stopped.
package assignor

import (
	"cmp"
	"slices"
)

// The names of the assignors, as clients request them.
const (
	Uniform = "uniform" // the default
	Range   = "range"
)

// Partition is one partition of a topic.
type Partition struct {
	Topic string
	Index int32
}

// Compare orders partitions by topic and index. A sorted list of partitions has this order.
func Compare(a, b Partition) int {
	return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Index, b.Index))
}

// Member is the input for one member of a group.
type Member struct {
	Topics []string // its subscription, without repeats
	// Assigned holds the partitions that it consumes now. No other member may list them.
	Assigned []Partition
}

// Assign returns the sorted partitions of each member. sizes holds the number of partitions by topic.
// Each partition of a subscribed topic goes to exactly one of its subscribers.
func Assign(name string, members []Member, sizes map[string]int) [][]Partition {
	assign := assignUniform
	if name == Range {
		assign = assignRanges
	}
	result := assign(members, sizes)
	for _, partitions := range result {
		slices.SortFunc(partitions, Compare)
	}
	return result
}

// subscribers returns the ascending indexes of each topic's subscribers.
func subscribers(members []Member) map[string][]int {
	byTopic := map[string][]int{}
	for i, m := range members {
		for _, topic := range m.Topics {
			byTopic[topic] = append(byTopic[topic], i)
		}
	}
	return byTopic
}

// assignRanges gives each subscriber of a topic one range of its partitions, in the order of the
// members. It ignores the current assignment. Topics with the same size and subscribers are thus
// divided alike, which lets a member join their records by key.
func assignRanges(members []Member, sizes map[string]int) [][]Partition {
	result := make([][]Partition, len(members))
	for topic, indexes := range subscribers(members) {
		share, extra := sizes[topic]/len(indexes), sizes[topic]%len(indexes)
		next := int32(0)
		for rank, member := range indexes {
			count := share
			if rank < extra {
				count++
			}
			for range count {
				result[member] = append(result[member], Partition{topic, next})
				next++
			}
		}
	}
	return result
}
