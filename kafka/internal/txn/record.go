// SPDX-License-Identifier: Apache-2.0

package txn

import (
	"math"
	"time"

	"margay.dev/wire/batch"
)

// Identity is a producer id with an epoch. An id has one live identity at a time.
type Identity struct {
	Producer int64 `json:"producer"`
	Epoch    int16 `json:"epoch"`
}

// lastEpoch is never given to a client, so that an abort can always raise the epoch.
const lastEpoch = math.MaxInt16

// State is the progress of a transaction. The zero value means that there has been none.
type State string

// The states, as Kafka names them.
const (
	Ongoing    State = "Ongoing"
	Committing State = "PrepareCommit" // decided; some participants may not know yet
	Aborting   State = "PrepareAbort"
	Committed  State = "CompleteCommit"
	Aborted    State = "CompleteAbort"
	// Empty is only reported; see [Record.State].
	Empty State = "Empty"
)

// Participant is a partition that a transaction writes to, or a group whose offsets it commits.
type Participant struct {
	Group string      `json:"group,omitempty"` // empty for a partition
	Topic string      `json:"topic,omitempty"` // as Kafka clients spell it
	Log   batch.LogID `json:"log,omitzero"`
	Shard uint32      `json:"shard,omitempty"`
	// Catalog is a version of the catalog that has the log. A coordinator with an older catalog cannot
	// tell whether the log has been deleted.
	Catalog uint64 `json:"catalog,omitempty"`
}

// key returns the part of p that identifies it.
func (p Participant) key() Participant {
	return Participant{Group: p.Group, Log: p.Log, Shard: p.Shard}
}

// storedSize is an upper bound for the JSON of participants. Topic names need no escaping.
func storedSize(participants []Participant) (bytes int) {
	for _, p := range participants {
		bytes += 128 + len(p.Topic) + len(`\u0000`)*len(p.Group)
	}
	return bytes
}

// Transaction is the latest transaction of an id.
type Transaction struct {
	Identity        // identity of the producer that began it
	Number   uint64 `json:"number"` // counts the id's transactions from 1
	State    State  `json:"state"`
	// Fenced is set if the producer did not ask for the abort. Participants then refuse its epoch.
	Fenced bool `json:"fenced,omitempty"`
	// Started is only for display. Timeouts use the coordinator's monotonic clock.
	Started      time.Time     `json:"started,omitzero"`
	Participants []Participant `json:"participants,omitempty"` // until all have ended
}

// Unfinished reports whether some participants may still have to learn the outcome.
func (t *Transaction) Unfinished() bool { return t.State == Ongoing || t.ending() }

func (t *Transaction) is(producer int64, number uint64) bool {
	return t.State != "" && t.Producer == producer && t.Number == number
}

func (t *Transaction) ending() bool { return t.State == Committing || t.State == Aborting }

// Op returns what the transaction's participants must do in its state.
func (t *Transaction) Op() batch.SlotState {
	switch t.State {
	case Ongoing:
		return batch.SlotOpen
	case Committing, Committed:
		return batch.SlotCommitted
	default:
		return batch.SlotAborted
	}
}

// Record is the stored state of a transactional id. A stored one may also have "committer" and the
// transaction's "passed". They are ignored, and their names must not be reused.
type Record struct {
	Identity
	Timeout time.Duration `json:"timeout"`
	// Previous is the identity that Identity has replaced, if its producer may still ask for the new one:
	// it asked for the change itself and may have missed the response, or its transaction timed out.
	Previous    *Identity   `json:"previous,omitempty"`
	Transaction Transaction `json:"transaction,omitzero"`
}

// State returns the state that Kafka would report for the id.
func (r *Record) State() State {
	t := &r.Transaction
	justFenced := t.Fenced && r.Epoch == t.Epoch+1
	if t.State == "" || (!t.Unfinished() && t.Identity != r.Identity && !justFenced) {
		return Empty
	}
	return t.State
}

// Fence aborts an ongoing transaction against its producer's will, and reports whether there was one.
// The producer cannot continue; a new one must initialize the id.
func (r *Record) Fence() bool {
	if r.Transaction.State != Ongoing {
		return false
	}
	r.Transaction.State, r.Transaction.Fenced = Aborting, true
	r.Epoch++
	r.Previous = nil
	return true
}
