// SPDX-License-Identifier: Apache-2.0

package consumergroup

import (
	"encoding/json"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/group"
)

// A group is stored as a classic group whose members support only [group.ReservedProtocol]. A broker
// of an earlier release that becomes the coordinator thus keeps the members until their sessions end,
// and admits no classic member meanwhile. It drops unknown fields when it rewrites a membership, so
// everything else is in the user data of each member's subscription, which it copies unchanged.

// userData is the JSON in the user data of a stored member's subscription.
type userData struct {
	Details
	// Held has one entry for each topic of the stored assignment, in the same order.
	Held []heldTopic `json:"held,omitempty"`
}

type heldTopic struct {
	group.History
	Revoking []int32 `json:"revoking,omitempty"`
}

// Stores reports whether a membership is that of a [Group].
func Stores(m group.Membership) bool { return m.Protocol == group.ReservedProtocol }

func (m *Member) encode() group.Member {
	history := func(topic string) group.History { return m.Histories[topic] }
	revoking := map[string][]int32{}
	for _, t := range byTopic(m.Revoking, history) {
		revoking[t.Topic] = t.Partitions
	}
	data := userData{Details: m.Details}
	var assignment kmsg.ConsumerMemberAssignment
	for _, t := range byTopic(m.holds(), history) {
		assignment.Topics = append(assignment.Topics, kmsg.ConsumerMemberAssignmentTopic{Topic: t.Topic, Partitions: t.Partitions})
		data.Held = append(data.Held, heldTopic{history(t.Topic), revoking[t.Topic]})
	}
	subscription := kmsg.ConsumerMemberMetadata{Topics: m.topics()}
	subscription.UserData, _ = json.Marshal(data) // never fails for this type
	// With an instance id, a classic client could replace the member at once. With a shorter rebalance
	// timeout, the classic rules could remove it before its session ends.
	return group.Member{
		ID: m.ID, ClientID: m.ClientID, Host: m.Host,
		SessionTimeout: m.SessionTimeout, RebalanceTimeout: m.SessionTimeout,
		Protocols:  []group.Protocol{{Name: group.ReservedProtocol, Metadata: subscription.AppendTo(nil)}},
		Assignment: assignment.AppendTo(nil),
	}
}

// Decode returns a member of a membership that [Stores] accepts. A malformed member is fenced. Only
// a classic client that used the reserved name with an earlier release can have stored one.
func Decode(stored group.Member) Member {
	m := Member{ID: stored.ID, ClientID: stored.ClientID, Host: stored.Host, SessionTimeout: stored.SessionTimeout}
	var subscription kmsg.ConsumerMemberMetadata
	var assignment kmsg.ConsumerMemberAssignment
	var data userData
	err := subscription.ReadFrom(stored.Metadata(group.ReservedProtocol))
	if err == nil {
		err = assignment.ReadFrom(stored.Assignment)
	}
	if err == nil {
		err = json.Unmarshal(subscription.UserData, &data)
	}
	if err != nil || len(data.Held) != len(assignment.Topics) {
		m.Status = Fenced
		return m
	}
	m.Details = data.Details
	m.Names = without(subscription.Topics, m.Matched)
	m.Histories = map[string]group.History{}
	var held []Partition
	for i, t := range assignment.Topics {
		m.Histories[t.Topic] = data.Held[i].History
		held = appendPartitions(held, t.Topic, t.Partitions)
		m.Revoking = appendPartitions(m.Revoking, t.Topic, data.Held[i].Revoking)
	}
	_, m.Assigned = split(held, m.Revoking)
	return m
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
