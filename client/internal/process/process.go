// SPDX-License-Identifier: Apache-2.0

// Package process holds the rules of an exactly-once processor. It has no goroutines, clock or I/O, so
// the client and the simulator run the same code.
//
// An [Owner] processes one input shard. It takes these steps:
//
//  1. Read the input shard's [Checkpoint] in each shard of the state, and create the missing ones.
//  2. Send the effects that those hold, and compare every other listed destination with its sequence.
//  3. Read the input from the lowest checkpoint, and skip the records that a checkpoint covers.
//  4. Run the [Handler] for a round of records.
//  5. Commit one conditional batch in each state shard: the states, and the checkpoint with the effects.
//  6. Send each commit's effects. Step 4 runs concurrently with steps 5 and 6 of the previous round.
//
// Invariants:
//
//   - A state and the position that covers its records change in one batch.
//   - Each commit is conditional on its checkpoint, so of two owners only one succeeds.
//   - Effects are sent only from a stored checkpoint, and leave it only once they are stored too.
//   - An owner never repairs its memory. After any failure it ends, and its successor reads everything again.
package process

import (
	"time"

	"margay.dev/wire"
	"margay.dev/wire/batch"
)

// Config describes the work of an [Owner].
type Config struct {
	// Name is the processor's name.
	Name string
	// Input is the log that the input's name refers to now, or zero if there is none. Shard is the shard to process.
	Input batch.LogID
	Shard uint32
	// Definition gives the start of a checkpoint that does not exist yet.
	Definition Definition
	// StateShards is the number of the state's shards, and ShardOf returns the one that holds a key.
	StateShards int
	ShardOf     func(key []byte) uint32
	// Rand returns random bits for sequences.
	Rand func() uint64
	// Limits are the brokers'. A zero field takes its default.
	Limits batch.Limits
	// Memory bounds the bytes of the states that are remembered between rounds.
	Memory int
	// RoundRecords is the largest number of records in a round. Zero means [MaxRoundRecords].
	RoundRecords int
}

// Position is the offset of the next input record, and the generation of the previous one or 0.
type Position struct{ Offset, Generation uint64 }

// Record is a record of the input.
type Record struct {
	Offset, Generation uint64
	Key, Value         []byte
	// Source is the shell's own form of the record. The owner only passes it on.
	Source any
}

// State is the state of one key.
type State struct {
	// Value is the encoded state, or nil if it is absent. A handler must not change it.
	Value []byte
	// Decoded belongs to the handler. If it is nil, the handler decodes Value. The owner sets it to nil
	// after each round, and to undo a failed record.
	Decoded any

	key                 string
	lane                *lane
	version, generation uint64 // identify the stored value; zero if it is absent
	loaded              bool   // Value and version are known
	touched             bool   // the open round has handled a record of the key
	pins                int    // queued records and unacknowledged commits that refer to the state
}

// Destination is a shard that receives effects.
type Destination struct {
	Log   batch.LogID
	Name  string // the log's full name
	Shard uint32
}

// Effect is a record or an increment for another log. Its bytes must not change once an owner has it.
type Effect struct {
	To         Destination
	Key, Value []byte
	Headers    []batch.Header
	Delay, TTL time.Duration
	Priority   uint8
	// Op is nonzero for an increment, which adds Delta and has no Value.
	Op    wire.DeriveOp
	Delta int64
}

// Handler is the application. An owner calls it only from [Owner.Step] and [Owner.Actions].
type Handler interface {
	// Handle applies a record to s.Decoded, and returns its effects. It may reuse the slice in the next call.
	Handle(r *Record, s *State) ([]Effect, *Failure)
	// Encode returns the value to store for s.Decoded, or nil if the key is to be absent.
	Encode(s *State) ([]byte, *Failure)
	// Reject returns the effects that replace a record which has failed with [CauseRecord]. If there is no
	// place for such records, it returns f.
	Reject(r *Record, f *Failure) ([]Effect, *Failure)
}

// Failure is the reason why a record cannot be processed.
type Failure struct {
	Cause Cause
	// Reason is stored and shown to operators, so it must quote no value. Err is only for the log.
	Reason string
	Err    error
}

// Action is a request of an [Owner]: a *[Read], *[Commit], *[Send], *[Probe], *[Subscribe] or *[Notice].
// Actions may run concurrently. Each but a notice needs one call of [Owner.Done].
type Action interface{ action() }

// Read gets keys from the leader of a state shard. Its result may cover only the first keys, but at least one.
type Read struct {
	Shard uint32
	Keys  []string

	states []*State // nil if the keys are the owner's reserved ones
}

// Commit stores one atomic batch in a state shard.
type Commit struct {
	Shard  uint32
	Writes []Write // the checkpoint is last

	states []*State   // parallel to the first writes
	next   Checkpoint // the decoded form of the last write
}

// Write is one record of a [Commit].
type Write struct {
	Key   string
	Value []byte // nil deletes the key
	// If Conditional is set, the key must have this version and generation. Version 0 means absent.
	Conditional         bool
	Version, Generation uint64
	// Reserved marks the processor's own keys, which never expire. A state gets the cache's default TTL.
	Reserved bool
}

// Send stores effects as one batch of a kept producer.
type Send struct {
	Producer string // the kept producer's name
	Output

	ref outputRef
}

// Probe reads a kept producer's last committed sequence.
type Probe struct {
	Producer string
	To       Destination

	ref outputRef
}

// Subscribe starts to read the input. After [Owner.Done], the shell calls [Owner.Deliver], [Owner.Gap] and
// [Owner.Cut] in the order of the log. If the subscription fails later, it calls Done again.
type Subscribe struct{ From Position }

// Notice is an event for the application's log.
type Notice struct{ Message, Detail string }

func (*Read) action()      {}
func (*Commit) action()    {}
func (*Send) action()      {}
func (*Probe) action()     {}
func (*Subscribe) action() {}
func (*Notice) action()    {}

// Outcome classifies the response to an action.
type Outcome uint8

// The outcomes.
const (
	OK         Outcome = iota // stored, a duplicate, or read
	Unknown                   // no response, or one that a retry may change
	Conflict                  // a condition of a commit has failed
	OutOfOrder                // the destination's last sequence is [Result.Last]
	Deleted                   // the destination no longer exists
	Refused                   // any other error, which needs a repair
)

// Result is the response to an action.
type Result struct {
	Outcome Outcome
	// Entries are the values of a read, in the order of its keys.
	Entries []Entry
	// Offset and Generation are those of a commit's first record.
	Offset, Generation uint64
	// Last is the sequence that a probe has found, or that a send has contradicted.
	Last uint64
	// Code names a refusal for operators. Err is only for the log.
	Code string
	Err  error
}

// Entry is a stored value. The zero Entry is an absent key. The owner keeps Value.
type Entry struct {
	Value               []byte
	Version, Generation uint64
}

// EndKind says what the shell does after an owner has ended.
type EndKind uint8

// The kinds of ends.
const (
	Restart EndKind = iota + 1 // start [Owner.Successor] after a short pause
	Blocked                    // log the block, and start the successor after a backoff
	Closed                     // the work is complete
	Fatal                      // a checkpoint cannot be decoded, so no successor can work
)

// End is the result of an owner.
type End struct {
	Kind  EndKind
	Block Block // set if Kind is Blocked
	Err   error // the underlying error, or nil
}
