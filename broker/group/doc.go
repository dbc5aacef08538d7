// SPDX-License-Identifier: Apache-2.0

// Package group implements the consumer groups of one shard: which consumer receives each message,
// when its claim expires, and whether it is then retried or dead-lettered. The shard's core steps
// it. It does no I/O and reads no clock; times are Unix microseconds (us).
//
// A claim is a consumer's lease on a message. To settle a message is to ack, nack, reject, release
// or postpone it. A message is outstanding until it is acked, cancelled, expired, lost or dead.
//
// Durable state is stored as control entries in the shard's log. An entry is applied when it is
// appended, by the same code that replays it, and is rolled back if the write fails. Claims are
// kept in memory only.
//
// Each group tracks the offsets that it has passed as a set of ranges. A message that waits for a
// retry, or was postponed, redriven or rescheduled, is parked: it counts as passed and is tracked
// individually. This keeps the ranges few even if one message keeps failing.
//
// # Structure
//
// [Groups] routes each step to the registry of groups, the command processor or one of the parts
// that all groups share:
//
//   - The router finds the messages of the groups that have a filter.
//   - The expiry scan settles the messages that expire while they wait.
//   - The delay index counts the delayed messages of the groups that have not loaded them.
//   - The tier index knows the TTLs and delays in the object store, which saves downloads.
//   - The table of calls keeps outcomes for their publishers.
//   - The reaper deletes abandoned temporary groups.
//
// A [Group] has durable state and, while it is active, four parts: a loader reads messages into a
// backlog, a dispatcher assigns them to consumers, and a claim table tracks them until they are
// settled. A group knows its shard only through an env. A step visits only the active groups that are
// awake; see awake.go.
//
// The loaders, the router, the expiry scan and the two indexes each read the log through a scanner,
// which requests one [Scan] at a time and backs off after a failure.
//
// This package is not an API: it changes freely between releases.
package group

import (
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// Default limits of a shard's groups.
const (
	MaxGroups    = 10_000
	MaxRanges    = 262_144      // passed ranges, less one per delayed message; at the limit only gaps are loaded
	MaxParked    = 1_000_000    // per group; at the limit only parked messages are delivered
	MaxConsumers = 10_000       // per group
	MaxCommands  = 10_000       // command IDs remembered per shard
	commandLeast = 60_000_000   // how long an ID is kept if the table is full (us)
	CommandKept  = 3600_000_000 // how long it is kept otherwise (us)
	MaxError     = batch.MaxGroupReason
	LookKept     = 30_000_000 // how long a group stays loaded after [View.Look] (us)

	// LookAhead is the most ready messages that a group loads before delivering them. Within that
	// window priorities are strict and a blocked key delays no other. A [Budget] can shrink it.
	LookAhead = 1_000_000
	// SweepEvery is the shortest interval between searches for expired messages (us).
	SweepEvery = 60_000_000

	maxChunk     = 256  // messages per consumer in one round-robin turn
	maxDelivered = 4096 // delivered ranges kept before passed ones are merged
)

// Op is a way to settle a claim.
type Op uint8

// The operations.
const (
	Ack      Op = 1 // processed successfully
	Nack     Op = 2 // failed; retry after a delay
	Reject   Op = 3 // failed permanently; make it a dead letter
	Release  Op = 4 // not attempted; redeliver without counting an attempt
	Postpone Op = 5 // cannot be processed yet; redeliver after a delay without counting an attempt
	// ErrorReply ends the message's call with an error, and acks the message. If no caller awaits the group's
	// reply, it is a Reject.
	ErrorReply Op = 6
)

// Token identifies one or more claims and how to settle them.
type Token struct {
	Op      Op
	HandOut uint64
	Offset  uint64
	Count   uint32 // number of consecutive deliveries and offsets; 0 means 1
	After   int64  // Nack, Postpone: delay before the redelivery (us); for Nack, 0 means the backoff
	Reason  string // ErrorReply: the error's type
	Missing bool   // Release: the broker did not find the message in the log
	Replies bool   // Ack: Reply ends the message's call
	Reply   string // ErrorReply: the error's message
}

// Settlement is a request to settle.
type Settlement struct {
	Group      uint64
	Resets     uint32
	Generation uint64
	Tokens     []Token
	To         any
	// NoSpace is set if the disk or a quota is full. A call with a large reply is then rejected.
	NoSpace bool
}

// Extension is a request to extend claims.
type Extension struct {
	Group      uint64
	Resets     uint32
	Generation uint64
	For        int64 // duration from now (us), or 0 for the ack wait
	Tokens     []Token
}

// Failed identifies one claim that could not be settled or extended.
type Failed struct {
	Index int // index in Tokens
	Sub   int // position within the token's Count
	Code  code.Code
}

// Joined describes the group to a consumer that has joined it.
type Joined struct {
	ID      uint64
	Resets  uint32
	AckWait int64 // us
	Created int64 // when a temporary group was created in this shard (us); 0 for a permanent one
}

// Message holds the fields of a record that affect its delivery.
type Message struct {
	Offset     uint64
	AppendTime int64
	Due        int64  // us; 0: at once
	Expires    int64  // us; 0: never
	Key        uint64 // hash; 0: none
	Priority   uint8
	Reserved   bool // see [batch.IsReserved]
}

// Effects lists the actions that the caller must perform after a step.
type Effects struct {
	Entries [][]batch.Entry // control batches to append, at consecutive sequences
	Hands   []Hand
	Scans   []Scan
	Gone    []*Consumer // removed from their group; see [Consumer.Err]

	Abandoned []Abandoned
	Strict    bool // Entries delete a temporary group, and must be as durable as a command's

	size int // estimated bytes of the last list in Entries
}

// Scan asks the caller to read committed batches from an offset and pass them to [Groups.Scanned].
type Scan struct {
	Group *Group // nil if only batches with TTLs or delays are needed, unless Keys is set
	From  uint64
	Keys  bool // every batch is needed for its keys
	Calls bool // the control batch before the first batch is needed too, since it may announce calls
	id    uint64
}

// Scanned is the result of a [Scan]: consecutive batches. The first one with offsets contains
// From, unless that offset was deleted.
type Scanned struct {
	Scan    Scan
	Batches []batch.Batch
	Next    uint64      // offset to resume at; From if nothing was read
	Lost    []Span      // offsets below Next that a repair removed
	Err     *code.Error // why the read failed
}
