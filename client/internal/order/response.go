// SPDX-License-Identifier: Apache-2.0

package order

import (
	"cmp"
	"slices"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/code"
)

// maxFailures bounds the exponent of the wait, not the number of tries: the deadline bounds those.
const maxFailures = 16

// maxThrottled bounds the batches that are sent one at a time after a quota's refusal.
const maxThrottled = 8

// Stored processes the acknowledgement of the batch with the given ticket.
func (l *Line[T]) Stored(ticket uint64, duplicate bool) {
	i := l.onResponse(ticket)
	if i >= 0 {
		it := l.items[i]
		if it.hasSequence(duplicate) {
			l.settled = max(l.settled, it.Sequence)
			l.first = min(cmp.Or(l.first, it.Sequence), it.Sequence)
		} // else the shard may not have this sequence, and its successor must not name it
		l.failures, l.notBefore = 0, time.Time{}
		l.throttled = max(l.throttled-1, 0)
		l.remove(i)
		l.finish(it, nil)
	}
	l.turn()
}

// hasSequence reports whether an acknowledgement shows that the shard has stored the batch's sequence.
func (it *Item[T]) hasSequence(duplicate bool) bool {
	if it.Independent > 0 {
		return len(it.verdict.losers) < it.Independent
	}
	return !duplicate || !it.Elsewhere
}

// Failed processes an error response for the batch with the given ticket. It reports whether the
// shard has lost acknowledged batches.
func (l *Line[T]) Failed(ticket uint64, err *code.Error, now time.Time) (lost bool) {
	settled := l.settled
	if i := l.onResponse(ticket); i >= 0 {
		l.items[i].last = err
		if i > 0 && (err.Code == code.OutOfOrder || err.Code == code.ProducerUnknown) {
			// It failed because the first batch did, and that reason is the one for the
			// application.
			l.items[i].last = l.items[0].last
		}
		l.fail(i, err, now)
	}
	lost = l.settled < settled
	l.turn()
	return lost
}

// Abandon fails the batch written under the ticket with err, even if err would allow a retry.
func (l *Line[T]) Abandon(ticket uint64, err *code.Error) {
	if i := l.onResponse(ticket); i >= 0 {
		l.refuse(i, err)
	}
	l.turn()
}

// Amend processes a refusal by letting fix change the batch, which is then resent at once with the
// same sequence. It does nothing and returns false if the batch was abandoned, an earlier attempt
// may be stored, the response has decided each record, or fix returns false.
func (l *Line[T]) Amend(ticket uint64, fix func(value T) bool) bool {
	for _, it := range l.items[:l.cursor] {
		if !it.onWire || it.Ticket != ticket {
			continue
		}
		if it.maybe || it.verdict.complete || !fix(it.Value) {
			return false
		}
		l.onResponse(ticket)
		l.rewind = true
		l.turn()
		return true
	}
	return false
}

// sentAs returns the index of the batch that awaits the response with the ticket, or -1 if it was abandoned.
func (l *Line[T]) sentAs(ticket uint64) int {
	return slices.IndexFunc(l.items[:l.cursor], func(it *Item[T]) bool { return it.onWire && it.Ticket == ticket })
}

// onResponse records a response and returns the index of its batch, or -1 if the batch was abandoned.
func (l *Line[T]) onResponse(ticket uint64) int {
	if i := l.owes(ticket); i >= 0 {
		l.owed = Without(l.owed, i)
	}
	i := l.sentAs(ticket)
	if i >= 0 {
		l.items[i].onWire = false
	}
	return i
}

func (l *Line[T]) fail(i int, err *code.Error, now time.Time) {
	it := l.items[i]
	switch {
	case it.overtaken && it.Independent == 0 && inquired(err) != nil:
		l.remove(i)
		l.finish(it, inquired(err))
	case l.isOvertaken(it, err):
		l.inquire(it, err)
	case l.id != 0 && err.Code == code.OutOfOrder:
		it.maybe = it.maybe || err.Class == code.ClassUnknown // too old for the shard to remember, so it may be stored
		l.outOfOrder(i, err, now)
	case l.id != 0 && err.Code == code.ProducerUnknown:
		l.producerUnknown(i, now)
	case err.Class == code.ClassRefused:
		if err.Code == code.Overloaded && err.Details.Set.Has(code.DetailLimit) {
			l.throttled = min(l.cfg.Window, maxThrottled)
		}
		l.again(err.RetryAfter, now)
	case err.Code == code.OutOfOrder: // the shard has forgotten a repeatable batch
		l.refuse(i, err)
	case err.Class == code.ClassUnknown && l.resends():
		// Resending is safe, because the shard detects duplicates by sequence.
		it.maybe = true
		l.again(err.RetryAfter, now)
	default:
		l.refuse(i, err)
	}
}

// resends reports whether the shard recognizes a batch that it receives again.
func (l *Line[T]) resends() bool { return l.id != 0 || l.cfg.Repeatable }

// refuse fails a batch without further attempts.
func (l *Line[T]) refuse(i int, err *code.Error) {
	it := l.items[i]
	l.remove(i)
	if it.maybe {
		// This attempt was not applied, but an earlier one whose response was lost may have been.
		l.finish(it, it.inDoubt(err))
	} else {
		l.finish(it, err)
	}
	if err.Code != code.OutOfOrder && err.Code != code.Conflict { // these leave no hole in a named producer's sequence
		l.end(it)
	}
}

// outOfOrder handles a batch whose Previous is not the shard's last sequence for the producer.
func (l *Line[T]) outOfOrder(i int, err *code.Error, now time.Time) {
	if i > 0 {
		// A predecessor has not been stored, so this refusal was expected.
		l.rewind = true
		return
	}
	it := l.items[0]
	last, known := err.Details.Get(code.DetailLastSequence)
	switch {
	case known && l.cfg.Named != 0 && last >= it.Sequence:
		// Either it was stored too long ago for the shard to remember, or it was skipped. The class
		// distinguishes the two.
		l.settled = max(l.settled, last)
		l.refuse(0, err)
	case !known || last == it.Previous:
		l.again(err.RetryAfter, now)
	case last == l.settled:
		// Previous was outdated, because a predecessor was abandoned or refused.
		l.rewind = true
	case it.Previous < it.Sequence && it.Sequence < l.settled:
		// A successor was acknowledged since this attempt was sent, so last is outdated.
		l.rewind = true
	case last < it.Sequence:
		// If last is above settled, an abandoned batch was stored after all. If it is below, the
		// shard lost acknowledged batches. In both cases the shard lacks this batch, so adopt its
		// sequence.
		l.settled = last
		l.again(err.RetryAfter, now)
	default:
		// The shard is past this sequence and does not remember it. Continuing under this id could
		// drop batches as duplicates.
		l.renew, l.rewind = true, true
		it.maybe = true
	}
}

// producerUnknown handles a shard that has forgotten the producer, or has never seen it because its
// first batch was lost.
func (l *Line[T]) producerUnknown(i int, now time.Time) {
	l.rewind = true
	switch {
	case i > 0: // the first decides
	case l.items[0].Previous != l.settled: // its predecessor was abandoned or refused; resend with the new one
	case l.items[0].Previous == 0:
		l.again(0, now) // the response makes no sense without a predecessor; back off
	default:
		l.renew = true
	}
}

// again schedules all unfinished batches to be resent after a pause.
func (l *Line[T]) again(after time.Duration, now time.Time) {
	if !l.rewind || l.notBefore.Before(now) {
		l.failures = min(l.failures+1, maxFailures)
		after = max(after, 0) + l.cfg.Wait(l.failures)
		if at := now.Add(after); at.After(l.notBefore) {
			l.notBefore = at
		}
	}
	l.rewind = true
}

// turn starts resending once all responses have arrived. Before that, a response could be
// ambiguous.
func (l *Line[T]) turn() {
	if l.rewind && len(l.owed) == 0 {
		l.restart()
	}
}

func (l *Line[T]) restart() {
	l.cursor, l.rewind = 0, false
	if l.renew {
		l.begin()
	}
}

// begin switches to a new producer id, or restarts a named producer under its own. Batches that may
// be stored under the old id fail instead of being resent.
func (l *Line[T]) begin() {
	l.renew, l.settled, l.first = false, 0, 0
	if l.cfg.Named == 0 {
		l.id, l.next = l.cfg.NewID(), 1
	}
	var lost *Item[T]
	kept := l.items[:0]
	for _, it := range l.items {
		if it.maybe {
			lost = it
			e := code.New(code.OutcomeUnknown, "the shard has forgotten this producer and cannot tell whether the record was stored")
			l.finish(it, e)
			continue
		}
		if it.Previous, it.ID = 0, 0; l.cfg.Named == 0 {
			it.Sequence = 0
		}
		kept = append(kept, it)
	}
	clear(l.items[len(kept):])
	l.items = kept
	if lost != nil {
		l.end(lost)
	}
}

// Lost records that the connection has ended. Batches in flight may have been stored.
func (l *Line[T]) Lost() {
	l.strays = l.strays || len(l.owed) > 0
	kept := l.items[:0]
	for _, it := range l.items {
		if it.onWire {
			it.onWire, it.maybe = false, true
			if !l.resends() {
				e := code.New(code.OutcomeUnknown, "the connection was lost before the acknowledgement arrived")
				l.finish(it, e)
				continue
			}
		}
		kept = append(kept, it)
	}
	clear(l.items[len(kept):])
	l.items = kept
	l.up, l.owed = false, l.owed[:0]
	l.restart()
}

// RetryBy ends the current pause at the given time, unless it ends sooner.
func (l *Line[T]) RetryBy(at time.Time) {
	if at.Before(l.notBefore) {
		l.notBefore = at
	}
}

// Fence examines a response that would end the batch with the ticket. If an earlier attempt is in doubt, it
// may still arrive, by an old connection or a forwarding broker, and be stored after all. The batch is
// then sent once more, with an [Item.Attempt] that makes the shard exclude the earlier ones.
//
// Fence returns nil if it has arranged that. Otherwise it returns the error that the caller must process.
func (l *Line[T]) Fence(ticket uint64, err *code.Error) *code.Error {
	i := l.sentAs(ticket)
	// A named producer's next process may use the sequence again, and would not know the attempt's number.
	if i < 0 || !l.items[i].maybe || l.items[i].overtaken || l.id == 0 || l.cfg.Named != 0 {
		return err
	}
	switch it := l.items[i]; {
	case it.unfenced == nil && dependsOnState(err):
		it.unfenced = err
		l.onResponse(ticket)
		l.rewind = true
		l.turn()
		return nil
	case it.unfenced == nil:
	case wire.Fenced(err):
		it.maybe = false
	}
	return err
}

// dependsOnState reports whether a shard has refused a batch for a reason that another write can remove.
func dependsOnState(err *code.Error) bool {
	return err.Details.Set.Has(code.DetailIndex) || err.Code == code.StorageFull || err.Code == code.TooMany
}

// inDoubt returns the error for a refused batch of which an earlier attempt may be stored, now or later.
func (it *Item[T]) inDoubt(err *code.Error) *code.Error {
	if err.Code == code.Conflict && (err.Details.Set.Has(code.DetailLatest) || it.Independent > 0) {
		// Applications take a conflict to mean that they have not written, whatever its class.
		return code.New(code.OutcomeUnknown, "a retry failed its condition, but an earlier attempt may still be stored: %s", err.Message)
	}
	e := *err
	return e.WithClass(code.ClassUnknown)
}
