// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"crypto/sha256"
	"iter"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// Schedule is a handle for a schedule of a queue, which need not exist yet. The broker pushes a
// schedule's message at each tick, exactly once and never early, without any client. If it has missed
// several ticks, it pushes only the latest.
//
//	_, err := c.Queue("reports").Schedule("nightly").Create(ctx, client.ScheduleConfig{
//		Cron: "0 3 * * *", Zone: "Europe/Berlin", Value: []byte("daily"),
//	})
//
// The key of each message is the schedule's name, and every method but [Schedule.Info] needs the grant to
// publish that key. Creating, changing, pausing, resuming or deleting a schedule also needs the grant to manage
// the queue. Declaring one that exists with the same settings does not.
//
// [Record.Tick] returns the schedule and the tick of a message. A Schedule is safe for concurrent use.
type Schedule struct {
	q    *Queue
	name string
}

// Schedule returns a handle for the named schedule.
func (q *Queue) Schedule(name string) *Schedule { return &Schedule{q, name} }

// Name returns the schedule's name.
func (s *Schedule) Name() string { return s.name }

// ScheduleConfig holds a schedule's settings. Exactly one of Cron and Every is required. All settings
// together are at most 64 KiB.
type ScheduleConfig struct {
	// Cron is a cron expression of five fields, or of six with the seconds first, or a name such as @daily.
	// The broker may store it in another spelling, such as "0 * * * *" for "*/60 * * * *".
	Cron string
	// Zone is the IANA time zone of Cron. The default is UTC. A time that a change of daylight saving time
	// skips runs at the change, and one that it repeats runs the first time. An expression that matches
	// every hour keeps its pace instead.
	Zone string
	// Every is the interval between ticks, in whole milliseconds and at least 100 ms. The first tick is one
	// interval after the schedule is created.
	Every time.Duration

	// Value, Headers, TTL and Priority are those of each message; see [Record]. The TTL counts from the tick.
	Value    []byte
	Headers  []Header
	TTL      time.Duration
	Priority uint8
}

func (c *ScheduleConfig) settings() (batch.ScheduleSettings, *Error) {
	s := batch.ScheduleSettings{
		Cron: c.Cron, Zone: c.Zone, Priority: c.Priority, Headers: batch.AppendHeaders(nil, c.Headers), Value: c.Value,
		Every: uint64((c.Every + time.Microsecond - 1) / time.Microsecond),
		TTL:   uint64((c.TTL + time.Microsecond - 1) / time.Microsecond),
	}
	switch {
	case c.Every < 0 || c.Every > batch.MaxSchedule:
		return s, code.New(code.BadRequest, "interval %v: want 100ms to 3650d", c.Every)
	case c.TTL < 0 || c.TTL > batch.MaxSchedule:
		return s, code.New(code.BadRequest, "TTL %v is out of range", c.TTL)
	case c.Priority > batch.MaxPriority:
		return s, code.New(code.BadRequest, "priority %d: want 0 to %d", c.Priority, batch.MaxPriority)
	case s.Size() > batch.MaxScheduleSettings:
		return s, code.New(code.TooLarge, "a schedule of %d bytes exceeds the size limit: store a large value elsewhere", s.Size()).
			With(code.DetailLimit, batch.MaxScheduleSettings)
	}
	return s, nil
}

// ScheduleInfo describes a schedule.
type ScheduleInfo struct {
	Name   string
	Config ScheduleConfig
	Paused bool
	// Next is the next tick. It is zero while the schedule is paused, and in the past while a tick is owed.
	Next time.Time
	// Last is the latest tick that was pushed, or zero. Ticks counts them, without manual runs.
	Last  time.Time
	Ticks uint64
	// Problem is the reason why ticks cannot be pushed, such as a full disk or a quota. It is usually empty.
	Problem string
	// Withheld reports that Config lacks the value and the headers, because the credential may not read the
	// schedule's messages. Passing such a Config to [Schedule.Update] would erase both.
	Withheld bool
}

func scheduleInfoOf(x *wire.ScheduleInfo) ScheduleInfo {
	s := &x.Settings
	headers, _ := batch.ParseHeaders(s.Headers, nil) // the broker has checked them
	return ScheduleInfo{
		Name: x.Name, Paused: x.Paused, Ticks: x.Ticks, Problem: x.Problem, Withheld: x.Withheld,
		Next: timeOrZero(x.Next), Last: timeOrZero(x.Last),
		Config: ScheduleConfig{
			Cron: s.Cron, Zone: s.Zone, Every: micros(s.Every), Value: s.Value, Headers: headers, TTL: micros(s.TTL), Priority: s.Priority,
		},
	}
}

// ScheduleResult is a schedule's state after a change.
type ScheduleResult struct {
	ScheduleInfo
	// Created reports that the schedule is new, and Changed that anything was stored. Both are false if
	// the response to an earlier attempt was lost.
	Created, Changed bool
}

// Create creates the schedule. If it exists with the same settings, nothing changes, so every instance
// of an application can call Create at its start. If the settings differ, the error is [ErrConflict].
// Zone, Headers, TTL and Priority are compared only if they are not zero.
// An invalid expression or zone, or a date that never comes, is [ErrBadRequest].
func (s *Schedule) Create(ctx context.Context, cfg ScheduleConfig) (ScheduleResult, error) {
	return s.change(ctx, wire.ScheduleCreate, cfg)
}

// Update replaces all settings of the schedule, which stays paused if it is. A new Cron or Zone applies
// from now. A new Every counts from the last tick, so the next may be due at once.
// If the schedule does not exist, the error is [ErrNotFound]. To change only some settings, use
// [Schedule.Change].
func (s *Schedule) Update(ctx context.Context, cfg ScheduleConfig) (ScheduleResult, error) {
	return s.change(ctx, wire.ScheduleUpdate, cfg)
}

// Change is like [Schedule.Update], but applies only the settings in which to differs from from. Pass the
// [ScheduleInfo.Config] that you have read, and a copy with your changes. Concurrent changes of other settings
// are then kept. Cron and Every count as one setting, and a new Every removes the Zone.
func (s *Schedule) Change(ctx context.Context, from, to ScheduleConfig) (ScheduleResult, error) {
	before, _ := from.settings() // a later release may permit values that this one does not
	settings, invalid := to.settings()
	if invalid != nil {
		return ScheduleResult{}, invalid.InLog(s.q.name)
	}
	return s.apply(ctx, &wire.ScheduleCommand{Op: wire.ScheduleUpdate, Settings: settings, Keep: settings.UnchangedFields(&before)})
}

// Set is like [Schedule.Update], but creates a missing schedule.
func (s *Schedule) Set(ctx context.Context, cfg ScheduleConfig) (ScheduleResult, error) {
	return s.change(ctx, wire.ScheduleSet, cfg)
}

// Pause stops the ticks until [Schedule.Resume]. Messages that were pushed stay in the queue.
func (s *Schedule) Pause(ctx context.Context) (ScheduleResult, error) {
	return s.change(ctx, wire.SchedulePause, ScheduleConfig{})
}

// Resume continues with the next tick after now. The ticks of the pause are not pushed.
func (s *Schedule) Resume(ctx context.Context) (ScheduleResult, error) {
	return s.change(ctx, wire.ScheduleResume, ScheduleConfig{})
}

// Delete deletes the schedule. Messages that were pushed stay in the queue. The error is [ErrNotFound]
// if it does not exist, which can also follow a retry whose first response was lost.
func (s *Schedule) Delete(ctx context.Context) error {
	_, err := s.change(ctx, wire.ScheduleDelete, ScheduleConfig{})
	return err
}

// Run pushes the schedule's message now, even if it is paused, and does not affect its ticks. The
// client's own retries push it once, within the queue's dedup window.
func (s *Schedule) Run(ctx context.Context) (MessageID, error) {
	return s.run(ctx, &wire.ScheduleCommand{Op: wire.ScheduleRun})
}

// RunOnce is like [Schedule.Run], but calls with the same id push one message within the queue's dedup
// window, and all return its id.
func (s *Schedule) RunOnce(ctx context.Context, id string) (MessageID, error) {
	sum := sha256.Sum256([]byte(s.name + " " + id)) // the shard's other schedules share its dedup ids
	return s.run(ctx, &wire.ScheduleCommand{Op: wire.ScheduleRun, ID: [16]byte(sum[:])})
}

func (s *Schedule) run(ctx context.Context, f *wire.ScheduleCommand) (MessageID, error) {
	var done wire.ScheduleDone
	if err := s.command(ctx, f, &done); err != nil {
		return MessageID{}, err
	}
	return MessageID{Shard: f.Shard, Offset: done.Offset}, nil
}

func (s *Schedule) change(ctx context.Context, op wire.ScheduleOp, cfg ScheduleConfig) (ScheduleResult, error) {
	settings, invalid := cfg.settings()
	if invalid != nil {
		return ScheduleResult{}, invalid.InLog(s.q.name)
	}
	return s.apply(ctx, &wire.ScheduleCommand{Op: op, Settings: settings})
}

// apply sends a command, and returns the schedule's state after it.
func (s *Schedule) apply(ctx context.Context, f *wire.ScheduleCommand) (ScheduleResult, error) {
	var done wire.ScheduleDone
	if err := s.command(ctx, f, &done); err != nil {
		return ScheduleResult{}, err
	}
	return ScheduleResult{ScheduleInfo: scheduleInfoOf(&done.Schedule), Created: done.Created, Changed: done.Changed}, nil
}

// command completes a command and sends it to the schedule's shard.
func (s *Schedule) command(ctx context.Context, f *wire.ScheduleCommand, done *wire.ScheduleDone) *Error {
	if err := checkScheduleName(s.name); err != nil {
		return err.InLog(s.q.name)
	}
	if f.ID == [16]byte{} {
		f.ID = commandID(commandKey(ctx), "schedule", uint8(f.Op), s.name, nil)
	}
	return s.q.withSchedules(ctx, func(ctx context.Context, info *wire.LogInfo) *Error {
		f.Log, f.Shard, f.Name = info.Log, s.shard(info), s.name
		uncertain := false // an attempt may have succeeded
		err := s.q.c.caller.callAndNote(ctx, f, done, func(failed *Error) {
			refused := failed.Class == Refused && (failed.Code == code.StorageFull || failed.Code == code.Overloaded)
			uncertain = uncertain || !refused
		})
		// A shard remembers no refusal of a run, and does not recognize its repeat once the schedule is deleted.
		if err != nil && uncertain && (err.Class != Fatal || f.Op == wire.ScheduleRun) {
			unknown := *err
			return unknown.WithClass(Unknown)
		}
		return err
	})
}

// shard returns the shard that has the schedule. Added shards do not count, or a name could get a second one.
func (s *Schedule) shard(info *wire.LogInfo) uint32 {
	return shardAmong(info.Partitioner, []byte(s.name), originalShards(info))
}

func checkScheduleName(name string) *Error {
	if !wire.ValidName(name) {
		return code.New(code.BadRequest, "schedule name %.80q: want %s", name, wire.NameRule)
	}
	return nil
}

// withSchedules runs a request on the queue, and once more if the queue turns out to be recreated.
func (q *Queue) withSchedules(ctx context.Context, request func(context.Context, *wire.LogInfo) *Error) *Error {
	ctx, cancel := withDefaultTimeout(ctx, DefaultRequestTimeout)
	defer cancel()
	r, err := q.resolve(ctx)
	if err != nil {
		return err
	}
	if err = request(ctx, r.info); err == nil {
		return nil
	}
	q.gone(r, err)
	if q.pub.recreated(ctx, r, err) {
		return q.withSchedules(ctx, request)
	}
	return err.InLog(q.name)
}

// Info describes the schedule. It needs the grant to publish, consume or manage; see also
// [ScheduleInfo.Withheld]. If the schedule does not exist, the error is [ErrNotFound].
func (s *Schedule) Info(ctx context.Context) (ScheduleInfo, error) {
	if err := checkScheduleName(s.name); err != nil {
		return ScheduleInfo{}, err.InLog(s.q.name)
	}
	var page wire.Schedules
	if err := s.q.withSchedules(ctx, func(ctx context.Context, info *wire.LogInfo) *Error {
		return s.q.c.caller.call(ctx, &wire.ScheduleQuery{Log: info.Log, Shard: s.shard(info), Name: s.name}, &page)
	}); err != nil {
		return ScheduleInfo{}, err
	}
	if len(page.Schedules) != 1 {
		return ScheduleInfo{}, code.New(code.Protocol, "describe schedule %s: the response has %d schedules", s.name, len(page.Schedules))
	}
	return scheduleInfoOf(&page.Schedules[0]), nil
}

// Schedules lists the queue's schedules whose names follow after, in order. An empty after lists all. It
// needs the grant to consume or manage, or else lists those that the credential may publish. An error
// ends the sequence.
func (q *Queue) Schedules(ctx context.Context, after string) iter.Seq2[ScheduleInfo, error] {
	return func(yield func(ScheduleInfo, error) bool) {
		pages, err := q.firstSchedulePages(ctx, after)
		for err == nil {
			shard := lowestSchedule(pages)
			if shard < 0 {
				return
			}
			page := &pages[shard]
			x := page.Schedules[0]
			if !yield(scheduleInfoOf(&x), nil) {
				return
			}
			page.Schedules = page.Schedules[1:]
			if len(page.Schedules) == 0 && page.More {
				err = q.withSchedules(ctx, func(ctx context.Context, info *wire.LogInfo) *Error {
					return q.c.caller.call(ctx, &wire.ScheduleQuery{Log: info.Log, Shard: uint32(shard), After: x.Name}, page)
				})
			}
		}
		yield(ScheduleInfo{}, err)
	}
}

// firstSchedulePage is short, because a listing holds a page of every shard.
const firstSchedulePage = 100

func (q *Queue) firstSchedulePages(ctx context.Context, after string) (pages []wire.Schedules, err *Error) {
	if after != "" {
		if err := checkScheduleName(after); err != nil {
			return nil, err.InLog(q.name)
		}
	}
	err = q.withSchedules(ctx, func(ctx context.Context, info *wire.LogInfo) *Error {
		pages = make([]wire.Schedules, originalShards(info))
		return together(len(pages), func(i int) *Error {
			return q.c.caller.call(ctx, &wire.ScheduleQuery{Log: info.Log, Shard: uint32(i), After: after, Limit: firstSchedulePage}, &pages[i])
		})
	})
	return pages, err
}

// lowestSchedule returns the index of the page that begins with the lowest name, or -1 if all are empty.
func lowestSchedule(pages []wire.Schedules) int {
	lowest := -1
	for i, page := range pages {
		if len(page.Schedules) > 0 && (lowest < 0 || page.Schedules[0].Name < pages[lowest].Schedules[0].Name) {
			lowest = i
		}
	}
	return lowest
}

// Tick identifies the run of a schedule that has pushed a message.
type Tick struct {
	Schedule string
	// Time is when the message was due, with the UTC offset of the schedule's zone.
	Time time.Time
	// Manual is set if [Schedule.Run] has pushed the message. Time is then that of the call.
	Manual bool
}

// Tick returns the schedule and the tick in a received record's headers, or false if it has none.
func (r *Record) Tick() (tick Tick, ok bool) {
	for _, h := range r.Headers {
		switch h.Key {
		case batch.ScheduleHeader:
			tick.Schedule = string(h.Value)
		case batch.ManualHeader:
			tick.Manual = true
		case batch.TickHeader:
			tick.Time, _ = time.Parse(batch.TickLayout, string(h.Value)) // zero if it is invalid
		}
	}
	if tick.Schedule == "" || tick.Time.IsZero() {
		return Tick{}, false
	}
	return tick, true
}
