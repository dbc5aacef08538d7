// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// Kind is the type of a [Message]. The numbers are part of the peer protocol.
type Kind uint8

// Requests, sent by the broker that dialed the session.
const (
	Ping     Kind = 1 // renews the leases of all shards; carries Sent, and the steady clock in Mark
	Probe    Kind = 2 // starts a round and asks for a Report
	Truncate Kind = 3 // asks to keep only the prefix within Position, and for a Report
	Rebuild  Kind = 4 // asks to erase the log; batches follow from Start
	Append   Kind = 5 // carries Batches from sequence Position.Length, with Mark and Start
	Release  Kind = 6 // reports that the leader has stopped serving Generation
)

// Responses.
const (
	Pong   Kind = 7  // echoes Sent and Mark; carries the wall clock in Start, the agreed time in Received
	Report Kind = 8  // carries the follower's flushed Position
	Ack    Kind = 9  // confirms the flushed Position, and the bytes Received in this round
	Refuse Kind = 10 // ends the round for a Reason; Position.Generation is the follower's generation
)

// Messages that repair a segment. They are sent like requests, between any two copies.
// The [Core] ignores them. Both name a batch by its sequence
// (Position.Length), its segment's base (Start) and its byte position (Received). Mark is the base of
// a later segment, and Generation is that of its first batch.
const (
	Fetch  Kind = 11 // asks for the batches from there on
	Supply Kind = 12 // carries Batches, none at the segment's end, or the Reason Gap or DiskError
)

// Messages of elections. All but Resign carry an [Election].
const (
	Poll     Kind = 13 // asks whether the receiver would vote; changes no promise
	Vote     Kind = 14 // asks for a vote in Generation, for a log that ends at Position
	Announce Kind = 15 // carries an assignment; unless Round is zero, it asks for Stored
	Resign   Kind = 16 // reports that the leader of Generation does not work; unlike Release, it ends no lease
	Ballot   Kind = 17 // responds to Poll or Vote, with the sender's Position and its promise in Mark
	Stored   Kind = 18 // confirms that the assignment is durable; carries the sender's promise in Mark
)

// IsResponse reports whether messages of this kind travel to the broker that dialed the session.
func (k Kind) IsResponse() bool { return (Pong <= k && k <= Refuse) || k == Ballot || k == Stored }

// Election is the part of a [Message] that concerns elections. It is shared and must not be modified.
type Election struct {
	// Assignment is the newest that the sender knows. A Release has none.
	Assignment brokerapi.Assignment `json:"assignment,omitzero"`
	// Successor, in a Release, is the member that should campaign first.
	Successor string `json:"successor,omitempty"`

	// The remaining fields belong to a Ballot.
	Granted   bool `json:"granted,omitempty"`   // the sender votes, or would vote
	Absent    bool `json:"absent,omitempty"`    // the sender has no copy that counts
	Restarted bool `json:"restarted,omitempty"` // see [brokerapi.Vote]
	Unfit     bool `json:"unfit,omitempty"`     // see [Broker]
	Damaged   bool `json:"damaged,omitempty"`   // see [Broker]
}

// Reason is why a follower refuses. The numbers are part of the peer protocol.
type Reason uint8

// The reasons for a [Refuse].
const (
	Superseded Reason = 1 // the follower has seen a later generation or round
	NotMember  Reason = 2 // the follower does not know the shard, or one of the two copies is lost
	Gap        Reason = 3 // the batches do not start at the end of the follower's log
	DiskError  Reason = 4 // the follower cannot write
)

// Message is one message of the peer protocol. Each [Kind] lists the fields that it uses in
// addition to Shard, Generation and Round. A field's comment gives the use that it is named for.
// Kinds that reuse it for something else are read and written through typed views; see views.go.
type Message struct {
	Kind       Kind
	Reason     Reason
	DiskFull   bool // in responses: the sender's disk is down to its reserve
	Shard      control.ShardRef
	Generation uint64 // generation of the leader
	// Round counts the leader's probes of this follower, so that stale messages can be ignored.
	Round    uint32
	Position brokerapi.Position
	Mark     uint64 // in an append: the leader's committed length
	Start    uint64 // in an append or a rebuild: sequence of the leader's oldest batch
	Received uint64 // in an ack: bytes of batches written in this round
	// Lazy, in an append, lets the follower skip the flush unless it has flushed less than FlushTo.
	Lazy    bool
	FlushTo uint64
	Written uint64        // in an ack: the length of the follower's log, flushed or not
	Sent    time.Duration // on the lease clock of the broker that pinged
	Batches []batch.Batch
	// Election is set in the kinds that list it, and may be set in a Release.
	Election *Election
}

// Bytes returns the total size of the message's batches.
func (m *Message) Bytes() (n int) {
	for _, b := range m.Batches {
		n += len(b)
	}
	return n
}

// Refusal returns the response that refuses the request m.
func (m *Message) Refusal(reason Reason, generation uint64) *Message {
	response := refusal{reason: reason, seen: generation}.message()
	response.Shard = m.Shard
	response.Generation = m.Generation
	response.Round = m.Round
	return response
}

// Absence returns the response to a Poll or a Vote from a broker that runs no replica of the shard.
// known is the newest assignment that the broker knows, or the zero value.
func (m *Message) Absence(known brokerapi.Assignment) *Message {
	return &Message{
		Kind: Ballot, Shard: m.Shard, Generation: m.Generation, Round: m.Round,
		Election: &Election{Assignment: known.WithoutPlan(), Absent: true},
	}
}
