// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"fmt"
	"time"

	"margay.dev/broker/host"
	"margay.dev/broker/shard"
	"margay.dev/cluster/internal/history"
	historyqueue "margay.dev/cluster/internal/history/queue"
	"margay.dev/cluster/internal/tickhistory"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// hasSchedules reports whether a log gets schedules.
func (w *world) hasSchedules(l *logPlan) bool {
	return w.seed%3 == 1 && l.pushers > 0 && l.Keep == control.KeepUnsettled
}

// scheduler creates one schedule, and sometimes pauses and resumes it. It repeats each command until it
// succeeds. It ends with a pause, so that the queue can drain.
type scheduler struct {
	caller
	ledger   *ledger
	name     string
	settings batch.ScheduleSettings
	apart    time.Duration // interval between the ticks

	op      shard.ScheduleOp // the command in progress, or 0
	running bool
	request int // counts requests, so that a late response is ignored
	sentAt  time.Duration
}

func newScheduler(w *world, l *logPlan, n int) *scheduler {
	s := &scheduler{w: w, plan: l, ledger: w.ledgerOf(host.Ref{Log: l.ID}), name: fmt.Sprint("schedule", n), op: shard.ScheduleCreate}
	s.apart = oneOf(w.rng, 100*time.Millisecond, 250*time.Millisecond, 700*time.Millisecond, time.Second)
	if s.apart == time.Second {
		s.settings.Cron = "* * * * * *"
	} else {
		s.settings.Every = uint64(s.apart.Microseconds())
	}
	s.settings.Value = make([]byte, w.rng.IntN(600))
	return s
}

func (s *scheduler) String() string { return s.name + " of " + s.plan.Name }
func (s *scheduler) done() bool     { return s.op == 0 && !s.running }
func (s *scheduler) start() {
	s.w.after(s.w.between(time.Millisecond, 100*time.Millisecond), "scheduler", s.step)
}

func (s *scheduler) step() {
	if s.w.calm && s.done() {
		return
	}
	s.start()
	switch {
	case s.op != 0:
	case s.running && (s.w.calm || s.w.chance(40)):
		s.op = shard.SchedulePause
	case !s.running && s.w.chance(4):
		s.op = shard.ScheduleResume
	default:
		return
	}
	if s.busy && s.w.now-s.sentAt > requestPatience {
		s.conn.leave()
		s.conn, s.busy = nil, false
	}
	if s.ready(s) {
		s.send()
	}
}

func (s *scheduler) send() {
	s.request++
	s.busy, s.sentAt = true, s.w.now
	c, request := s.conn, s.request
	ev := &shard.ChangeSchedule{Op: s.op, Name: s.name, Settings: s.settings, Producer: s.w.rng.Uint64() | 1}
	s.w.failNextWrite(8)
	c.toBroker(64, func() {
		c.post(func(_ *host.Shard, to any) shard.Event {
			ev.To = to
			return ev
		}, func(a shard.Answer) {
			if c == s.conn && request == s.request {
				s.answered(&ev.Done.Schedule, a.Err)
			}
		})
	})
}

func (s *scheduler) answered(info *shard.ScheduleInfo, err *code.Error) {
	s.busy = false
	s.w.debugf("%s: operation %d: next %d, last %d, %v", s, s.op, info.Next, info.Last, err)
	switch {
	case err != nil && err.Code == code.NotFound && s.op != shard.ScheduleCreate:
		s.w.violate("Q11 %s is gone", s)
	case err != nil:
	case s.op == shard.SchedulePause:
		s.ledger.ticks.Paused(s.name, time.UnixMicro(info.Last))
		s.op, s.running = 0, false
	default:
		s.ledger.ticks.Running(s.name, s.apart, time.UnixMicro(info.Next))
		s.op, s.running = 0, true
	}
}

// tickLog is what the simulator has read of a queue with schedules.
type tickLog struct {
	tickhistory.Shard
	next   uint64                         // sequence of the first batch that it has not read
	pushes map[uint64]historyqueue.PushID // the ticks in the queue's history, by offset
}

// readTicks adds the newly committed records of a queue with schedules to the histories.
func (l *ledger) readTicks(s *host.Shard) {
	t, v := &l.ticks, s.View()
	if !l.w.hasSchedules(l.plan) {
		return
	}
	if t.next < v.Start.Sequence {
		t.next = v.Start.Sequence
		t.Gap()
		l.queue.Push(historyqueue.Push{Client: "a schedule", Body: fmt.Sprint("unread before ", t.next)})
	}
	for t.next < v.Mark {
		data, err := s.Read(l.w.scratch[:0], t.next, len(l.w.scratch))
		if err != nil || len(data) == 0 {
			return // an injected fault; the next turn tries again
		}
		for ; len(data) > 0; t.next++ {
			b := batch.Batch(data[:batch.Batch(data).Size()])
			l.noteTicks(b)
			data = data[len(b):]
		}
	}
}

func (l *ledger) noteTicks(b batch.Batch) {
	if !b.HasOffsets() {
		return
	}
	seen := time.UnixMicro(l.w.wallAtMost(span{to: l.w.now})).Add(l.w.plan.clockTolerance())
	var r batch.Record
	for records := b.Records(); ; {
		if ok, _ := records.Next(&r); !ok { // the log has verified the batch
			return
		}
		x := tickhistory.Record{Appended: time.UnixMicro(b.AppendTime()), Seen: seen}
		switch {
		case isTick(&r):
			x.Schedule, x.Tick = string(r.Key), time.UnixMicro(r.Timestamp)
			l.ticks.Add(x)
			l.w.ticks++
			l.noTTL[b.BaseOffset()] = true
			l.queue.Pushed(l.tickPush(&r, b.BaseOffset()), historyqueue.PushAnswer{
				Outcome: history.Acked, Offset: b.BaseOffset(), AppendTime: b.AppendTime(),
			})
		case r.Delay > 0 || r.TTL > 0:
			l.ticks.Add(x)
		}
	}
}

func isTick(r *batch.Record) bool {
	return len(r.Headers) > 0 && r.Headers[0].Key == batch.ScheduleHeader
}

// tickPush returns the push that stands for a tick in the queue's history. A consumer may get the tick
// before the simulator has read it.
func (l *ledger) tickPush(r *batch.Record, offset uint64) historyqueue.PushID {
	id, known := l.ticks.pushes[offset]
	if !known {
		id = l.queue.Push(historyqueue.Push{Client: string(r.Key), Body: tickBody(offset), Key: string(r.Key)})
		l.ticks.pushes[offset] = id
	}
	return id
}

func tickBody(offset uint64) string { return fmt.Sprint("tick at ", offset) }

// bodyOf returns what identifies a delivered message in the queue's history.
func (l *ledger) bodyOf(r *batch.Record, offset uint64) string {
	if !isTick(r) {
		return bodyOf(r.Value)
	}
	l.tickPush(r, offset)
	return tickBody(offset)
}

func (l *ledger) checkTicks() {
	for _, v := range l.ticks.Check() {
		l.w.violate("%s: %s", l.plan.Name, v)
	}
}
