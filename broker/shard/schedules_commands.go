// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"margay.dev/broker/internal/clock/timetable"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// A page of schedules ends at either bound.
const (
	maxSchedulePage      = 1000
	maxSchedulePageBytes = 1 << 20
)

// ScheduleOp is the operation of a [ChangeSchedule]. The numbers are those of the wire protocol.
type ScheduleOp uint8

// The operations on a schedule.
const (
	ScheduleCreate ScheduleOp = iota + 1 // a conflict if it exists, and differs in a given setting
	ScheduleUpdate
	ScheduleSet // create or update
	SchedulePause
	ScheduleResume
	ScheduleRun // push its message now, in addition to its ticks
	ScheduleDelete
)

// ScheduleInfo describes a schedule. Times are in us.
type ScheduleInfo struct {
	Name     string
	Paused   bool
	Next     int64  // the next tick; 0 if there is none
	Last     int64  // the latest tick that was pushed; 0 for none
	Ticks    uint64 // how many were pushed
	Problem  string // why ticks cannot be pushed, or empty
	Settings batch.ScheduleSettings
}

// ScheduleDone is the result of a [ChangeSchedule].
type ScheduleDone struct {
	Created, Changed bool
	Schedule         ScheduleInfo // after the command, or before a deletion or a run
}

// SchedulePage is the result of a [ListSchedules].
type SchedulePage struct {
	Schedules []ScheduleInfo
	More      bool // schedules follow the last one
}

// ChangeSchedule applies a command to a schedule.
type ChangeSchedule struct {
	Op       ScheduleOp
	Name     string
	Settings batch.ScheduleSettings // settings of a create, update or set; the core owns them
	Keep     batch.ScheduleFields   // fields of Settings that an update ignores
	Limits   batch.Limits           // limits on the message that results from Keep
	Producer uint64                 // random and not 0; the id of a schedule that is created
	Request  [16]byte               // the same in each retry
	// Denial, unless nil, is the error of a create, update or set that would store other settings.
	Denial *code.Error
	To     any

	// Done is set by the core, and is valid if the response has no error. The offset of a run's message is
	// in [Answer.Ack].
	Done ScheduleDone
}

// ListSchedules describes schedules in the order of their names. The response waits until the state that
// it saw is committed.
type ListSchedules struct {
	Name  string // only this schedule, which must exist
	After string
	Limit int // 0 for as many as fit a page
	// Visible, unless nil, selects the names to list.
	Visible func(name string) bool
	To      any

	// Page is set by the core, and is valid if the response has no error.
	Page SchedulePage
}

func (*ChangeSchedule) shardEvent() {}
func (*ListSchedules) shardEvent()  {}

// change applies a command. Every response waits for the pending batches, which it may depend on.
func (t *schedules) change(now int64, ev *ChangeSchedule, eff *Effects) {
	t.pushBeforeRequest(now, eff)
	if t.repeated(now, ev, eff) {
		return
	}
	was, known := t.get(ev.Name)
	err := t.admit(ev, known)
	switch {
	case err != nil:
	case ev.Op == ScheduleRun:
		if err = t.run(now, ev, &was.value, eff); err == nil {
			return // the publish responds
		}
	default:
		err = t.store(now, ev, was.value.Schedule, known, eff)
	}
	if err != nil && ev.Op != ScheduleRun { // a run's id is the application's, which may use it again
		err = t.verdicts.refuseCommand(now, ev.Request, err, eff)
	}
	t.replies.respondAfterPending(Answer{To: ev.To, Err: err}, eff)
}

func (t *schedules) admit(ev *ChangeSchedule, known bool) *code.Error {
	switch {
	case t.log.lost != nil:
		return t.log.lost
	case t.log.readOnly != nil && (!known || ev.Op != ScheduleRun): // a run is a publish, and may be a retry
		return t.log.readOnly
	case known:
		return nil
	case ev.Op != ScheduleCreate && ev.Op != ScheduleSet:
		return errNoSchedule(ev.Name)
	case t.cfg.Importing:
		return t.cfg.checkWriter()
	case !t.cfg.KeepUnsettled:
		// Other logs can gain shards, which would change the shard of a name, or lose their files.
		return code.New(code.BadRequest, "only a queue (a log with keep unsettled) can have schedules")
	case namesOf(t).Len() >= t.cfg.MaxSchedules:
		return code.New(code.TooMany, "the shard has reached its limit of %d schedules: delete one, or use a queue that was created with more shards", t.cfg.MaxSchedules).
			With(code.DetailLimit, uint64(t.cfg.MaxSchedules))
	}
	return nil
}

func errNoSchedule(name string) *code.Error {
	return code.New(code.NotFound, "the queue has no schedule %q", name)
}

// run pushes a schedule's message as an ordinary publish, which leaves its ticks as they are.
func (t *schedules) run(now int64, ev *ChangeSchedule, s *schedule, eff *Effects) *code.Error {
	if t.log.hold.active {
		return errHeld("run a schedule")
	}
	at := time.UnixMilli(t.log.at(now) / 1000).UTC()
	if zone, err := t.zone(s.Settings.Zone); err == nil {
		at = at.In(zone)
	}
	builder, _ := scheduleMessage(s.Name, &s.Settings, at, ev.Request[:], batch.Limits{}) // checked when it was stored
	b, _ := builder.Build(0, 0, batch.None)
	if err := t.charge(b.Size()); err != nil {
		return err
	}
	ev.Done = ScheduleDone{Changed: true, Schedule: t.describe(now, s)}
	t.records.publish(now, &Publish{Batch: b, To: ev.To}, eff)
	return nil
}

func (t *schedules) charge(size int) *code.Error {
	if t.cfg.Charge == nil {
		return nil
	}
	return t.cfg.Charge(size)
}

// store applies a command, and logs its result.
func (t *schedules) store(now int64, ev *ChangeSchedule, was batch.Schedule, known bool, eff *Effects) *code.Error {
	is, err := was, (*code.Error)(nil)
	changed := true
	switch ev.Op {
	case SchedulePause:
		changed = !was.Paused
		is.Paused = true
	case ScheduleResume:
		changed = was.Paused
		if changed {
			err = t.resume(now, &is)
		}
	case ScheduleDelete:
		is = batch.Schedule{ID: was.ID, Name: was.Name, Removed: true}
	default:
		if err := interpret(ev, &was.Settings); err != nil {
			return err
		}
		differences := differingSettings(&was.Settings, &ev.Settings)
		changed = !known || len(differences) > 0
		if changed {
			err = t.configure(now, ev, &is, known, differences)
		}
	}
	if err != nil {
		return err
	}
	ev.Done = ScheduleDone{Created: !known, Changed: changed}
	if err := t.logChange(now, ev, &is, eff); err != nil {
		return err
	}
	result, _ := t.newest(ev.Name) // after a deletion, this has the previous value
	ev.Done.Schedule = t.describe(now, &result.value)
	return nil
}

// interpret brings a command's settings into the form in which they are compared and stored. stored is zero
// for a new schedule.
func interpret(ev *ChangeSchedule, stored *batch.ScheduleSettings) *code.Error {
	s := &ev.Settings
	if ev.Keep != 0 {
		s.CopyFields(ev.Keep, stored)
		// The value of one update and the headers of another may be too large together.
		if err := CheckScheduleMessage(ev.Name, s, ev.Limits); err != nil {
			return err
		}
	}
	if ev.Op == ScheduleCreate { // an operator may have changed what the application omits
		if s.Cron != "" {
			s.Zone = cmp.Or(s.Zone, stored.Zone)
		}
		s.TTL = cmp.Or(s.TTL, stored.TTL)
		s.Priority = cmp.Or(s.Priority, stored.Priority)
		if len(s.Headers) == 0 {
			s.Headers = stored.Headers
		}
	}
	if plainCron(s) == plainCron(stored) {
		return nil // declaring it again must neither fail nor change its ticks, whichever release stored it
	}
	respelled, err := timetable.Respell(s.Cron)
	if err != nil {
		return code.New(code.BadRequest, "%w", err)
	}
	s.Cron = respelled
	return nil
}

// resume unpauses a schedule, and skips the ticks of the pause. An interval keeps its phase.
func (t *schedules) resume(now int64, s *batch.Schedule) *code.Error {
	if t.log.hold.active {
		return errHeld("resume a schedule")
	}
	ticks, err := t.timetable(&s.Settings)
	if err != nil {
		return code.New(code.BadRequest, "%w", err)
	}
	if skipped, ok := ticks.Latest(afterOf(s), time.UnixMicro(t.log.at(now))); ok {
		setAfter(s, skipped)
	}
	s.Paused = false
	return nil
}

// configure gives a new or existing schedule other settings.
func (t *schedules) configure(now int64, ev *ChangeSchedule, s *batch.Schedule, known bool, differences []string) *code.Error {
	growth := scheduleSize(ev.Name, &ev.Settings)
	if known {
		growth -= scheduleSize(s.Name, &s.Settings)
	}
	// Invalid settings come first, because no retry or update would help.
	start, err := t.start(now, &ev.Settings)
	err = cmp.Or(err, CheckScheduleMessage(ev.Name, &ev.Settings, batch.Limits{}))
	switch {
	case err != nil:
		return err
	case known && ev.Op == ScheduleCreate:
		return code.New(code.Conflict, "schedule %q already exists with different settings: %s", ev.Name, strings.Join(differences, "; "))
	case ev.Denial != nil:
		return ev.Denial
	case t.log.hold.active:
		return errHeld("store a schedule")
	case t.log.full:
		return code.New(code.StorageFull, "storage is full: free space to store a schedule")
	case t.bytes+growth > MaxScheduleBytes:
		return code.New(code.TooMany, "the shard holds %d bytes of schedules, and this one would exceed the limit", t.bytes).
			With(code.DetailLimit, MaxScheduleBytes)
	}
	if err := t.charge(ev.Settings.Size()); err != nil {
		return err
	}
	if !known {
		*s = batch.Schedule{ID: ev.Producer, Name: ev.Name}
	}
	switch {
	case sameTimetable(&s.Settings, &ev.Settings): // a new message alone must not drop a tick that is owed
	case known && ev.Settings.Every != 0:
		// The interval counts from the last tick, or else changes that keep coming would prevent every tick.
		// If it has passed, the tick is due now, and not at a time before the change.
		s.After = max(s.After, start.UnixMicro()-int64(ev.Settings.Every))
	default:
		setAfter(s, start)
	}
	s.Settings = ev.Settings
	return nil
}

// start checks a timetable, and returns the time after which its ticks begin. No tick that was pushed is
// later than that.
func (t *schedules) start(now int64, s *batch.ScheduleSettings) (time.Time, *code.Error) {
	start := time.UnixMilli(t.log.at(now) / 1000).UTC()
	if err := timetable.Check(specOf(s), t.zone, start); err != nil {
		return start, code.New(code.BadRequest, "%w", err)
	}
	zone, _ := t.zone(s.Zone) // the check has loaded it
	return start.In(zone), nil
}

func sameTimetable(a, b *batch.ScheduleSettings) bool {
	return plainCron(a) == plainCron(b) && a.Every == b.Every && cmp.Or(a.Zone, "UTC") == cmp.Or(b.Zone, "UTC")
}

// plainCron returns the cron expression with one space between its fields.
func plainCron(s *batch.ScheduleSettings) string { return strings.Join(strings.Fields(s.Cron), " ") }

// sortedHeaders returns the header section in the order of its keys. Clients take headers from maps, whose
// order may differ at each start of an application.
func sortedHeaders(s *batch.ScheduleSettings) []byte {
	headers, err := batch.ParseHeaders(s.Headers, nil)
	if err != nil {
		return s.Headers // it differs from any that is stored, and is then refused
	}
	slices.SortStableFunc(headers, func(a, b batch.Header) int { return strings.Compare(a.Key, b.Key) })
	return batch.AppendHeaders(nil, headers)
}

// SameScheduleContents reports whether two schedules have the same value and headers.
func SameScheduleContents(a, b *batch.ScheduleSettings) bool {
	return bytes.Equal(a.Value, b.Value) && bytes.Equal(sortedHeaders(a), sortedHeaders(b))
}

// differingSettings describes each setting that differs.
func differingSettings(have, want *batch.ScheduleSettings) (differences []string) {
	note := func(name string, have, want any) {
		if have != want {
			differences = append(differences, fmt.Sprintf("%s is %.80q, not %.80q", name, fmt.Sprint(have), fmt.Sprint(want)))
		}
	}
	duration := func(us uint64) time.Duration { return time.Duration(us) * time.Microsecond }
	note("cron", plainCron(have), plainCron(want))
	note("zone", cmp.Or(have.Zone, "UTC"), cmp.Or(want.Zone, "UTC"))
	note("every", duration(have.Every), duration(want.Every))
	note("ttl", duration(have.TTL), duration(want.TTL))
	note("priority", have.Priority, want.Priority)
	if !bytes.Equal(sortedHeaders(have), sortedHeaders(want)) {
		differences = append(differences, "the headers differ")
	}
	if !bytes.Equal(have.Value, want.Value) {
		differences = append(differences, "the value differs")
	}
	return differences
}

func (t *schedules) list(now int64, ev *ListSchedules, eff *Effects) {
	err := t.log.lost
	if ev.Name == "" {
		t.fillPage(now, ev)
	} else if is, ok := t.get(ev.Name); ok {
		ev.Page.Schedules = []ScheduleInfo{t.describe(now, &is.value)}
	} else {
		err = cmp.Or(err, errNoSchedule(ev.Name))
	}
	t.replies.respondAfterPending(Answer{To: ev.To, Err: err}, eff)
}

func (t *schedules) fillPage(now int64, ev *ListSchedules) {
	page, size := &ev.Page, int64(0)
	limit := min(cmp.Or(ev.Limit, maxSchedulePage), maxSchedulePage)
	namesOf(t).Ascend(ev.After, func(name string, _ struct{}) bool {
		if name == ev.After || (ev.Visible != nil && !ev.Visible(name)) {
			return true
		}
		if len(page.Schedules) == limit || size >= maxSchedulePageBytes {
			page.More = true
			return false
		}
		is, _ := t.get(name)
		page.Schedules = append(page.Schedules, t.describe(now, &is.value))
		size += scheduleSize(name, &is.value.Settings)
		return true
	})
}

func (t *schedules) describe(now int64, s *schedule) ScheduleInfo {
	info := ScheduleInfo{
		Name: s.Name, Paused: s.Paused, Next: s.next, Last: s.Last, Ticks: s.Ticks, Problem: s.problem, Settings: s.Settings,
	}
	switch {
	case s.next == 0:
	case t.log.hold.active:
		info.Problem = errHeld("push a tick").Message
	case s.next > t.log.at(now):
	case t.log.full:
		info.Problem = "storage is full"
	case t.refusal != nil:
		info.Problem = t.refusal.Message
	}
	return info
}
