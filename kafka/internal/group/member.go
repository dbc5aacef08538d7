// SPDX-License-Identifier: Apache-2.0

package group

import (
	"bytes"
	"slices"
	"time"

	"margay.dev/kafka/internal/cursor"
)

// ConsumerProtocol is the protocol type of consumers. Other types, such as Kafka Connect's, have
// metadata and assignments in formats of their own.
const ConsumerProtocol = "consumer"

// ReservedProtocol is the assignment strategy under which classic tools see groups of the newer protocol,
// and under which old memberships store them. No classic member may offer it.
const ReservedProtocol = "margay-consumer-protocol"

// Membership is the part of a group that survives its coordinator: the members of the last
// generation that got assignments, without those that have left since.
type Membership struct {
	Generation   int32    `json:"generation"`
	ProtocolType string   `json:"protocol_type,omitempty"`
	Protocol     string   `json:"protocol,omitempty"`
	Leader       string   `json:"leader,omitempty"`
	Members      []Member `json:"members,omitempty"`
	// Incomplete is set if a member has left, so that the others must join again.
	Incomplete bool `json:"incomplete,omitempty"`
	// Histories holds, by topic, what the members' positions refer to. Only [Group.Unsaved] sets it.
	Histories map[string]History `json:"histories,omitempty"`

	// OfConsumers is set if the group uses the newer protocol. It then has Consumers instead of Members.
	OfConsumers bool       `json:"consumer_protocol,omitempty"`
	Consumers   []Consumer `json:"consumers,omitempty"`

	// Share is set for a share group, and then holds its members too.
	Share *Share `json:"share,omitempty"`
}

// Member is one client in a group. Its slices are never modified in place.
type Member struct {
	ID string `json:"id"`
	// InstanceID is set for a static member, which keeps its assignment across a restart.
	InstanceID       string        `json:"instance_id,omitempty"`
	ClientID         string        `json:"client_id"`
	Host             string        `json:"host"`
	SessionTimeout   time.Duration `json:"session_timeout"`
	RebalanceTimeout time.Duration `json:"rebalance_timeout"`
	Protocols        []Protocol    `json:"protocols"` // the preferred one first
	Assignment       []byte        `json:"assignment,omitempty"`
}

// Protocol is an assignment strategy that a member supports, with its input for the group's leader.
type Protocol struct {
	Name     string `json:"name"`
	Metadata []byte `json:"metadata"`
}

// Metadata returns the member's metadata for a protocol.
func (m *Member) Metadata(protocol string) []byte {
	if i := m.rank(protocol); i >= 0 {
		return m.Protocols[i].Metadata
	}
	return nil
}

func (m *Member) rank(protocol string) int {
	return slices.IndexFunc(m.Protocols, func(p Protocol) bool { return p.Name == protocol })
}

func sameProtocols(a, b []Protocol) bool {
	return slices.EqualFunc(a, b, func(x, y Protocol) bool { return x.Name == y.Name && bytes.Equal(x.Metadata, y.Metadata) })
}

// size is an upper bound for the member's JSON without its assignment.
func (m *Member) size() int {
	const escaped = 6 // bytes that one byte of a string can take
	n := 192 + escaped*(len(m.ID)+len(m.InstanceID)+len(m.ClientID)+len(m.Host))
	for _, p := range m.Protocols {
		n += 32 + escaped*len(p.Name) + base64Size(p.Metadata)
	}
	return n
}

// StoredSize is an upper bound for the member's JSON.
func (m *Member) StoredSize() int { return m.size() + base64Size(m.Assignment) }

func base64Size(b []byte) int { return (len(b) + 2) / 3 * 4 }

// Subscribed returns the sorted topics in a consumer's metadata, and false if that is malformed.
func (m *Member) Subscribed(protocol string) (topics []string, ok bool) {
	in := cursor.Cursor{Rest: m.Metadata(protocol)}
	in.Int16() // later versions only append fields
	for n := in.Int32(); n > 0 && !in.Bad; n-- {
		topics = append(topics, string(in.Text()))
	}
	slices.Sort(topics)
	return topics, !in.Bad
}

// Assigned returns the partitions in a consumer's assignment by topic, or nil if that is malformed.
func (m *Member) Assigned() map[string][]int32 {
	in, assigned := cursor.Cursor{Rest: m.Assignment}, map[string][]int32{}
	in.Int16() // later versions only append fields
	for topics := in.Int32(); topics > 0 && !in.Bad; topics-- {
		topic := string(in.Text())
		for n := in.Int32(); n > 0 && !in.Bad; n-- {
			assigned[topic] = append(assigned[topic], in.Int32())
		}
	}
	if in.Bad {
		return nil
	}
	return assigned
}

// Consumer is a stored member of a group of the newer protocol. Its slices are sorted, and never modified
// in place.
type Consumer struct {
	ID             string        `json:"id"`
	ClientID       string        `json:"client_id"`
	Host           string        `json:"host"`
	SessionTimeout time.Duration `json:"session_timeout"`
	ConsumerDetails
	Names []string    `json:"topics,omitempty"` // those that it subscribes to by name
	Held  []HeldTopic `json:"held,omitempty"`
}

// HeldTopic lists the partitions of one topic that no other member may get.
type HeldTopic struct {
	Topic string `json:"topic"`
	History
	Partitions []int32 `json:"partitions"`
	// Revoking holds those of Partitions that the member was told to release.
	Revoking []int32 `json:"revoking,omitempty"`
}

// ConsumerStatus says whether a [Consumer] takes part in its group. It is empty if so.
type ConsumerStatus string

// ConsumerDetails holds the settings and epochs of a [Consumer].
type ConsumerDetails struct {
	// InstanceID is set for a static member, which keeps its partitions across a restart.
	InstanceID       string        `json:"instance_id,omitempty"`
	Rack             string        `json:"rack,omitempty"` // only for display
	RebalanceTimeout time.Duration `json:"rebalance_timeout"`
	Assignor         string        `json:"assignor,omitempty"` // empty for no preference
	Regex            string        `json:"regex,omitempty"`
	// Matched holds the topics that match Regex, that the member may read, and that are not in Names.
	Matched []string       `json:"matched,omitempty"`
	Status  ConsumerStatus `json:"status,omitempty"`

	Epoch int32 `json:"epoch"`
	// PreviousEpoch is the epoch that the member still has if it missed the response with Epoch.
	PreviousEpoch int32 `json:"previous_epoch,omitempty"`
	// JoinEpoch is the first epoch after the member's last join.
	JoinEpoch int32 `json:"join_epoch"`
	// ReleaseEpoch is the first epoch after the member last released a partition.
	ReleaseEpoch int32 `json:"release_epoch,omitempty"`
}

// Subscribed returns the member's whole subscription, sorted.
func (c *Consumer) Subscribed() []string {
	return slices.Sorted(slices.Values(slices.Concat(c.Names, c.Matched)))
}
