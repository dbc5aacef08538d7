// SPDX-License-Identifier: Apache-2.0

package consumergroup

import (
	"encoding/json"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/group"
)

func (m *Member) encode() group.Consumer {
	history := func(topic string) group.History { return m.Histories[topic] }
	revoking := map[string][]int32{}
	for _, t := range byTopic(m.Revoking, history) {
		revoking[t.Topic] = t.Partitions
	}
	c := group.Consumer{
		ID: m.ID, ClientID: m.ClientID, Host: m.Host, SessionTimeout: m.SessionTimeout, ConsumerDetails: m.Details, Names: m.Names,
	}
	for _, t := range byTopic(m.holds(), history) {
		c.Held = append(c.Held, group.HeldTopic{Topic: t.Topic, History: history(t.Topic), Partitions: t.Partitions, Revoking: revoking[t.Topic]})
	}
	return c
}

func decode(c group.Consumer) Member {
	m := Member{
		ID: c.ID, ClientID: c.ClientID, Host: c.Host, SessionTimeout: c.SessionTimeout, Details: c.ConsumerDetails, Names: c.Names,
		Histories: map[string]group.History{},
	}
	var held []Partition
	for _, t := range c.Held {
		m.Histories[t.Topic] = t.History
		held = appendPartitions(held, t.Topic, t.Partitions)
		m.Revoking = appendPartitions(m.Revoking, t.Topic, t.Revoking)
	}
	_, m.Assigned = split(held, m.Revoking)
	return m
}

// storedSize returns the bytes that a member adds to the JSON of its group.
func storedSize(c group.Consumer) int {
	encoded, _ := json.Marshal(c) // never fails for this type
	return len(encoded) + len(",")
}

// ClassicAssignment returns a member's partitions as the classic protocol encodes them.
//
// kmsg would return nil for a string above 32,767 bytes. That cannot happen, because an assignment
// holds only valid names of topics.
func ClassicAssignment(c group.Consumer) []byte {
	var assignment kmsg.ConsumerMemberAssignment
	for _, t := range c.Held {
		assignment.Topics = append(assignment.Topics, kmsg.ConsumerMemberAssignmentTopic{Topic: t.Topic, Partitions: t.Partitions})
	}
	return assignment.AppendTo(nil)
}

func appendPartitions(to []Partition, topic string, indexes []int32) []Partition {
	for _, index := range indexes {
		if index >= 0 {
			to = append(to, Partition{Topic: topic, Index: index})
		}
	}
	return to
}

// without returns the names that are not in the sorted set.
func without(names, set []string) (rest []string) {
	for _, name := range names {
		if _, found := slices.BinarySearch(set, name); !found {
			rest = append(rest, name)
		}
	}
	return rest
}
