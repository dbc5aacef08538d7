// SPDX-License-Identifier: Apache-2.0

package queues

import (
	"errors"
	"fmt"
	"slices"

	"margay.dev/broker/group"
	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
)

// permits lists what a step may and must append.
type permits struct {
	records bool
	acks    []uint64 // offsets that are acknowledged
	ends    []ending // attempts that fail
	command Kind     // the command that is applied, or 0
	offset  uint64   // the command's message
	below   uint64   // messages below this offset are trimmed
	cut     bool     // pending batches are rolled back, and their requests fail
}

// some reports whether the step must append anything.
func (p *permits) some() bool {
	return p.records || len(p.acks)+len(p.ends) > 0 || p.command != 0 || p.below > 0
}

// ending is an attempt that fails, or a delivery that is postponed.
type ending struct {
	offset    uint64
	attempt   uint32 // failed attempts afterwards
	reject    bool
	postponed bool
	due       int64 // earliest time of the next attempt
	done      bool
}

// permitted checks an appended batch against the step's permits and the ledger.
func (w *World) permitted(may *permits, b batch.Batch) error {
	if want := uint64(len(w.file) + len(w.unwritten)); b.Sequence() < want {
		return fmt.Errorf("batch %d is appended, and there are %d", b.Sequence(), want)
	}
	if b.IsCheckpoint() {
		return nil
	}
	if b.HasOffsets() {
		if !may.records {
			return errors.New("records are appended without a publish")
		}
		x, ok, err := b.Settlement()
		if err != nil || !ok {
			return err
		}
		for _, t := range x.Tokens {
			if err := w.settles(may, t.Offset); err != nil {
				return err
			}
		}
		return nil
	}
	entries, err := b.Entries()
	if err != nil {
		return err
	}
	l := w.ledger // updated after each entry of the batch
	l.messages = slices.Clone(l.messages)
	for _, e := range entries {
		if err := w.entry(may, &l, e); err != nil {
			return fmt.Errorf("%+v: %w", e, err)
		}
		l.entry(b.Sequence(), e, may.command != 0)
	}
	return nil
}

// settles uses up the permit for an ack.
func (w *World) settles(may *permits, offset uint64) error {
	i := slices.Index(may.acks, offset)
	if i < 0 {
		return fmt.Errorf("message %d is settled without an ack (S8)", offset)
	}
	may.acks = slices.Delete(slices.Clone(may.acks), i, i+1)
	return nil
}

func (w *World) entry(may *permits, l *ledger, e batch.Entry) error {
	switch e := e.(type) {
	case batch.Settled:
		for _, r := range e.Ranges {
			for o := r.From; o < r.To; o++ {
				if err := w.settled(may, l, e.How, o); err != nil {
					return err
				}
			}
		}
	case batch.Attempt:
		return w.attempt(may, l, e)
	case batch.Dead:
		return w.dead(may, l, e)
	case batch.Group, batch.Command, batch.Verdict, batch.Cursor:
		if may.command == 0 {
			return errors.New("no command requested the entry")
		}
	}
	return nil
}

func (w *World) settled(may *permits, l *ledger, how batch.How, offset uint64) error {
	m := l.messages[offset]
	if m.logged.fate != outstanding {
		return fmt.Errorf("message %d is %s already (S8)", offset, m.logged.fate)
	}
	switch how {
	case batch.SettledAcked:
		return w.settles(may, offset)
	case batch.SettledExpired:
		if !m.expired(w.now) {
			return fmt.Errorf("message %d has not expired", offset)
		}
		if w.holder(offset) != nil {
			return fmt.Errorf("message %d expires while it is claimed", offset)
		}
	case batch.SettledCancelled:
		if may.command != doCancel || offset != may.offset {
			return fmt.Errorf("message %d is cancelled without a command", offset)
		}
	case batch.SettledLost:
		if offset >= max(l.start, may.below) {
			return fmt.Errorf("message %d is lost, and the log begins at %d", offset, l.start)
		}
	case batch.SettledState:
		return errors.New("a state outside of a checkpoint")
	}
	return nil
}

func (w *World) attempt(may *permits, l *ledger, e batch.Attempt) error {
	m := l.messages[e.Offset]
	if e.AppendTime > m.appendTime { // a message that was part of a range may have the time of the range's first
		return fmt.Errorf("the append time of message %d is %d", e.Offset, m.appendTime)
	}
	if (may.command == doRedrive || may.command == doReschedule) && e.Attempts <= m.logged.attempts {
		if may.command == doReschedule && (e.Attempts != m.logged.attempts || e.Offset != may.offset || m.logged.fate != outstanding) {
			return fmt.Errorf("message %d, which is %s after %d attempts, is not to be rescheduled", e.Offset, m.logged.fate, m.logged.attempts)
		}
		return nil
	}
	if m.logged.fate != outstanding {
		return fmt.Errorf("message %d is %s already (S9)", e.Offset, m.logged.fate)
	}
	x, err := w.ends(may, e.Offset)
	if err != nil {
		return err
	}
	if e.Attempts != x.attempt {
		return fmt.Errorf("it was attempt %d", x.attempt)
	}
	if x.postponed != (e.Count == 0) || !e.Retry {
		return fmt.Errorf("message %d must keep its key, and count unless it is postponed: %t (Q2)", e.Offset, x.postponed)
	}
	if limit := w.setup.Settings.MaxAttempts; x.reject || (limit > 0 && e.Attempts >= limit) {
		return fmt.Errorf("message %d is to be a dead letter", e.Offset)
	}
	if e.Due < x.due {
		return fmt.Errorf("it is due at %d, before %d", e.Due, x.due)
	}
	if e.Expires != m.expiresAt() {
		return fmt.Errorf("message %d expires at %d", e.Offset, m.expiresAt())
	}
	return nil
}

// ends uses up the permit for a failed attempt.
func (w *World) ends(may *permits, offset uint64) (ending, error) {
	for i, x := range may.ends {
		if x.offset == offset && !x.done {
			may.ends = slices.Clone(may.ends)
			may.ends[i].done = true
			return x, nil
		}
	}
	return ending{}, fmt.Errorf("the log records a failed attempt of message %d, but this step ended none (S8)", offset)
}

func (w *World) dead(may *permits, l *ledger, e batch.Dead) error {
	m := l.messages[e.Offset]
	if e.Removed != batch.DeadKept {
		if m.logged.fate != dead {
			return fmt.Errorf("message %d is no dead letter: it is %s", e.Offset, m.logged.fate)
		}
		want := map[Kind]batch.DeadRemoved{doRedrive: batch.DeadRedriven, doDiscard: batch.DeadDiscarded, doReset: batch.DeadDiscarded}
		if e.Removed == batch.DeadLost && e.Offset < max(l.start, may.below) {
			return nil
		}
		if want[may.command] != e.Removed {
			return fmt.Errorf("dead letter %d is removed without a command", e.Offset)
		}
		return nil
	}
	if m.logged.fate != outstanding {
		return fmt.Errorf("message %d is %s already (S8)", e.Offset, m.logged.fate)
	}
	if e.Reason == batch.DeadExpired {
		if !w.setup.Settings.DeadExpired || !m.expired(w.now) || w.holder(e.Offset) != nil {
			return fmt.Errorf("message %d has not expired, or is not to be kept", e.Offset)
		}
		return nil
	}
	x, err := w.ends(may, e.Offset)
	if err != nil {
		return err
	}
	if e.Attempts != x.attempt {
		return fmt.Errorf("it was attempt %d", x.attempt)
	}
	limit := w.setup.Settings.MaxAttempts
	if x.postponed || (!x.reject && (limit == 0 || e.Attempts < limit)) || x.reject != (e.Reason == batch.DeadRejected) {
		return fmt.Errorf("it is dead after %d attempts of %d, rejected: %v", e.Attempts, limit, x.reject)
	}
	return nil
}

// missing returns an error if the step did not append everything that it had to.
func (p *permits) missing() error {
	if len(p.acks) > 0 {
		return fmt.Errorf("messages %d were acknowledged, and that is not appended (S9)", p.acks)
	}
	for _, x := range p.ends {
		if !x.done {
			return fmt.Errorf("an attempt of message %d ended, and that is not appended: it is not counted", x.offset)
		}
	}
	return nil
}

// holder returns the live claim on a message, or nil.
func (w *World) holder(offset uint64) *delivery {
	for i := range w.deliveries {
		if h := &w.deliveries[i]; h.live && h.offset == offset {
			return h
		}
	}
	return nil
}

// receive checks that a delivery is allowed, and records its claims.
func (w *World) receive(h group.Hand) error {
	to := w.consumerOf(h.To)
	if to < 0 {
		return errors.New("a message is delivered to a consumer that has left")
	}
	if w.ledger.resetAt >= uint64(w.flushed) {
		return errors.New("a message is delivered before the group's reset is committed")
	}
	for _, it := range h.Items {
		if err := w.checkDelivery(h, it); err != nil {
			return fmt.Errorf("delivery %d of message %d to %s: %w", it.HandOut, it.Offset, w.consumers[to].name, err)
		}
		w.highest = it.HandOut
		w.deliveries = append(w.deliveries, delivery{
			generation: w.cfg.Generation, resets: h.Resets, deliveryID: it.HandOut, offset: it.Offset, attempt: it.Attempt, to: uint8(to), live: true,
			moved:      w.ledger.messages[it.Offset].logged.moved,
			prefetched: it.Prefetched,
			suspect:    w.ledger.messages[it.Offset].logged.crashed,
			deadline:   w.now + int64(w.setup.Settings.AckWait),
		})
		w.noteDelivered(&w.deliveries[len(w.deliveries)-1])
	}
	return nil
}

// checkCredit checks that no consumer exceeds its credit, and that the core has released all unused
// credit.
func (w *World) checkCredit() error {
	for i, c := range w.consumers {
		if has := w.liveOf(i); has > c.credit.most || c.credit.out != has {
			return fmt.Errorf("%s may have %d, has %d, and took credit for %d", c.name, c.credit.most, has, c.credit.out)
		}
	}
	return nil
}

func (w *World) liveOf(consumer int) (n int) {
	for _, h := range w.deliveries {
		if h.live && int(h.to) == consumer {
			n++
		}
	}
	return n
}

func (w *World) checkDelivery(h group.Hand, it group.Handed) error {
	if it.Offset >= uint64(len(w.ledger.messages)) {
		return errors.New("there is no such message")
	}
	m := w.ledger.messages[it.Offset]
	switch {
	case m.sequence >= uint64(w.flushed):
		return errors.New("it is not committed (S4)")
	case it.HandOut <= w.highest:
		return fmt.Errorf("number %d was given before (S8)", w.highest)
	case h.Group != w.ledger.group || h.Resets != w.ledger.resets:
		return fmt.Errorf("of group %d after %d resets, which is %d after %d", h.Group, h.Resets, w.ledger.group, w.ledger.resets)
	case w.ledger.paused:
		return errors.New("the group is paused")
	case m.logged.fate != outstanding:
		return fmt.Errorf("it is %s (S9)", m.logged.fate)
	case m.dueAt() > w.now:
		return fmt.Errorf("it is due in %d us", m.dueAt()-w.now)
	case m.expired(w.now):
		return errors.New("it has expired")
	case it.Attempt != m.logged.attempts+1:
		return fmt.Errorf("it is called attempt %d after %d have ended", it.Attempt, m.logged.attempts)
	case w.setup.StartWindow > 0 && !it.Prefetched && (it.Attempt == w.setup.Settings.MaxAttempts || m.logged.crashed):
		return errors.New("a crash could cost it its last attempt, or a second one, before it starts (Q2)")
	case w.setup.StartWindow > 0 && !it.Prefetched && it.Attempt+1 == w.setup.Settings.MaxAttempts:
		return errors.New("a crash before it starts would leave it only one attempt (Q2)")
	}
	if x := w.holder(it.Offset); x != nil {
		return fmt.Errorf("%s holds it (S8)", w.consumers[x.to].name)
	}
	if by, held := w.keyHeld(it.Offset, false); held {
		return fmt.Errorf("message %d of its key is not done", by)
	}
	return nil
}

// dueAt returns the earliest time at which the message may be delivered.
func (m *message) dueAt() int64 {
	if m.logged.due != 0 || m.logged.attempts > 0 {
		return m.logged.due
	}
	return m.due
}

// keyHeld reports whether another message with the same key is claimed, waits for a retry, or has
// an uncommitted settlement. If maybe is set, it also counts any other uncommitted change to such a
// message.
func (w *World) keyHeld(offset uint64, maybe bool) (by uint64, held bool) {
	key := w.ledger.messages[offset].key
	if key == "" || !w.setup.Settings.OrderByKey {
		return 0, false
	}
	for o, m := range w.ledger.messages {
		if uint64(o) == offset || m.key != key {
			continue
		}
		if w.holder(uint64(o)) != nil || (m.logged.fate == outstanding && m.logged.retry) {
			return uint64(o), true
		}
		// An expired message is not redelivered after a crash, so its key may be free or still
		// held.
		if (w.endsUncommitted(uint64(o)) && !m.expired(w.now)) || (maybe && m.logged.at >= uint64(w.flushed)) {
			return uint64(o), true
		}
	}
	return 0, false
}

// endsUncommitted reports whether a claim on the message in this generation was ended by an entry
// that is not yet flushed.
func (w *World) endsUncommitted(offset uint64) bool {
	return slices.ContainsFunc(w.deliveries, func(h delivery) bool {
		return h.offset == offset && h.generation == w.cfg.Generation && h.resets == w.ledger.resets && h.entry && h.endedAt > uint64(w.flushed)
	})
}

// checkResponse checks a response against its request.
func (w *World) checkResponse(a shard.Answer, cut bool) error {
	if a.To == nil { // the response to an Inspect
		return nil
	}
	id, ok := a.To.(int)
	i := slices.IndexFunc(w.requests, func(x request) bool { return x.id == id })
	if !ok || i < 0 {
		return fmt.Errorf("a response without a request, or a second one: %+v", a)
	}
	x := w.requests[i]
	w.requests = slices.Delete(slices.Clone(w.requests), i, i+1)
	if a.Err != nil {
		if cut || x.refused || (x.fails && x.what == doPair) {
			return nil
		}
		return fmt.Errorf("%s is refused: %w", kindNames[x.what], a.Err)
	}
	if x.refused {
		return fmt.Errorf("%s is accepted, want it refused", kindNames[x.what])
	}
	if x.dependsOn > uint64(w.flushed) {
		return fmt.Errorf("%s has a response that depends on unflushed batches (S9)", kindNames[x.what])
	}
	if (len(a.Failed) > 0) != x.fails {
		return fmt.Errorf("%s: refused are %v, and it should be: %v", kindNames[x.what], a.Failed, x.fails)
	}
	return nil
}
