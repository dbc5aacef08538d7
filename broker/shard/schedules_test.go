// SPDX-License-Identifier: Apache-2.0

package shard_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/broker/internal/clock/timetable"
	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

const minute = int64(time.Minute / time.Microsecond)

// scheduled is a queue whose schedule "s" ticks at each whole minute after start.
type scheduled struct {
	*log
	start int64
}

func everyMinute() batch.ScheduleSettings {
	return batch.ScheduleSettings{Cron: "* * * * *", Value: []byte("v")}
}

func newScheduled(t *testing.T, cfg shard.Config) *scheduled {
	t.Helper()
	cfg.KeepUnsettled, cfg.Zone = true, new(timetable.Zones).Load
	l := &scheduled{log: newLog(t, cfg)}
	l.now -= l.now % minute
	l.start = l.now
	l.must(shard.ScheduleCreate, "s", everyMinute())
	return l
}

func (l *log) changeSchedule(op shard.ScheduleOp, name string, s batch.ScheduleSettings) (shard.ScheduleDone, *code.Error) {
	l.t.Helper()
	ev := &shard.ChangeSchedule{Op: op, Name: name, Settings: s, Producer: uint64(l.now), To: "schedule"}
	if op == shard.ScheduleRun {
		ev.Request = [16]byte{1} // every run is a retry of the first
	}
	l.responses = nil
	l.step(ev)
	l.flush()
	l.step(shard.Quorum{Length: uint64(len(l.batches))})
	l.collect()
	i := slices.IndexFunc(l.responses, func(a shard.Answer) bool { return a.To == ev.To })
	return ev.Done, l.responses[i].Err
}

func (l *scheduled) must(op shard.ScheduleOp, name string, s batch.ScheduleSettings) shard.ScheduleDone {
	l.t.Helper()
	done, err := l.changeSchedule(op, name, s)
	if err != nil {
		l.t.Fatal(err)
	}
	return done
}

func (l *scheduled) info() shard.ScheduleInfo {
	ev := &shard.ListSchedules{Name: "s"}
	l.step(ev)
	return ev.Page.Schedules[0]
}

// runTimers lets the time reach some minutes after the start, without a flush.
func (l *scheduled) runTimers(minutes float64) {
	l.now = max(l.now, l.start+int64(minutes*float64(minute))-1)
	l.step(shard.Time{})
}

func (l *scheduled) reach(minutes float64) {
	l.runTimers(minutes)
	l.flush()
}

// wantTicks compares the timestamps of the stored records, in minutes after the start.
func (l *scheduled) wantTicks(want ...int64) {
	l.t.Helper()
	var got []int64
	for _, b := range l.batches {
		if b.HasOffsets() {
			got = append(got, (b.FirstTimestamp()-l.start)/minute)
		}
	}
	if !slices.Equal(got, want) {
		l.t.Fatalf("got the ticks %v, want %v", got, want)
	}
}

func TestTickIsPushedOnTimeAndOnceAcrossRestarts(t *testing.T) {
	l := newScheduled(t, shard.Config{})
	l.now = l.start + minute - 2
	l.step(shard.Time{})
	l.flush()
	l.wantTicks()
	l.reach(1)
	l.reopen()
	l.reach(1.5)
	l.wantTicks(1)
	l.core.Roll(l.now, 0, &l.eff)
	l.flush()
	l.reopen()
	l.reach(1.9)
	l.reach(2)
	l.wantTicks(1, 2)
	if x := l.info(); x.Ticks != 2 || x.Last != l.start+2*minute || x.Next != l.start+3*minute {
		t.Errorf("got %+v", x)
	}
	if n := l.core.View().Producers; n != 0 {
		t.Errorf("the schedule takes %d entries of the producer table", n)
	}
}

func TestScheduleRunsOnceAfterAnOutage(t *testing.T) {
	l := newScheduled(t, shard.Config{})
	l.reopen()
	l.reach(1000.5)
	l.reach(1000.9)
	l.reach(1001)
	l.wantTicks(1000, 1001)
}

func TestTickThatIsRolledBackIsOwedAgain(t *testing.T) {
	l := newScheduled(t, shard.Config{})
	l.runTimers(1)
	l.step(shard.WriteFailed{Err: code.New(code.Unavailable, "no")})
	l.eff.Reset()
	l.reach(1.5)
	l.wantTicks(1)
}

// A crash may keep any prefix of the batches, including those of a checkpoint that the tick has caused.
func TestTickSurvivesACrashAfterEveryBatchOnce(t *testing.T) {
	l, want := newScheduled(t, shard.Config{SegmentBytes: 4 << 10}), []int64{}
	for tick := int64(1); tick < 100; tick++ {
		before := len(l.batches)
		l.reach(float64(tick))
		want = append(want, tick)
		written := slices.Clone(l.batches)
		for keep := before; keep <= len(written); keep++ {
			l.batches = slices.Clone(written[:keep])
			l.reopen()
			l.reach(float64(tick))
			l.wantTicks(want...)
		}
	}
	if !slices.ContainsFunc(l.batches[1:], batch.Batch.IsCheckpointStart) {
		t.Error("no segment has ended")
	}
}

func TestTickWaitsForSpaceQuotaAndAConfirmedTime(t *testing.T) {
	var refusal *code.Error
	l := newScheduled(t, shard.Config{Charge: func(int) *code.Error { return refusal }})
	var pushed []int64
	for i, obstacle := range []struct {
		problem    string
		begin, end func()
	}{
		{"storage is full", func() { l.step(shard.Space{Full: true}) }, func() { l.step(shard.Space{}) }},
		{"quota", func() { refusal = code.New(code.Overloaded, "quota").Retry(time.Second) }, func() { refusal = nil }},
		{"no other clock", func() { l.reopen(); l.core.HoldTime() }, func() { l.core.ConfirmTime(l.now, l.now, &l.eff) }},
	} {
		end := float64(3*i + 3)
		obstacle.begin()
		l.reach(end - 1)
		l.reach(end)
		l.wantTicks(pushed...)
		if next := l.core.Next(); next != 0 && next <= l.now {
			t.Errorf("%s: the shard would spin", obstacle.problem)
		}
		if got := l.info().Problem; !strings.Contains(got, obstacle.problem) {
			t.Errorf("got the problem %q, want %q", got, obstacle.problem)
		}
		obstacle.end()
		l.reach(end + 0.5)
		pushed = append(pushed, int64(end))
		l.wantTicks(pushed...)
	}
}

func TestTickNeedsAMajorityWithWeakAcks(t *testing.T) {
	l := newScheduled(t, shard.Config{Rule: shard.AckLeader, Replicas: []string{"n1", "n2", "n3"}})
	l.reach(1)
	if len(l.seen) != 0 {
		t.Fatal("a tick that only the leader has is visible")
	}
	l.step(shard.Quorum{Length: uint64(len(l.batches))})
	l.collect()
	if len(l.seen) != 1 {
		t.Fatal("a majority has the tick, but it is not visible")
	}
}

func TestScheduleCommands(t *testing.T) {
	l, none := newScheduled(t, shard.Config{}), batch.ScheduleSettings{}
	stored, same := len(l.batches), everyMinute()
	same.Zone = "UTC"
	if done := l.must(shard.ScheduleCreate, "s", same); done.Changed || len(l.batches) != stored {
		t.Errorf("creating it again: %+v", done)
	}
	_, err := l.changeSchedule(shard.ScheduleCreate, "s", batch.ScheduleSettings{Cron: "@daily"})
	wantCode(t, err, code.Conflict)
	_, err = l.changeSchedule(shard.ScheduleUpdate, "other", same)
	wantCode(t, err, code.NotFound)
	_, err = l.changeSchedule(shard.ScheduleUpdate, "s", batch.ScheduleSettings{Cron: "0 0 30 2 *"})
	wantCode(t, err, code.BadRequest)

	l.now = l.start + minute // the tick is due, and precedes the pause
	l.must(shard.SchedulePause, "s", none)
	l.must(shard.ScheduleSet, "s", same)
	l.reopen()
	l.reach(3.5)
	l.must(shard.ScheduleRun, "s", none)
	l.must(shard.ScheduleRun, "s", none) // a retry
	l.reach(5.5)
	l.must(shard.ScheduleResume, "s", none)
	l.reach(5.9)
	l.reach(6)
	l.wantTicks(1, 3, 6)

	l.must(shard.ScheduleUpdate, "s", batch.ScheduleSettings{Every: uint64(10 * minute)})
	l.reach(15)
	l.reach(16.1)
	l.must(shard.ScheduleDelete, "s", none)
	l.reopen()
	l.reach(100)
	l.wantTicks(1, 3, 6, 16)
	if n := l.core.View().ScheduleBytes; n != 0 {
		t.Errorf("%d bytes of schedules remain", n)
	}
}

func TestClientCannotForgeATick(t *testing.T) {
	l := newScheduled(t, shard.Config{})
	l.reach(1)
	id := l.batches[len(l.batches)-1].ProducerID()
	l.publish(id, 2, 0, 1)
	wantCode(t, l.eff.Answers[0].Err, code.Conflict)
	l.step(&shard.SetLast{ID: id, Batch: records(t, id, 1, 1)})
	wantCode(t, l.eff.Answers[1].Err, code.Conflict)
}

func TestLeadersWithOtherZoneDataRepeatNoTick(t *testing.T) {
	l := newScheduled(t, shard.Config{})
	lead := func(zone *time.Location) {
		l.cfg.Zone = func(string) (*time.Location, error) {
			if zone == nil {
				return nil, errors.New("unknown zone")
			}
			return zone, nil
		}
		l.reopen()
	}
	lead(time.FixedZone("", 3600))
	first := l.must(shard.ScheduleUpdate, "s", batch.ScheduleSettings{Cron: "0 3 * * *", Zone: "Some/City"}).Schedule.Next
	tick := (first - l.start) / minute
	l.reach(float64(tick))
	lead(time.UTC) // it is 03:00 again an hour later
	l.reach(float64(tick + 61))
	l.wantTicks(tick)

	lead(nil)
	l.reach(float64(tick + 25*60))
	if x := l.info(); !strings.Contains(x.Problem, "unknown zone") {
		t.Errorf("a leader without the zone reports %+v", x)
	}
	lead(time.UTC)
	l.reach(float64(tick + 25*60))
	l.wantTicks(tick, tick+25*60)
}

func TestScheduleNeedsAQueue(t *testing.T) {
	_, err := newLog(t, shard.Config{}).changeSchedule(shard.ScheduleCreate, "s", everyMinute())
	wantCode(t, err, code.BadRequest)
}

func TestScheduleLimitsAndAShardThatIsFullOfThem(t *testing.T) {
	limit := shard.MaxSchedules
	if testing.Short() {
		limit = 2000
	}
	l := newScheduled(t, shard.Config{MaxSchedules: limit})
	for i := 1; i < limit; i++ {
		l.must(shard.ScheduleCreate, fmt.Sprint("s", i), everyMinute())
	}
	_, err := l.changeSchedule(shard.ScheduleCreate, "more", everyMinute())
	wantCode(t, err, code.TooMany)
	l.core.Roll(l.now, 0, &l.eff)
	l.flush()
	l.reopen()
	for l.runTimers(1); len(l.eff.Append) > 0; l.runTimers(1) {
		if len(l.eff.Append) > 300 {
			t.Fatalf("one write has %d batches", len(l.eff.Append))
		}
		l.flush()
	}
	if len(l.seen) != limit {
		t.Errorf("%d of %d schedules have ticked", len(l.seen), limit)
	}

	l, large := newScheduled(t, shard.Config{}), everyMinute()
	large.Value = make([]byte, batch.MaxScheduleSettings)
	_, err = l.changeSchedule(shard.ScheduleCreate, "large", large)
	wantCode(t, err, code.TooLarge)
	large.Value, err = large.Value[100:], nil
	for i := 0; err == nil && i < 1000; i++ {
		_, err = l.changeSchedule(shard.ScheduleCreate, fmt.Sprint("s", i), large)
	}
	wantCode(t, err, code.TooMany)
	l.must(shard.ScheduleDelete, "s0", batch.ScheduleSettings{})
	l.must(shard.ScheduleCreate, "large", large)
}

func TestNewIntervalCountsFromTheLastTick(t *testing.T) {
	l := newScheduled(t, shard.Config{})
	for i := range int64(14) { // two versions of an application take turns
		l.reach(float64(i))
		l.must(shard.ScheduleSet, "s", batch.ScheduleSettings{Every: uint64((3 + i%2) * minute)})
	}
	l.wantTicks(3, 6, 9, 12)
	l.must(shard.ScheduleSet, "s", batch.ScheduleSettings{Every: uint64(100 * minute)})
	l.reach(50)
	l.must(shard.ScheduleSet, "s", batch.ScheduleSettings{Every: uint64(10 * minute)})
	l.reopen()
	l.reach(51)
	l.reach(60)
	l.wantTicks(3, 6, 9, 12, 50, 60)
}
