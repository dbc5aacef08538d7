// SPDX-License-Identifier: Apache-2.0

package txn

import (
	"time"

	"margay.dev/wire/batch"
)

// This file holds the rules for requests that meet another producer's open slot. In Kafka, the slot's
// records would have offsets already, so the request would see them or follow them.

// Standing is what a coordinator reports about a transaction. Brokers exchange it as JSON.
type Standing struct {
	// Outcome is the state that a slot may take by itself. It is open until the transaction is complete.
	Outcome batch.SlotState `json:"outcome"`
	// State is empty if the coordinator does not know the transaction.
	State State `json:"state,omitempty"`
}

// Commits reports whether the decision to commit is stored.
func (s Standing) Commits() bool { return s.State == Committing || s.Outcome == batch.SlotCommitted }

// Aborts reports whether the transaction can no longer commit.
func (s Standing) Aborts() bool { return s.State == Aborting || s.Outcome == batch.SlotAborted }

// EarliestReport is the least time between a decision and a success that its client gets before the
// participants have applied it. A transaction that was seen undecided more recently than this, such as
// by staging a batch, has not been reported as committed.
const EarliestReport = time.Second

// EndWait selects the transactions for which an end offset with read_uncommitted waits, among those that
// have staged records in its partition.
type EndWait uint8

// The waits.
const (
	// ForCommits waits only for decided commits, because a producer or a reader may know of those already.
	ForCommits EndWait = iota
	// ForAll waits for every transaction that may still commit.
	ForAll
)

// Includes reports whether an end offset must wait until a transaction's slot has ended.
func (w EndWait) Includes(s Standing) bool {
	switch {
	case s.Aborts():
		return false
	case s.Commits():
		return true
	}
	return w == ForAll
}
