// SPDX-License-Identifier: Apache-2.0

package queues

import (
	"fmt"
	"slices"

	"margay.dev/wire/batch"
)

// fate is a message's outcome in the group, according to the log.
type fate uint8

const (
	outstanding fate = iota
	passedOver       // it precedes the group's start
	acked
	expired
	cancelled
	lost
	dead
	discarded
	fates
)

var fateNames = [fates]string{"outstanding", "passed over", "acked", "expired", "cancelled", "lost", "dead", "discarded"}

func (f fate) String() string { return fateNames[f] }

// logged is a message's state in the group, according to the log.
type logged struct {
	fate     fate
	attempts uint32
	due      int64  // time of the next attempt; 0 if unchanged since the publish
	parked   bool   // it has its own Attempt entry
	moved    uint64 // sequence of the last batch that redrove or rescheduled it, or 0
	expires  int64  // replaces message.expires if parked; a redriven message does not expire again
	crashed  bool   // its last attempt was never settled
	retry    bool   // it has failed an attempt or was postponed, and holds its key until it is settled
	at       uint64 // sequence of the batch that set this state
}

// message is a message in the log.
type message struct {
	sequence   uint64 // sequence of its batch
	key        string
	due        int64 // 0 for no delay
	expires    int64 // 0 for never
	appendTime int64
	priority   uint8
	logged     logged
}

// expiresAt returns when the message expires, or 0 for never.
func (m *message) expiresAt() int64 {
	if m.logged.parked {
		return m.logged.expires
	}
	return m.expires
}

// expired reports whether the message has expired at now.
func (m *message) expired(now int64) bool { return m.expiresAt() != 0 && m.expiresAt() <= now }

// ledger is the reference model: the state of the only group, from a naive replay of the whole log
// without checkpoints, cursors or ranges.
type ledger struct {
	messages []message // by offset
	group    uint64    // id; 0 until the group is created
	resets   uint32
	resetAt  uint64 // sequence of the batch that created or last reset the group
	paused   bool
	start    uint64 // the log's start offset
	commands uint64 // number of commands applied
	cursor   uint64 // offset at which the group started
	// late is set if a dead letter from before cursor was removed. The totals count it, although it
	// is not among the group's messages.
	late bool
}

// add applies a batch.
func (l *ledger) add(b batch.Batch) error {
	switch {
	case b.IsCheckpoint():
		return nil // it only repeats earlier entries
	case b.IsControl():
		entries, err := b.Entries()
		if err != nil {
			return err
		}
		commanded := slices.ContainsFunc(entries, func(e batch.Entry) bool { return e.Type() == batch.TypeCommand })
		for _, e := range entries {
			l.entry(b.Sequence(), e, commanded)
		}
		return nil
	case !b.HasOffsets():
		return nil
	}
	if err := l.records(b); err != nil {
		return err
	}
	x, ok, err := b.Settlement()
	if err != nil || !ok {
		return err
	}
	for _, t := range x.Tokens {
		m := &l.messages[t.Offset].logged
		m.fate, m.at = acked, b.Sequence()
	}
	return nil
}

func (l *ledger) records(b batch.Batch) error {
	records := b.Records()
	for {
		var r batch.Record
		more, err := records.Next(&r)
		if err != nil || !more {
			return err
		}
		m := message{sequence: b.Sequence(), key: string(r.Key), appendTime: b.AppendTime(), priority: r.Priority}
		if r.Delay > 0 {
			m.due = b.AppendTime() + r.Delay.Microseconds()
		}
		if r.TTL > 0 {
			m.expires = b.AppendTime() + r.TTL.Microseconds()
		}
		if records.Offset() != uint64(len(l.messages)) {
			return fmt.Errorf("a record of offset %d, where %d is next (S3)", records.Offset(), len(l.messages))
		}
		l.messages = append(l.messages, m)
	}
}

// entry applies an entry. commanded tells a reschedule or redrive from a postponement.
func (l *ledger) entry(sequence uint64, e batch.Entry, commanded bool) {
	switch e := e.(type) {
	case batch.LogStart:
		l.start = e.Offset
	case batch.Group:
		l.describe(sequence, e)
	case batch.Settled:
		how := map[batch.How]fate{
			batch.SettledAcked: acked, batch.SettledExpired: expired, batch.SettledCancelled: cancelled, batch.SettledLost: lost,
		}[e.How]
		for _, r := range e.Ranges {
			for o := r.From; o < r.To; o++ {
				if t := &l.messages[o].logged; t.fate == outstanding {
					t.fate, t.at = how, sequence
				}
			}
		}
	case batch.Attempt:
		moved := l.messages[e.Offset].logged.moved
		if e.Count == 0 && commanded {
			moved = sequence
		}
		l.messages[e.Offset].logged = logged{
			moved: moved, attempts: e.Attempts, due: e.Due, expires: e.Expires, parked: true, retry: e.Retry, at: sequence,
			crashed: e.Retry && (e.Error == "its consumer was lost" || e.Error == "its claim timed out"),
		}
	case batch.Dead:
		m := &l.messages[e.Offset]
		l.late = l.late || (e.Removed != batch.DeadKept && e.Offset < l.cursor)
		switch e.Removed {
		case batch.DeadKept:
			m.logged = logged{fate: dead, attempts: e.Attempts, at: sequence}
		case batch.DeadDiscarded:
			m.logged.fate = discarded
		case batch.DeadLost:
			m.logged.fate = lost
		case batch.DeadRedriven: // another entry gives its new state
			m.logged.fate = passedOver
		}
	case batch.Command, batch.Verdict, batch.Cursor: // the model has no cursors, so each stands for a verdict
		l.commands++
	}
}

func (l *ledger) describe(sequence uint64, e batch.Group) {
	again := l.group != e.ID || l.resets != e.Resets
	if again {
		l.resetAt = sequence
	}
	l.group, l.resets, l.paused = e.ID, e.Resets, e.Settings.Paused
	if !again {
		return
	}
	l.cursor, l.late = e.Cursor, false
	for o := range l.messages {
		t := &l.messages[o].logged
		switch {
		case uint64(o) >= e.Cursor:
			*t = logged{}
		case t.fate == outstanding:
			t.fate = passedOver
		}
	}
}

// ledgerOf replays a log.
func ledgerOf(batches []batch.Batch) (l ledger, err error) {
	for _, b := range batches {
		if err := l.add(b); err != nil {
			return l, err
		}
	}
	return l, nil
}
