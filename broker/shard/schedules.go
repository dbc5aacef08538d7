// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"fmt"
	"time"

	"github.com/tidwall/btree"

	"margay.dev/broker/internal/clock/timetable"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// Limits on a shard's schedules, all of which are copied into every checkpoint.
const (
	MaxSchedules     = 100_000
	MaxScheduleBytes = 32 << 20

	// maxPendingTicks bounds the uncommitted ticks. If all schedules are due at midnight, they alternate
	// with publishes, and no write exceeds 16 MiB.
	maxPendingTicks = 256
)

// schedule is a stored schedule and its next tick.
type schedule struct {
	batch.Schedule
	next    int64  // the first tick that is owed (us), by this broker's zone data; 0 for none
	problem string // why this broker cannot compute next
}

// dueSchedule is an element of [schedules.due].
type dueSchedule struct {
	next int64
	name string
}

func (a dueSchedule) before(b dueSchedule) bool {
	return a.next < b.next || (a.next == b.next && a.name < b.name)
}

// schedules is a shard's table of schedules. It pushes their ticks by these rules (Q11):
//
//  1. A tick is a record batch with the schedule's id as its producer id. That batch alone advances the
//     schedule, on a replay too. A crash, a rollback or a failover therefore keeps both the message and
//     the progress, or neither.
//  2. A tick is pushed once the shard's time has reached it, and never while that time is held.
//  3. If several ticks of a schedule are owed, only the latest is pushed.
//  4. A tick that cannot be stored, for lack of space or quota, stays owed.
//  5. Ticks that are due are pushed before a publish or a command of the same time.
type schedules struct {
	env
	table[string, schedule]
	records publisher
	queue   *groupDriver

	// The fields below index the newest version of each schedule.
	byID  map[uint64]string
	names nameSet
	due   *dueTree // those with a next tick; nil until there is one
	first int64    // the earliest in due, or 0
	bytes int64

	replaying bool        // next is not computed, because a later batch may replace it
	refusal   *code.Error // why the size limit or the quota refused the last tick, or nil
	retryAt   int64       // when to try that tick again (us)
	queueFull bool        // the refusal is the size limit's
}

// publisher appends records, with or without admitting them first.
type publisher interface {
	appender
	publish(now int64, p *Publish, eff *Effects)
}

func newSchedules(e env, records publisher, queue *groupDriver) *schedules {
	return &schedules{env: e, table: newTable[string, schedule](), records: records, queue: queue, byID: map[uint64]string{}}
}

// nextAt returns when a tick can next be pushed (us), or 0 if none can until another event.
func (t *schedules) nextAt() int64 {
	switch {
	case t.first == 0, t.log.refusal() != nil, t.log.full, len(t.uncommitted()) >= maxPendingTicks:
		return 0
	case t.log.hold.active: // a tick by the held time would be followed by a second one after the jump
		return 0
	}
	return max(t.first, t.retryAt)
}

// pushDue pushes the ticks that are due, the longest overdue first.
func (t *schedules) pushDue(now int64, eff *Effects) {
	for at := t.nextAt(); at != 0 && at <= t.log.at(now); at = t.nextAt() {
		first, _ := dueOf(t).Min()
		is, _ := t.get(first.name)
		t.push(now, &is.value, eff)
	}
}

// pushBeforeRequest is like pushDue, but does not pause for a full queue. Publishes would otherwise take all the
// space that becomes free, and starve the ticks.
func (t *schedules) pushBeforeRequest(now int64, eff *Effects) {
	if t.queueFull {
		t.retryAt = 0
	}
	t.pushDue(now, eff)
}

// push appends the latest tick that a schedule owes. It must owe one.
func (t *schedules) push(now int64, s *schedule, eff *Effects) {
	at := t.log.at(now)
	ticks, _ := t.timetable(&s.Settings) // next was computed from it
	tick, _ := ticks.Latest(afterOf(&s.Schedule), time.UnixMicro(at))
	message := s.Settings
	message.TTL = remainingTTL(message.TTL, at-tick.UnixMicro())
	builder, _ := scheduleMessage(s.Name, &message, tick, nil, batch.Limits{}) // checked when it was stored
	b, _ := builder.Build(s.ID, s.Ticks+1, batch.None)
	t.refusal = t.queue.checkFill(now, eff)
	t.queueFull = t.refusal != nil
	if !t.queueFull {
		t.refusal = t.charge(b.Size())
	}
	if t.refusal != nil {
		t.retryAt = at + max(t.refusal.RetryAfter, time.Millisecond).Microseconds()
		return
	}
	t.records.appendRecords(now, &Publish{Batch: b}, accepted{}, eff)
	// With weaker acks, a consumer could get a tick that the next leader lacks and pushes again.
	t.log.durable.strict = t.log.length
	eff.Ticks++
}

// remainingTTL returns the TTL of a tick that is pushed late (us). A schedule's TTL counts from the tick, and a
// record's from its append. A tick that has expired is still pushed, because that advances its schedule, and
// lets groups count it or keep it as a dead letter.
func remainingTTL(ttl uint64, late int64) uint64 {
	if ttl == 0 {
		return 0
	}
	return uint64(max(int64(ttl)-late, 1)) // zero would mean no expiry
}

// advancedBy reports whether b is a tick, and advances its schedule if so.
func (t *schedules) advancedBy(b batch.Batch) bool {
	name, ok := t.byID[b.ProducerID()]
	if !ok {
		return false
	}
	is, _ := t.get(name)
	s := is.value.Schedule
	tick := tickOf(b)
	setAfter(&s, tick)
	s.Last = tick.UnixMicro()
	s.Ticks = b.ProducerSequence()
	t.set(b.Sequence(), s)
	return true
}

// checkProducer refuses a client's batch that would pass for a tick. Every reader can see the id.
func (t *schedules) checkProducer(id uint64) *code.Error {
	if _, taken := t.byID[id]; taken {
		return code.New(code.Conflict, "producer id %x belongs to a schedule", id)
	}
	return nil
}

func afterOf(s *batch.Schedule) time.Time {
	return time.UnixMicro(s.After).In(time.FixedZone("", int(s.AfterOffset)))
}

func setAfter(s *batch.Schedule, after time.Time) {
	_, offset := after.Zone()
	s.After = after.UnixMicro()
	s.AfterOffset = int64(offset)
}

func (t *schedules) timetable(s *batch.ScheduleSettings) (timetable.Timetable, error) {
	return timetable.Parse(specOf(s), t.zone)
}

func specOf(s *batch.ScheduleSettings) timetable.Spec {
	return timetable.Spec{Cron: s.Cron, Zone: s.Zone, Every: time.Duration(s.Every) * time.Microsecond}
}

// zone returns the time zone with a name. The empty name means UTC.
func (t *schedules) zone(name string) (*time.Location, error) {
	switch {
	case name == "":
		return time.UTC, nil
	case t.cfg.Zone == nil:
		return nil, fmt.Errorf("time zone %.80q is unknown", name)
	}
	return t.cfg.Zone(name)
}

// plan computes a schedule's next tick. A zone that only an earlier leader knew stops that schedule,
// and not the shard.
func (t *schedules) plan(e batch.Schedule) schedule {
	s := schedule{Schedule: e}
	if e.Paused || t.replaying {
		return s
	}
	ticks, err := t.timetable(&e.Settings)
	if err != nil {
		s.problem = fmt.Sprintf("broker %s cannot compute the next tick: %v", t.cfg.Node, err)
		return s
	}
	if next, ok := ticks.Next(afterOf(&s.Schedule)); ok {
		s.next = next.UnixMicro()
	}
	return s
}

// set applies an entry of the batch at sequence.
func (t *schedules) set(sequence uint64, e batch.Schedule) {
	t.unindex(e.Name)
	if !e.Removed {
		t.put(sequence, e.Name, t.plan(e))
	} else if was, ok := t.get(e.Name); ok {
		t.remove(sequence, e.Name, was.value)
	}
	t.index(e.Name)
}

func (t *schedules) index(name string) {
	is, ok := t.get(name)
	if !ok {
		return
	}
	t.byID[is.value.ID] = name
	namesOf(t).Set(name, struct{}{})
	t.bytes += scheduleSize(name, &is.value.Settings)
	if is.value.next == 0 {
		return
	}
	if t.due == nil {
		t.due = (*dueTree)(btree.NewBTreeGOptions(dueSchedule.before, btree.Options{NoLocks: true}))
	}
	dueOf(t).Set(dueSchedule{is.value.next, name})
	t.noteFirst()
}

func (t *schedules) unindex(name string) {
	is, ok := t.get(name)
	if !ok {
		return
	}
	delete(t.byID, is.value.ID)
	namesOf(t).Delete(name)
	t.bytes -= scheduleSize(name, &is.value.Settings)
	if is.value.next != 0 {
		dueOf(t).Delete(dueSchedule{is.value.next, name})
		t.noteFirst()
	}
}

func (t *schedules) noteFirst() {
	first, _ := dueOf(t).Min()
	t.first = first.next
}

func scheduleSize(name string, s *batch.ScheduleSettings) int64 { return int64(len(name) + s.Size()) }

// cut rolls back the batches from sequence at onwards. Their ticks are owed again.
func (t *schedules) cut(at uint64) {
	changed := map[string]bool{}
	for _, p := range t.uncommitted() {
		if p.sequence >= at && !changed[p.key] {
			changed[p.key] = true
			t.unindex(p.key)
		}
	}
	t.table.cut(at)
	for name := range changed {
		t.index(name)
	}
}

// replay applies a schedule entry read from the log.
func (t *schedules) replay(sequence uint64, e batch.Schedule) {
	t.replaying = true
	t.set(sequence, e)
}

// recovered ends a replay, after which each schedule has one version.
func (t *schedules) recovered() {
	t.replaying = false
	for name, row := range t.versions() {
		t.unindex(name)
		row[0].value = t.plan(row[0].value.Schedule)
		t.index(name)
	}
}

// entries returns the current state as control entries, in order.
func (t *schedules) entries() []batch.Entry {
	out := make([]batch.Entry, 0, namesOf(t).Len())
	namesOf(t).Scan(func(name string, _ struct{}) bool {
		is, _ := t.get(name)
		out = append(out, is.value.Schedule)
		return true
	})
	return out
}

// TickOwed reports whether a schedule's tick is due at now (us), even if it cannot be stored.
func (c *Core) TickOwed(now int64) bool { return c.schedules.first != 0 && c.schedules.first <= now }
