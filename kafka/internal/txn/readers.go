// SPDX-License-Identifier: Apache-2.0

package txn

import (
	"regexp"
	"time"

	"margay.dev/wire/batch"
)

// This file holds the rules for requests that meet another producer's open slot. In Kafka, the slot's
// records would have offsets already, so the request would see them or follow them.

// Standing is what a coordinator reports about a transaction. Brokers exchange it as JSON.
type Standing struct {
	// Outcome is the state that a slot may take by itself. It is open until the transaction is complete.
	Outcome batch.SlotState `json:"outcome"`
	// State is empty if the coordinator does not know the transaction, or is of a release that omits it.
	State State `json:"state,omitempty"`
	// HasGroup is set if an unfinished transaction commits a group's offsets.
	HasGroup bool `json:"has_group,omitempty"`
	// HadGroup is set if the coordinator remembers a transaction of the id that did. That is not stored.
	HadGroup bool `json:"had_group,omitempty"`
	// Passed is [Transaction.Passed].
	Passed bool `json:"passed,omitempty"`
	// Young is set if the transaction began less than [UsualDuration] ago.
	Young bool `json:"young,omitempty"`
	// Committer is [Record.Committer]. A group reports it too, when it opens a slot.
	Committer Committer `json:"committer,omitempty"`

	// These reply to a question about a group instead.
	Settled    bool `json:"settled,omitempty"` // no rebalance is in progress
	HasMembers bool `json:"has_members,omitempty"`
}

// Commits reports whether the decision to commit is stored.
func (s Standing) Commits() bool { return s.State == Committing || s.Outcome == batch.SlotCommitted }

// Aborts reports whether the transaction can no longer commit.
func (s Standing) Aborts() bool { return s.State == Aborting || s.Outcome == batch.SlotAborted }

// EarliestReport is the least time between a decision and a success that its client gets before the
// participants have applied it. A transaction that was seen undecided more recently than this, such as
// by staging a batch, has not been reported as committed.
const EarliestReport = time.Second

// UsualDuration is how long a processor is expected to take from the start of a transaction to its offsets.
const UsualDuration = 5 * time.Second

// EndWait is what an end offset with read_uncommitted waits for, given a transaction with staged records
// in the partition.
type EndWait uint8

// The waits.
const (
	// NoWait ignores the transaction.
	NoWait EndWait = iota
	// Pass leaves the transaction's records after the end offset, once [Coordinator.Pass] has stored that.
	Pass
	// UntilEndOrBatch waits until the slot ends or stages another batch. Kafka's offset would then be inside
	// the transaction, so no reader can rely on seeing all of it, and the transaction need not be passed.
	UntilEndOrBatch
	// UntilEnd waits until the slot ends.
	UntilEnd
)

// EndWait returns what an end offset of a partition must wait for. The result changes with the standing.
//
// A processor restores its state by reading a topic up to the end offset, and then fetches its group's
// offsets. If its predecessor commits in between, it would resume after input whose effects it has not
// read. So either the end offset waits, or the predecessor's transaction is passed, and its offsets are
// refused.
//
// A sink's transaction may last for hours, and must not delay every reader of its partitions. A processor
// sends its offsets last, so its first transaction looks like a sink's.
func (s Standing) EndWait() EndWait {
	switch {
	case s.Aborts():
		return NoWait
	case s.Commits(): // the producer, or a reader of another partition, may know of the commit
		return UntilEnd
	case s.HasGroup:
		return UntilEnd
	case s.Committer == ByHand: // passing it would fail each transaction during which a monitor polls
		return UntilEnd
	case s.Committer == Member, s.HadGroup: // likewise, but a successor by hand is rare
		return UntilEndOrBatch
	case s.Young && !s.Passed: // spares most first transactions that failure
		return UntilEnd
	}
	return Pass
}

// LacksOffsets reports whether the transaction is undecided and has not added a group yet.
func (s Standing) LacksOffsets() bool { return !s.Aborts() && !s.Commits() && !s.HasGroup }

// streamsID matches the transactional ids of Kafka Streams: the application's id, followed by a process
// and a thread, or by a task.
var streamsID = regexp.MustCompile(`^(.+)-(?:[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}-\d+|\d+_\d+)$`)

// StreamsGroup returns the group of a transactional id that Kafka Streams has chosen, or "". Streams
// can commit state without offsets, so it needs [UntilEndOrBatch] in its compacted topics.
//
// While the group rebalances, that wait would deadlock: the group's leader asks for the changelogs' end
// offsets before it assigns tasks, and its members commit only once they have their assignments. The
// transactions would time out, and Streams deletes repartitioned input that it has merely read.
func StreamsGroup(transactionalID string) string {
	if match := streamsID.FindStringSubmatch(transactionalID); match != nil {
		return match[1]
	}
	return ""
}
