// SPDX-License-Identifier: Apache-2.0

package consumergroup

import (
	"encoding/json"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/group"
)

// This file reads the groups that release 0.8 stored, and later releases below format version 4. Such a
// group is a classic one whose members support only [group.ReservedProtocol]. Everything else is in the
// user data of each member's subscription. The group's next change stores it in the current form.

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

// FromFormat3 converts a membership of that form. Any other membership is unchanged.
func FromFormat3(old group.Membership) group.Membership {
	if old.Protocol != group.ReservedProtocol {
		return old
	}
	m := group.Membership{Generation: old.Generation, ProtocolType: old.ProtocolType, OfConsumers: true}
	for _, member := range old.Members {
		m.Consumers = append(m.Consumers, fromFormat3(member))
	}
	return m
}

// fromFormat3 fences a malformed member. Only a classic client that used the reserved name with release
// 0.7 can have stored one.
func fromFormat3(old group.Member) group.Consumer {
	c := group.Consumer{ID: old.ID, ClientID: old.ClientID, Host: old.Host, SessionTimeout: old.SessionTimeout}
	var subscription kmsg.ConsumerMemberMetadata
	var assignment kmsg.ConsumerMemberAssignment
	var data userData
	err := subscription.ReadFrom(old.Metadata(group.ReservedProtocol))
	if err == nil {
		err = assignment.ReadFrom(old.Assignment)
	}
	if err == nil {
		err = json.Unmarshal(subscription.UserData, &data)
	}
	if err != nil || len(data.Held) != len(assignment.Topics) {
		c.Status = Fenced
		return c
	}
	c.ConsumerDetails = data.Details
	c.Names = without(subscription.Topics, c.Matched)
	for i, t := range assignment.Topics {
		held := data.Held[i]
		c.Held = append(c.Held, group.HeldTopic{Topic: t.Topic, History: held.History, Partitions: t.Partitions, Revoking: held.Revoking})
	}
	return c
}
