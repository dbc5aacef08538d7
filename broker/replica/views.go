// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// All kinds of [Message] share one layout, so several kinds reuse a field for something else. This
// file gives each such kind of the core a struct with its own names, and converts it to and from a
// Message. The packages that send pings, pongs and fetches have their own views of those.
//
// A leader's requests and a follower's responses get their shard, generation and round from
// [Core.request] and [Core.respond].

// appendRequest is an [Append].
type appendRequest struct {
	sequence uint64 // sequence of the first batch
	// gap counts the sequences before that which a repair has deleted.
	gap     uint64
	batches []batch.Batch
	mark    uint64 // the leader's committed length
	start   uint64 // sequence of the leader's oldest batch; zero until its opening has committed
	lazy    bool   // the follower may skip the flush, unless it has flushed less than flushTo
	flushTo uint64
}

func (a *appendRequest) message() *Message {
	return &Message{
		Kind:     Append,
		Position: brokerapi.Position{Length: a.sequence},
		Received: a.gap,
		Batches:  a.batches,
		Mark:     a.mark,
		Start:    a.start,
		Lazy:     a.lazy,
		FlushTo:  a.flushTo,
	}
}

func (m *Message) appendRequest() appendRequest {
	return appendRequest{
		sequence: m.Position.Length,
		gap:      m.Received,
		batches:  m.Batches,
		mark:     m.Mark,
		start:    m.Start,
		lazy:     m.Lazy,
		flushTo:  m.FlushTo,
	}
}

// follows returns the length of the log that the append continues.
func (a *appendRequest) follows() uint64 { return a.sequence - a.gap }

// end returns the length of the log after the append.
func (a *appendRequest) end() uint64 { return a.sequence + uint64(len(a.batches)) }

// truncateRequest is a [Truncate].
type truncateRequest struct {
	limit         brokerapi.Position // the follower keeps the longest prefix that exceeds neither part
	completeSince uint64             // see [brokerapi.Replication]
}

func (t truncateRequest) message() *Message {
	return &Message{Kind: Truncate, Position: t.limit, FlushTo: t.completeSince}
}

func (m *Message) truncateRequest() truncateRequest {
	return truncateRequest{limit: m.Position, completeSince: m.FlushTo}
}

// rebuildRequest is a [Rebuild].
type rebuildRequest struct {
	start uint64 // sequence of the leader's oldest batch
	// generationEnd is where the follower's last generation, or the one before it, ended in the
	// leader's log. It is zero if the leader does not know.
	generationEnd brokerapi.Position
	completeSince uint64 // as in a [truncateRequest]
}

func (r rebuildRequest) message() *Message {
	return &Message{Kind: Rebuild, Start: r.start, Position: r.generationEnd, FlushTo: r.completeSince}
}

func (m *Message) rebuildRequest() rebuildRequest {
	return rebuildRequest{start: m.Start, generationEnd: m.Position, completeSince: m.FlushTo}
}

// refusal is a [Refuse].
type refusal struct {
	reason Reason
	seen   uint64 // highest generation that the follower has seen
}

func (r refusal) message() *Message {
	return &Message{Kind: Refuse, Reason: r.reason, Position: brokerapi.Position{Generation: r.seen}}
}

func (m *Message) refusal() refusal { return refusal{reason: m.Reason, seen: m.Position.Generation} }

// voteRequest is a [Vote] that has been received.
type voteRequest struct {
	from       Session
	generation uint64               // generation that the candidate wants to lead
	position   brokerapi.Position   // end of the candidate's log
	assignment brokerapi.Assignment // newest that the candidate knows
}

func (m *Message) voteRequest(from Session) voteRequest {
	return voteRequest{from: from, generation: m.Generation, position: m.Position, assignment: m.Election.Assignment}
}

// pollGeneration is the generation of a poll and of its ballots.
const pollGeneration = 0

// ballot is a [Ballot].
type ballot struct {
	Election
	generation uint64             // generation of the request
	promised   uint64             // highest generation that the voter has seen
	position   brokerapi.Position // end of the voter's log; zero if it refused without reading it
}

func (b ballot) message(shard control.ShardRef) *Message {
	return &Message{
		Kind:       Ballot,
		Shard:      shard,
		Generation: b.generation,
		Mark:       b.promised,
		Position:   b.position,
		Election:   new(b.Election),
	}
}

func (m *Message) ballot() ballot {
	return ballot{Election: *m.Election, generation: m.Generation, promised: m.Mark, position: m.Position}
}

// stored is a [Stored].
type stored struct {
	Election
	generation uint64 // generation of the announcement
	round      uint32 // round of the announcement
	promised   uint64 // highest generation that the follower has seen
}

func (s stored) message(shard control.ShardRef) *Message {
	return &Message{
		Kind:       Stored,
		Shard:      shard,
		Generation: s.generation,
		Round:      s.round,
		Mark:       s.promised,
		Election:   new(s.Election),
	}
}

func (m *Message) stored() stored {
	return stored{Election: *m.Election, generation: m.Generation, round: m.Round, promised: m.Mark}
}
