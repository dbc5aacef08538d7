// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
)

// Env is everything outside the protocol. Its methods are synchronous and must not call the [Core].
type Env interface {
	Log
	Storage
	Network
	History
	// StartLeading loads the shard's state from the log and writes the opening batch of the
	// generation. The shard may serve once [Core.Established] is true, while it holds a lease. The
	// caller flushes a leader's log; the core does not.
	StartLeading(generation uint64) error
	// StopLeading ends what StartLeading began. Nothing may be served or appended after it returns.
	StopLeading()
	// GenerationEnd returns the end of the latest generation, up to the given one, in the history of
	// a leader's log, including its deleted part. It returns the zero position if that is unknown.
	GenerationEnd(generation uint64) brokerapi.Position
	// Observe receives what an operator needs to explain a failover. It must not block.
	Observe(Event)
}

// LogState describes a replica's log. Its positions are zero for an empty log.
type LogState struct {
	Start   uint64             // sequence of the oldest batch
	End     brokerapi.Position // written, not necessarily flushed
	Flushed uint64             // durable length; never inside a checkpoint
	Lazy    bool               // the log is not flushed after every write
	// Appended counts the bytes that the replica has appended as a leader. It never decreases.
	Appended int64
}

// Log reads a replica's log. Sequences are at least Start and less than End.Length.
type Log interface {
	State() LogState
	// GenerationAt returns the generation of one batch.
	GenerationAt(sequence uint64) (uint64, error)
	// Read returns at least one batch, starting at sequence. They are valid until the next call.
	Read(sequence uint64) ([]batch.Batch, error)
	// PastGap returns the end of the gap that contains a sequence, or else the sequence itself.
	//
	// A gap holds the sequences that a repair has deleted. A leader skips it, and its followers record the
	// same one. GenerationAt gives a sequence in a gap the generation of the next batch, so a copy that
	// has older batches there is truncated.
	PastGap(sequence uint64) uint64
}

// Storage changes a replica's durable state.
type Storage interface {
	// Append writes batches at the end of the log. An empty log may start at any sequence, and
	// any log may skip a gap.
	Append(batches []batch.Batch) error
	// Flush makes the log durable, except for an incomplete checkpoint at its end.
	Flush() error
	// Truncate durably shortens the log. At least one batch remains.
	Truncate(length uint64) error
	// Erase durably empties the log.
	Erase() error
	// DropBefore allows the batches below sequence to be deleted.
	DropBefore(sequence uint64)
	// Promise durably stores a generation for [Config.Promised].
	Promise(generation uint64) error
	// Store durably replaces the shard's record, for [Config.Record].
	Store(Record) error
	// Keep durably stores the batches from a sequence onwards outside the log, and reports that to
	// the operator. If it fails, the log is not truncated. If it keeps the whole log, it may erase it.
	Keep(from uint64) error
}

// Session identifies one connection between two brokers. The broker that dialed it sends requests
// and pings, and the other responds. Requests arrive in order, and so do responses and pongs. If one
// is lost, the session ends. The zero Session means no connection.
type Session struct {
	Peer string
	ID   uint64
}

// Network exchanges messages with the other replicas.
type Network interface {
	// Outbound returns the current session that this broker dialed to peer.
	Outbound(peer string) Session
	// Send queues a copy of m and reports whether it did. If a response cannot be queued, the
	// session must end before Send returns.
	Send(to Session, m *Message) bool
	// MaySend reports whether batches may be sent now, so that a leader reads none that a congested session
	// would refuse. If it returns false, the owner of the [Core] must call [Core.Advance] once they may.
	MaySend(to Session) bool
	// Broker describes a broker, which may be this one. The owner of the [Core] must call
	// [Core.Advance] when the result changes.
	Broker(node string) Broker
	// LastPing returns a time no earlier than the receipt of the last ping answered on a session.
	LastPing(Session) time.Duration
	// Pace charges bytes sent to a lagging follower to the broker's copy rate, and returns the time
	// at which more may be sent.
	Pace(bytes int) time.Duration
}

// truncate shortens the log to length, which may empty it.
func truncate(env Env, length uint64) error {
	if length <= env.State().Start {
		return env.Erase()
	}
	return env.Truncate(length)
}

// prefixWithin returns the length of the longest prefix of the log that exceeds neither the
// generation nor the length of limit. A result at or below the log's start means that none is kept.
func prefixWithin(log Log, limit brokerapi.Position) (uint64, error) {
	state := log.State()
	high := min(limit.Length, state.End.Length)
	low := min(state.Start, high)
	// Logs rarely diverge, so the search tries the last batch first.
	for mid := high - 1; low < high; mid = low + (high-low)/2 {
		generation, err := log.GenerationAt(mid)
		if err != nil {
			return 0, err
		}
		if generation <= limit.Generation {
			low = mid + 1
		} else {
			high = mid
		}
	}
	return low, nil
}
