// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"bytes"
	"maps"
	"slices"
	"time"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// Limits on a shard's last wills, all of which are copied into every checkpoint.
const (
	MaxLasts     = 10_000
	MaxLastBytes = 16 << 20

	lastRetry = time.Second // retry delay after a last will could not be written
)

// SetLast stores a last will: a record to publish if its session ends without closing. It replaces
// the session's previous one.
type SetLast struct {
	ID    uint64 // session ID, also the batch's producer ID
	Grace time.Duration
	Batch batch.Batch // one record, as a producer sends it; the core owns it
	To    any
	// OverQuota, if set, refuses a new or changed will. An unchanged will is still renewed, because
	// it would otherwise be published while its client is connected.
	OverQuota *code.Error
}

// ClearLast removes a last will without publishing it. It succeeds if there is none.
type ClearLast struct {
	ID uint64
	To any
}

// LastAlive reports that a session is still connected after the shard reopened, which cancels its
// grace period.
type LastAlive struct{ ID uint64 }

// ConnectionLost reports that a session ended without closing, which publishes its last will.
type ConnectionLost struct{ ID uint64 }

// Time runs the timers that are due; see [Core.Next].
type Time struct{}

func (*SetLast) shardEvent()       {}
func (*ClearLast) shardEvent()     {}
func (LastAlive) shardEvent()      {}
func (ConnectionLost) shardEvent() {}
func (Time) shardEvent()           {}

// last is a stored last will.
type last struct {
	grace time.Duration
	batch batch.Batch
	// ended is set in a pending removal if the session is gone. The will is then due if the removal is
	// rolled back.
	ended bool
}

// lasts is a shard's table of last wills. The published batch itself removes the entry, by its
// producer ID, so a will is published exactly once even across a crash.
type lasts struct {
	env
	table[uint64, last]
	records appender

	max   int
	bytes int // size of the newest versions
	// silent maps sessions not seen since the shard opened to the end of their grace period (us),
	// or to 0 if that has not started.
	silent map[uint64]int64
	next   int64 // the earliest of silent; 1 when a grace has not begun, 0 for none
}

// appender appends records without admitting them first.
type appender interface {
	appendRecords(now int64, p *Publish, x accepted, eff *Effects)
}

func newLasts(e env, records appender) lasts {
	return lasts{
		env: e, table: newTable[uint64, last](), records: records,
		max: e.cfg.MaxLasts, silent: map[uint64]int64{},
	}
}

// setLast registers a last will, unless its batch would pass for the tick of a schedule.
func (c *Core) setLast(now int64, ev *SetLast, eff *Effects) {
	if err := c.schedules.checkProducer(ev.ID); err != nil {
		c.replies.respondAfterPending(Answer{To: ev.To, Err: err}, eff)
		return
	}
	c.lasts.register(now, ev, eff)
}

func (t *lasts) register(now int64, ev *SetLast, eff *Effects) {
	if err := t.admit(ev); err != nil {
		eff.Answers = append(eff.Answers, Answer{To: ev.To, Err: err})
		return
	}
	if was, ok := t.get(ev.ID); ok && was.value.grace == ev.Grace && bytes.Equal(was.value.batch, ev.Batch) {
		t.alive(ev.ID)
		t.replies.respondAfter(was.sequence, Answer{To: ev.To}, eff) // unchanged after a reconnection
		return
	}
	if t.log.readOnly != nil {
		eff.Answers = append(eff.Answers, Answer{To: ev.To, Err: t.log.readOnly})
		return
	}
	if err := t.cfg.checkWriter(); err != nil {
		eff.Answers = append(eff.Answers, Answer{To: ev.To, Err: err})
		return
	}
	if ev.OverQuota != nil {
		eff.Answers = append(eff.Answers, Answer{To: ev.To, Err: ev.OverQuota})
		return
	}
	t.alive(ev.ID)
	sequence, _ := t.log.beginControl(now, int64(ev.Batch.Size())+entrySize, eff)
	is := last{grace: ev.Grace, batch: ev.Batch}
	t.set(sequence, ev.ID, is)
	t.log.control(now, eff, is.entry(ev.ID))
	t.replies.respondAfter(sequence, Answer{To: ev.To}, eff)
}

// admit enforces the limits on last wills. Replacing one does not count towards their number.
func (t *lasts) admit(ev *SetLast) *code.Error {
	was, known := t.get(ev.ID)
	size := len(ev.Batch)
	switch {
	case t.log.lost != nil:
		return t.log.lost
	case t.log.closed():
		return t.log.checkOpen()
	case t.log.full:
		return code.New(code.StorageFull, "storage is full: free space to resume publishing")
	case size > batch.MaxLast:
		return code.New(code.TooLarge, "a last will of %d bytes exceeds the size limit", size).With(code.DetailLimit, batch.MaxLast)
	case !known && t.len() >= t.max:
		return code.New(code.TooMany, "the shard has reached its limit of %d last wills", t.len()).With(code.DetailLimit, uint64(t.max))
	case t.bytes-len(was.value.batch)+size > MaxLastBytes:
		return code.New(code.TooMany, "the shard holds %d bytes of last wills, and another would exceed the limit", t.bytes).With(code.DetailLimit, MaxLastBytes)
	}
	return nil
}

func (t *lasts) unregister(now int64, ev *ClearLast, eff *Effects) {
	if t.log.lost != nil {
		eff.Answers = append(eff.Answers, Answer{To: ev.To, Err: t.log.lost})
		return
	}
	t.alive(ev.ID)
	if _, ok := t.get(ev.ID); !ok {
		if v, known := t.newest(ev.ID); known {
			t.replies.respondAfter(v.sequence, Answer{To: ev.To}, eff)
			return
		}
		eff.Answers = append(eff.Answers, Answer{To: ev.To})
		return
	}
	// No one repeats the report of a clean close. Refusing it would publish the will after a reopening.
	if t.log.readOnly != nil && ev.To != nil {
		eff.Answers = append(eff.Answers, Answer{To: ev.To, Err: t.log.readOnly})
		return
	}
	sequence, _ := t.log.beginControl(now, entrySize, eff)
	t.unset(sequence, ev.ID, false)
	t.log.control(now, eff, batch.Last{ID: ev.ID, Removed: true})
	t.replies.respondAfter(sequence, Answer{To: ev.To}, eff)
}

// publish appends a session's last will, which removes it from the table.
func (t *lasts) publish(now int64, id uint64, eff *Effects) {
	is, ok := t.get(id)
	if row := t.versions()[id]; !ok && len(row) > 0 { // the session has cleared its will, but that write may fail
		row[len(row)-1].value.ended = true
	}
	if !ok || t.log.lost != nil {
		return
	}
	if t.log.full || t.log.readOnly != nil || t.log.checkHeld(is.value.batch) != nil {
		t.wait(id, now+lastRetry.Microseconds())
		return
	}
	t.alive(id)
	// Appending modifies the batch, and a rollback needs the original.
	t.records.appendRecords(now, &Publish{Batch: bytes.Clone(is.value.batch)}, accepted{}, eff)
	eff.LastsPublished++
}

// endedBy reports whether b is a session's last will, and removes its entry if so.
func (t *lasts) endedBy(b batch.Batch) bool {
	is, ok := t.get(b.ProducerID())
	if !ok || !bytes.Equal(is.value.batch.Produced(), b.Produced()) {
		return false
	}
	t.unset(b.Sequence(), b.ProducerID(), true)
	return true
}

// publishOverdue starts the grace periods of silent sessions and publishes the wills whose grace has
// ended.
func (t *lasts) publishOverdue(now int64, eff *Effects) {
	for _, id := range slices.Sorted(maps.Keys(t.silent)) {
		due := t.silent[id]
		switch {
		case due == 0:
			is, _ := t.get(id)
			t.silent[id] = now + is.value.grace.Microseconds()
		case due <= now:
			t.publish(now, id, eff)
		}
	}
	t.plan()
}

// allSilent marks every session as not seen since the shard opened.
func (t *lasts) allSilent() {
	for id := range t.versions() {
		t.silent[id] = 0
		t.next = 1
	}
}

func (t *lasts) alive(id uint64) { delete(t.silent, id) }

func (t *lasts) wait(id uint64, due int64) {
	t.silent[id] = due
	if t.next == 0 || due < t.next {
		t.next = due
	}
}

// plan recomputes t.next.
func (t *lasts) plan() {
	t.next = 0
	for id, due := range t.silent {
		if _, ok := t.get(id); !ok {
			delete(t.silent, id)
			continue
		}
		if due = max(due, 1); t.next == 0 || due < t.next {
			t.next = due
		}
	}
}

func (t *lasts) set(sequence, id uint64, is last) {
	was, _ := t.get(id)
	t.bytes += len(is.batch) - len(was.value.batch)
	t.put(sequence, id, is)
}

func (t *lasts) unset(sequence, id uint64, ended bool) {
	if was, ok := t.get(id); ok {
		t.bytes -= len(was.value.batch)
		was.value.ended = ended
		t.remove(sequence, id, was.value)
	}
}

// cut rolls back the batches from sequence at onwards. A will that returns although its session is gone
// is published at again (us).
func (t *lasts) cut(at uint64, again int64) {
	for _, p := range t.uncommitted() {
		if v, _ := t.newest(p.key); v.value.ended && v.sequence >= at {
			t.wait(p.key, again)
		}
	}
	t.table.cut(at)
	t.bytes = 0
	for id := range t.versions() {
		if v, ok := t.get(id); ok {
			t.bytes += len(v.value.batch)
		}
	}
}

func (x *last) entry(id uint64) batch.Last { return batch.Last{ID: id, Grace: x.grace, Batch: x.batch} }

// replay applies a last-will entry read from the log.
func (t *lasts) replay(sequence uint64, e batch.Last) error {
	if e.Removed {
		t.unset(sequence, e.ID, false)
		return nil
	}
	b, err := batch.CheckProduced(e.Batch, batch.Limits{}) // it will be appended
	if err != nil {
		return err
	}
	t.set(sequence, e.ID, last{grace: e.Grace, batch: b})
	return nil
}

// entries returns the current state as control entries, in order.
func (t *lasts) entries() []batch.Entry {
	var out []batch.Entry
	for _, id := range t.keys() {
		if v, ok := t.get(id); ok {
			out = append(out, v.value.entry(id))
		}
	}
	return out
}
