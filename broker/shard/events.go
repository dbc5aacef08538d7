// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"time"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// This file has the inputs and the outputs of [Core.Step]. An event of a single feature is in that feature's file.

// Publish asks for one produced batch to be appended. The core owns the batch from the step that takes it.
type Publish struct {
	Batch    batch.Batch
	Previous uint64 // the producer's previous sequence that the client has not abandoned
	// Passable lets the producer's later batches follow this one if it is a duplicate or a conflict; see
	// [producers.pass].
	Passable bool
	// Independent gives each record its own outcome; see independent.go. It requires [Config.SharedIDs].
	Independent bool
	// RetryWindow is how many of the producer's newest batches this one may repeat. Zero means
	// [ProducerWindow].
	RetryWindow int
	// Epoch is set if the producer is an idempotent Kafka producer.
	Epoch Epoch
	// Connection, unless 0, stages the batch in the open transaction of its producer. It is the number of
	// the producer's Kafka connection. The batch is refused if the producer has used a higher one.
	Connection uint64
	// External is set if the producer is an external one, and has proved its id; see [externals].
	External bool
	// Kept, unless zero, is the state cache of a kept producer that has proved its id; see [keptProducers].
	Kept batch.LogID
	// Doubt is the time since an external producer's first attempt, if that may be stored.
	Doubt time.Duration
	// Attempt, unless 0, numbers a retry instead of Doubt; see [verdicts.fence].
	Attempt uint32
	// FenceCopies is set if the producer never repeats a refused attempt; see [verdicts.fenceCopies].
	FenceCopies bool
	// SlowOriginal is set if this is the first attempt, and Doubt is the time that it took to arrive.
	SlowOriginal bool
	// Refusal, unless nil, is the response if the batch is no duplicate. The caller sets it instead of
	// responding itself, so that earlier attempts are fenced.
	Refusal *code.Error
	// Probe, unless 0, is the log's number of shards, and the batch is only checked for being a duplicate.
	Probe uint32
	// Earliest is set by the core: [View.Earliest] when it took the publish.
	Earliest uint64
	// FromKafka is set if a Kafka client wrote the records, so that [Cleanup.Retention] may apply.
	FromKafka bool
	// KeysChecked is set if the caller has made sure that the batch's misplaced keys are declared. A Kafka
	// producer's batch needs that after [PlaceReview].
	KeysChecked bool
	// KeysMoved is set if shards were added to the log, so that this one may lack a key's newest record.
	KeysMoved bool
	// Conditions must all hold, or nothing is stored, unless Independent is set. They are sorted by record index.
	Conditions []Condition
	// Derives lists the records to compute from their keys' values, sorted by record index. The
	// core then replaces Batch, keeping its producer ID and sequence, and sets Derived.
	Derives []Derive
	Derived bool // also set if the core has replaced Batch for another reason
	// Call, unless nil, makes the records calls.
	Call *group.CallSettings
	// Import, unless nil, gives the records their offsets.
	Import   *Import
	Level    AckLevel
	Deadline int64 // us; 0 for none
	To       any   // opaque; copied to Answer.To

	fenced bool    // a verdict, which may be pending, excludes all earlier attempts
	losers []Loser // outcomes to report with a refusal
}

// Ack acknowledges a stored batch.
type Ack struct {
	BaseOffset uint64
	Generation uint64
	AppendTime int64
	Count      uint32
	Replicas   uint8
	Flushed    bool
	Committed  bool
	Duplicate  bool
	Sums       []int64 // results of increments, in order; nil for a duplicate
	// Losers lists the records of an independent batch that are not stored, in order. The other fields describe the
	// winners. If there are none, Count is 0.
	Losers []Loser
	// Refusal, unless nil, is the error of an independent batch that stores nothing. It takes the place of
	// [Answer.Err] if there are Losers to report.
	Refusal *code.Error
}

// Answer is the single response to a request. Err is nil on success.
type Answer struct {
	To     any
	Ack    Ack
	Cursor *Cursor        // result of an OpenCursor
	Joined *group.Joined  // result of a JoinGroup
	Failed []group.Failed // tokens of a Settlement or ExtendClaims that were refused
	Done   *group.Done    // result of a GroupCommand
	Err    *code.Error

	Outcome    *batch.Outcome // result of an AwaitCall
	Compaction *Compaction    // result of a Compact
	KeptLast   uint64         // result of a ReadKept
}

// Effects lists what the caller must do after a step, in this order: write, flush, respond, fan out,
// delete segments.
type Effects struct {
	Append    []batch.Batch // write these as one run at the tail
	Flush     bool          // flush regardless of the fsync mode
	Answers   []Answer
	Committed []Committed // newly committed, in sequence, control batches too
	Moves     []Move      // newly committed changes of the log's start
	Drop      uint64      // delete the segments wholly below this sequence, if not 0
	Rows      int         // newly committed rows of the manifest

	Check batch.TierRow // if valid, its file leaves the disks once it is [Tick.Checked]

	CursorsExpired int // for metrics, like the next three
	LastsPublished int
	Expired        int // keys
	Ticks          int // ticks of schedules
	Keys           *BuildKeys
	Places         *BuildPlaces
	Measure        *Measure
	Reclaim        *ReclaimHead
	Survey         *ReclaimHead // range to search for garbage; completed by Surveyed
	Expiry         *ExpiryScan
	Staged         *ReadStaged

	Hands []group.Hand      // deliveries, to send after the responses
	Scans []group.Scan      // reads of the log, each completed by GroupsScanned
	Gone  []*group.Consumer // consumers removed from their group

	Abandoned []group.Abandoned // temporary groups whose deletion has committed
}

// Committed is a batch that readers may now see. To is [Publish.To], or nil if the core created the
// batch.
type Committed struct {
	Batch batch.Batch
	To    any
}

// Reset empties the effects for reuse.
func (e *Effects) Reset() {
	clear(e.Append)
	clear(e.Answers)
	clear(e.Committed)
	clear(e.Hands)
	*e = Effects{
		Append: e.Append[:0], Answers: e.Answers[:0], Committed: e.Committed[:0], Moves: e.Moves[:0], Hands: e.Hands[:0],
	}
}

// Event is an input to [Core.Step].
type Event interface{ shardEvent() }

// Written reports that the batches below Length are written.
type Written struct{ Length uint64 }

// Flushed reports that the batches below Length are durable on this node.
type Flushed struct{ Length uint64 }

// WriteFailed reports that no batch beyond the written length was stored. Their requests fail with
// Err.
type WriteFailed struct{ Err *code.Error }

// Lost stops the core. Pending batches may or may not survive, and all requests fail with Err.
type Lost struct{ Err *code.Error }

// Space reports whether storage is full. If it is, records are refused but control batches are
// still appended.
type Space struct{ Full bool }

// Tick runs retention and compaction. Segments lists the log's segments, oldest first.
type Tick struct {
	Segments []Segment
	// StaleLimits suspends the age and size limits and those of [Cleanup], which may have been raised.
	StaleLimits bool
	// DiskFull means that a member's disk is full. A tiered log then keeps no file that is in the store.
	DiskFull bool
	// Pressure has a tiered log free the leader's disk before that is full.
	Pressure Pressure
	// CheckObjects keeps each file of a tiered log until its row is Checked. [Effects.Check] requests that.
	CheckObjects bool
	// Checked is the row whose object the caller has just found intact, or the zero row.
	Checked batch.TierRow
	Spare   *Spare // limits the records that a [Compact] relocates; nil for no limit
}

// Segment describes one segment of the log.
type Segment struct {
	BaseSequence   uint64
	BaseOffset     uint64
	LastAppendTime int64
	Bytes          int64

	FirstAppendTime int64
	NextSequence    uint64 // before the next segment's base if a repair has left a gap
}

func (*Publish) shardEvent()    {}
func (Written) shardEvent()     {}
func (Flushed) shardEvent()     {}
func (WriteFailed) shardEvent() {}
func (Lost) shardEvent()        {}
func (Space) shardEvent()       {}
func (Tick) shardEvent()        {}
