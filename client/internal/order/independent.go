// SPDX-License-Identifier: Apache-2.0

package order

import (
	"cmp"
	"fmt"
	"slices"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// The leader decides each record of an independent batch by itself. It stores the winners, and lists the
// losers in its response. The line still orders, resends and fences the batch as a whole:
//
//  1. The owner passes each [wire.Published] to [Line.Note].
//  2. If the response has a refusal, the owner processes that like any other error. Otherwise it calls
//     [Line.Stored].
//  3. Once the batch is done, [Item.Outcomes] returns the result of each record.
//
// A duplicate is final as soon as a response reports it, because its original is committed. Any other loss
// holds only for its own attempt, since another attempt may find the key changed.

// Outcome is the result of one record of an independent batch. If Err is nil, the other fields describe the
// record, or its original if Reached has [wire.ReachedDuplicate].
type Outcome struct {
	Err                *code.Error
	Offset, Generation uint64
	AppendTime         int64 // Unix microseconds
	Replicas           uint8
	Reached            wire.Reached
}

// First returns the outcome of the first record that a response acknowledges as stored.
func First(p *wire.Published) Outcome {
	return Outcome{Offset: p.BaseOffset, Generation: p.Generation, AppendTime: p.AppendTime, Replicas: p.Replicas, Reached: p.Reached}
}

// verdict is what the responses have reported about an independent batch.
type verdict struct {
	winners Outcome // outcome of the first winner
	losers  []loser // in ascending record order
	// complete is set if the latest attempt's response has decided every record.
	complete bool
}

type loser struct {
	wire.Loser
	replicas uint8
	reached  wire.Reached
}

func (x loser) isDuplicate() bool { return x.Fate == batch.FateDuplicate }

// findLoser returns the number of losers before a record, and whether the record is one.
func findLoser(losers []loser, record int) (before int, lost bool) {
	return slices.BinarySearchFunc(losers, record, func(x loser, record int) int { return cmp.Compare(int(x.Record), record) })
}

// Note is step 1. It keeps no reference to p. If the response does not fit the batch with the ticket, Note
// returns a protocol error, and the owner must end the connection.
func (l *Line[T]) Note(ticket uint64, p *wire.Published) *code.Error {
	i := l.sentAs(ticket)
	if i < 0 {
		return nil
	}
	it := l.items[i]
	if !it.fits(p) {
		return code.New(code.Protocol, "publish lane: a response with %d stored and %d other records does not fit its batch", p.Count, len(p.Losers))
	}
	if it.Independent > 0 {
		it.verdict.update(p)
		it.verdict.complete = p.Refusal == nil || len(p.Losers) == it.Independent
	}
	return nil
}

func (it *Item[T]) fits(p *wire.Published) bool {
	switch n := len(p.Losers); {
	case n > 0 && int(p.Losers[n-1].Record) >= it.Independent:
		return false
	case it.Independent == 0, p.Refusal != nil:
		return true
	default:
		return int(p.Count)+n == it.Independent
	}
}

// update merges a response with the duplicates that earlier ones have reported.
func (v *verdict) update(p *wire.Published) {
	v.winners = First(p)
	duplicates := v.losers
	v.losers = make([]loser, len(p.Losers))
	for i, x := range p.Losers {
		v.losers[i] = loser{x, p.Replicas, p.Reached}
	}
	for _, old := range duplicates {
		switch at, lost := findLoser(v.losers, int(old.Record)); {
		case lost:
			v.losers[at] = old
		case p.Refusal != nil:
			v.losers = slices.Insert(v.losers, at, old)
		default: // its id has expired meanwhile, so this attempt has stored it, and it has an offset among the winners
		}
	}
}

// reopen forgets what held only for the last attempt.
func (v *verdict) reopen() {
	v.complete = false
	v.losers = slices.DeleteFunc(v.losers, func(x loser) bool { return !x.isDuplicate() })
}

// Outcomes is step 3. err is the error of the batch's [Done]. sent is the batch's encoding, or nil if it has
// none. It only supplies the keys for error messages.
//
// Each outcome is the one that the record would get in a batch of its own, so an error's index is 0.
func (it *Item[T]) Outcomes(err *code.Error, sent batch.Batch) []Outcome {
	v := &it.verdict
	// If the batch is in doubt, another attempt may still store the records that have lost in this one.
	decided := v.complete && (err == nil || err.Class != code.ClassUnknown)
	outcomes := make([]Outcome, it.Independent)
	var keys [][]byte
	if slices.ContainsFunc(v.losers, func(x loser) bool { return x.Fate == batch.FateUnmatched }) {
		keys = keysOf(sent, it.Independent)
	}
	for i := range outcomes {
		switch before, lost := findLoser(v.losers, i); {
		case lost && v.losers[before].isDuplicate():
			outcomes[i] = v.losers[before].original()
		case !decided:
			outcomes[i].Err = alone(err)
		case lost:
			outcomes[i].Err = it.loss(v.losers[before], keys)
		default:
			outcomes[i] = v.winners
			outcomes[i].Offset += uint64(i - before)
		}
	}
	return outcomes
}

// AllWon reports whether the response has acknowledged every record of an independent batch, at consecutive
// offsets. The owner then needs no [Item.Outcomes].
func (it *Item[T]) AllWon() bool { return it.verdict.complete && len(it.verdict.losers) == 0 }

func (x loser) original() Outcome {
	return Outcome{
		Offset: x.Value, Generation: x.Generation, AppendTime: x.AppendTime,
		Replicas: x.replicas, Reached: x.reached | wire.ReachedCommitted | wire.ReachedDuplicate,
	}
}

// loss returns the error of a loser that is no duplicate.
func (it *Item[T]) loss(x loser, keys [][]byte) *code.Error {
	switch x.Fate {
	case batch.FateConflict:
		return it.conflict(x)
	case batch.FateTooManyKeys:
		return code.New(code.TooMany, "the shard has reached max_keys, its limit of %d keys: delete keys or raise the limit", x.Value).
			With(code.DetailLimit, x.Value).With(code.DetailIndex, 0).WithClass(code.ClassFatal)
	case batch.FateUnmatched:
		return Unmatched(keys[x.Record], 0)
	default:
		return errForgotten()
	}
}

func (it *Item[T]) conflict(x loser) *code.Error {
	var want wire.Condition
	if i := slices.IndexFunc(it.Conditions, func(c wire.Condition) bool { return c.Record == uint32(x.Record) }); i >= 0 {
		want = it.Conditions[i]
	}
	var e *code.Error
	switch have := x.Value; {
	case have != want.Version && have == 0:
		e = code.New(code.Conflict, "record 0 expects version %d of its key, which is absent", want.Version)
	case have != want.Version && want.Version == 0:
		e = code.New(code.Conflict, "record 0 expects its key to be absent, but it has version %d", have)
	case have != want.Version:
		e = code.New(code.Conflict, "record 0 expects version %d of its key, which has version %d", want.Version, have)
	case want.Generation != 0 && !it.overtaken && !x.reached.Has(wire.ReachedDuplicate):
		e = code.New(code.Conflict, "record 0 expects version %d of generation %d, which was lost: read the key again", have, want.Generation)
	default: // the version was looked up again for a retry or an inquiry
		return errLateConflict(0, have)
	}
	return e.With(code.DetailLatest, x.Value).With(code.DetailIndex, 0)
}

// Unmatched returns the error of a record that a broker lists as unmatched, but does not describe.
func Unmatched(key []byte, index int) *code.Error {
	subject := "a message without a key"
	if key != nil {
		subject = fmt.Sprintf("the key %.200q", key)
	}
	return code.New(code.NotFound, "push refused: no group selects %s: create a group for it, or change the queue's setting unmatched", subject).
		With(code.DetailIndex, uint64(index))
}

// keysOf returns the keys of a batch's n records. They are nil if the batch is.
func keysOf(b batch.Batch, n int) [][]byte {
	keys := make([][]byte, n)
	if b == nil {
		return keys
	}
	var m batch.Meta
	metas := b.Metas()
	for i := range keys {
		if more, _ := metas.Next(&m); more { // the owner has encoded the batch
			keys[i] = m.Key
		}
	}
	return keys
}

// alone returns the error of a shared batch as a record would get it in a batch of its own.
func alone(err *code.Error) *code.Error {
	if !err.Details.Set.Has(code.DetailIndex) {
		return err
	}
	own := *err
	own.Details.Refused, own.Details.Index = code.Indexes{}, 0
	if err.Code == code.PermissionDenied { // the broker names the record only if others may be allowed
		own.Details.Set &^= 1 << code.DetailIndex
	}
	return &own
}

// LeaveOut removes the records that have a refusal from an independent batch, for [Line.Amend]. refusals has an
// element for each record. LeaveOut returns the outcomes of the removed records, in order.
func (it *Item[T]) LeaveOut(refusals []*code.Error) (removed []Outcome) {
	var (
		conditions []wire.Condition
		losers     []loser
	)
	rest, kept := it.Conditions, 0
	for i, err := range refusals {
		at, duplicate := findLoser(it.verdict.losers, i) // an incomplete verdict has no other losers
		if len(rest) > 0 && int(rest[0].Record) == i {
			if err == nil {
				conditions = append(conditions, rest[0])
				conditions[len(conditions)-1].Record = uint32(kept)
			}
			rest = rest[1:]
		}
		switch {
		case err != nil && duplicate:
			removed = append(removed, it.verdict.losers[at].original())
		case err != nil:
			removed = append(removed, Outcome{Err: alone(err)})
		case duplicate:
			losers = append(losers, it.verdict.losers[at])
			losers[len(losers)-1].Record = uint8(kept)
			kept++
		default:
			kept++
		}
	}
	it.Independent, it.Conditions, it.verdict.losers = kept, conditions, losers
	return removed
}
