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
