// SPDX-License-Identifier: Apache-2.0

package queue_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/cluster/history"
	"margay.dev/cluster/history/queue"
)

const second = int64(time.Second / time.Microsecond)

// story builds a history in which each event takes one second, starting at 1. All messages are in
// shard 0.
type story struct {
	*queue.Recorder

	t   *testing.T
	now int64
	gen uint64
}

func tell(t *testing.T) *story {
	s := &story{Recorder: &queue.Recorder{}, t: t, gen: 1}
	s.Group("g", queue.Group{AckWait: time.Hour, MaxAttempts: 3, Backoff: []time.Duration{time.Second, time.Minute}, ByKey: true, Exact: true})
	return s
}

func (s *story) tick() int64 {
	s.now += second
	return s.now
}

func msg(offset uint64) queue.Message { return queue.Message{Offset: offset} }

func body(offset uint64) string { return fmt.Sprintf("m%d", offset) }

func (s *story) pushes(offsets ...uint64) {
	for _, o := range offsets {
		s.push(o, queue.Push{})
	}
}

func (s *story) push(offset uint64, p queue.Push) {
	p.Client, p.Body, p.NotBefore = "p", body(offset), s.tick()
	s.Pushed(s.Push(p), queue.PushAnswer{Outcome: history.Acked, Message: msg(offset), AppendTime: s.now})
}

// gets delivers a message to a consumer.
func (s *story) gets(consumer string, offset, deliveryID uint64, attempt uint32) queue.ClaimID {
	return s.deliver(queue.Claim{Consumer: consumer, Message: msg(offset), HandOut: deliveryID, Attempt: attempt})
}

func (s *story) deliver(c queue.Claim) queue.ClaimID {
	if c.Generation == 0 {
		c.Generation = s.gen
	}
	if c.Body == "" {
		c.Body = body(c.Offset)
	}
	c.Group, c.NotBefore = "g", s.tick()
	c.NotAfter = s.now
	return s.HandOut(c)
}

func (s *story) settles(id queue.ClaimID, op queue.Op) {
	s.confirmed(queue.Settlement{Claim: id, Op: op}, queue.SettleAnswer{})
}

func (s *story) confirmed(x queue.Settlement, a queue.SettleAnswer) {
	x.NotBefore = s.tick()
	if a.Outcome == history.Unknown {
		a.Outcome = history.Acked
	}
	a.NotAfter = s.tick()
	s.Settled(s.Settle(x), a)
}

func (s *story) unconfirmed(id queue.ClaimID, op queue.Op) {
	s.Settle(queue.Settlement{Claim: id, Op: op, NotBefore: s.tick()})
}

func (s *story) refused(id queue.ClaimID, op queue.Op) {
	s.confirmed(queue.Settlement{Claim: id, Op: op}, queue.SettleAnswer{Outcome: history.Refused, Ended: true})
}

func (s *story) orders(o queue.Order, offsets ...uint64) {
	x := queue.Command{Group: "g", Order: o}
	for _, offset := range offsets {
		x.Messages = append(x.Messages, msg(offset))
	}
	s.Commanded(s.Command(x), history.Acked, len(offsets))
}

func (s *story) ends(open []uint64, dead ...queue.DeadLetter) {
	a := queue.Audit{Group: "g", To: 100, Dead: dead, NotAfter: s.tick()}
	for _, o := range open {
		a.Open = append(a.Open, msg(o))
	}
	s.Audit(a)
}

func (s *story) wants(want ...queue.Kind) {
	s.t.Helper()
	var got []queue.Kind
	found := s.Check()
	for _, v := range found {
		if !slices.Contains(got, v.Kind) {
			got = append(got, v.Kind)
		}
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		s.t.Errorf("%v, want %v: %v", got, want, found)
	}
}

type told struct {
	tell func(s *story)
	want []queue.Kind
}

func each(t *testing.T, all map[string]told) {
	for name, x := range all {
		t.Run(strings.ReplaceAll(name, " ", "-"), func(t *testing.T) {
			s := tell(t)
			x.tell(s)
			s.wants(x.want...)
			if again := s.Check(); len(again) != len(s.Check()) {
				t.Error("two checks of one history differ")
			}
		})
	}
}

func broken(k ...queue.Kind) []queue.Kind { return k }

func TestClaims(t *testing.T) {
	each(t, map[string]told{
		"sequential deliveries": {func(s *story) {
			s.pushes(0, 1, 2)
			a, b := s.gets("a", 0, 1, 1), s.gets("b", 1, 2, 1)
			s.settles(b, queue.Ack)
			s.settles(a, queue.Nack)
			s.settles(s.gets("b", 0, 3, 2), queue.Ack)
			s.ends([]uint64{2})
		}, nil},
		"overlap": {func(s *story) {
			s.pushes(0)
			s.gets("a", 0, 1, 1)
			s.gets("b", 0, 2, 1)
		}, broken(queue.Overlap)},
		"redelivered during an extension": {func(s *story) {
			s.pushes(0)
			a := s.gets("a", 0, 1, 1)
			s.confirmed(queue.Settlement{Claim: a, Op: queue.Extend, For: 3 * time.Hour}, queue.SettleAnswer{})
			s.now += 2 * 3600 * second
			s.gets("b", 0, 2, 2)
		}, broken(queue.Overlap)},
		"redelivered after an extension expires": {func(s *story) {
			s.pushes(0)
			a := s.gets("a", 0, 1, 1)
			s.confirmed(queue.Settlement{Claim: a, Op: queue.Extend, For: time.Minute}, queue.SettleAnswer{})
			s.now += 60 * second
			s.gets("b", 0, 2, 2)
		}, nil},
		"redelivered after an unconfirmed extension expires": {func(s *story) {
			s.pushes(0)
			s.Settle(queue.Settlement{Claim: s.gets("a", 0, 1, 1), Op: queue.Extend, For: time.Minute, NotBefore: s.now})
			s.now += 60 * second
			s.gets("b", 0, 2, 2)
		}, nil},
		"redelivered after the claim expires": {func(s *story) {
			s.pushes(0)
			s.gets("a", 0, 1, 1)
			s.now += 3600 * second
			s.gets("b", 0, 2, 2)
		}, nil},
		"redelivered after the holder disconnects": {func(s *story) {
			s.pushes(0)
			s.gets("a", 0, 1, 1)
			s.Gone("g", "a", false)
			s.gets("b", 0, 2, 2)
		}, nil},
		"redelivered after another consumer disconnects": {func(s *story) {
			s.pushes(0)
			s.gets("a", 0, 1, 1)
			s.Gone("g", "b", false)
			s.gets("c", 0, 2, 1)
		}, broken(queue.Overlap)},
		"redelivered after a refused nack": {func(s *story) {
			s.pushes(0)
			s.refused(s.gets("a", 0, 1, 1), queue.Nack)
			s.gets("b", 0, 2, 1)
		}, broken(queue.Overlap, queue.Denied)},
		"redelivered by a new leader": {func(s *story) {
			s.pushes(0)
			s.gets("a", 0, 1, 1)
			s.gen = 2
			s.settles(s.gets("b", 0, 1, 1), queue.Ack)
			s.ends(nil)
		}, nil},
		"ack accepted after a leader change": {func(s *story) {
			s.pushes(0)
			a := s.gets("a", 0, 1, 1)
			s.LeaderEnds(0)
			s.settles(a, queue.Ack)
			s.ends(nil)
		}, nil},
		"late ack accepted after redelivery": {func(s *story) {
			s.pushes(0)
			a := s.gets("a", 0, 1, 1)
			s.now += 3600 * second
			b := s.gets("b", 0, 2, 2)
			s.settles(a, queue.Ack)
			s.refused(b, queue.Ack)
		}, broken(queue.Stolen)},
		"late ack accepted after a restart and redelivery": {func(s *story) {
			s.pushes(0)
			a := s.gets("a", 0, 1, 1)
			s.gen = 2
			s.gets("b", 0, 1, 1)
			s.settles(a, queue.Ack)
		}, broken(queue.Stolen)},
		"late nack accepted after redelivery": {func(s *story) {
			s.pushes(0)
			a := s.gets("a", 0, 1, 1)
			s.now += 3600 * second
			s.gets("b", 0, 2, 2)
			s.settles(a, queue.Nack)
		}, broken(queue.Stolen)},
		"ack of a valid claim refused": {func(s *story) {
			s.pushes(0)
			s.refused(s.gets("a", 0, 1, 1), queue.Ack)
		}, broken(queue.Denied)},
		"ack refused after the claim expires": {func(s *story) {
			s.pushes(0)
			a := s.gets("a", 0, 1, 1)
			s.now += 3600 * second
			s.refused(a, queue.Ack)
		}, nil},
		"second ack refused": {func(s *story) {
			s.pushes(0)
			a := s.gets("a", 0, 1, 1)
			s.settles(a, queue.Ack)
			s.refused(a, queue.Ack)
			s.ends(nil)
		}, nil},
		"delivery id reused": {func(s *story) {
			s.pushes(0, 1)
			s.gets("a", 0, 1, 1)
			s.gets("b", 1, 1, 1)
		}, broken(queue.Repeated)},
		"delivery id decreases": {func(s *story) {
			s.pushes(0, 1)
			s.gets("a", 0, 2, 1)
			s.gets("b", 1, 1, 1)
		}, broken(queue.Repeated)},
		"deliveries exceed the consumer's credit": {func(s *story) {
			s.pushes(0, 1, 2)
			s.Credit("g", "a", 2)
			a := s.gets("a", 0, 1, 1)
			s.gets("a", 1, 2, 1)
			s.unconfirmed(a, queue.Ack)
			s.gets("a", 2, 3, 1)
			s.Credit("g", "a", 3)
			s.pushes(3, 4)
			s.gets("a", 3, 4, 1)
			s.wants()
			s.gets("a", 4, 5, 1)
		}, broken(queue.Overfull)},
		"delivered while paused": {func(s *story) {
			s.pushes(0, 1)
			s.orders(queue.Pause)
			s.orders(queue.Resume)
			s.gets("a", 0, 1, 1)
			s.wants()
			s.orders(queue.Pause)
			s.gets("a", 1, 2, 1)
		}, broken(queue.Paused)},
		"undeclared group": {func(s *story) {
			s.pushes(0)
			s.HandOut(queue.Claim{Group: "h", Body: body(0)})
		}, broken(queue.Unusable)},
	})
}

func TestEnds(t *testing.T) {
	rejected := queue.DeadLetter{Message: msg(0), Attempts: 1, Reason: queue.Rejected}
	each(t, map[string]told{
		"redelivered after its ack": {func(s *story) {
			s.pushes(0)
			s.settles(s.gets("a", 0, 1, 1), queue.Ack)
			s.gen = 2
			s.gets("a", 0, 1, 1)
		}, broken(queue.Undone)},
		"unsettled after its ack": {func(s *story) {
			s.pushes(0)
			s.settles(s.gets("a", 0, 1, 1), queue.Ack)
			s.ends([]uint64{0})
		}, broken(queue.Undone)},
		"unsettled after an unconfirmed ack": {func(s *story) {
			s.pushes(0)
			s.unconfirmed(s.gets("a", 0, 1, 1), queue.Ack)
			s.ends([]uint64{0})
		}, nil},
		"settled after an unconfirmed ack": {func(s *story) {
			s.pushes(0)
			s.unconfirmed(s.gets("a", 0, 1, 1), queue.Ack)
			s.ends(nil)
		}, nil},
		"dead letter after its ack": {func(s *story) {
			s.pushes(0)
			s.settles(s.gets("a", 0, 1, 1), queue.Ack)
			s.ends(nil, rejected)
		}, broken(queue.TwoEnds, queue.Dead)},
		"redelivered after its rejection": {func(s *story) {
			s.pushes(0)
			s.settles(s.gets("a", 0, 1, 1), queue.Reject)
			s.gets("a", 0, 2, 2)
		}, broken(queue.Undone, queue.Miscounted)},
		"redriven": {func(s *story) {
			s.pushes(0)
			s.settles(s.gets("a", 0, 1, 1), queue.Reject)
			s.orders(queue.Redrive, 0)
			s.settles(s.gets("a", 0, 2, 1), queue.Ack)
			s.ends(nil)
		}, nil},
		"both unsettled and a dead letter": {func(s *story) {
			s.pushes(0)
			s.settles(s.gets("a", 0, 1, 1), queue.Reject)
			s.ends([]uint64{0}, rejected)
		}, broken(queue.TwoEnds)},
		"rejected but not a dead letter": {func(s *story) {
			s.pushes(0)
			s.settles(s.gets("a", 0, 1, 1), queue.Reject)
			s.ends(nil)
		}, broken(queue.Lost)},
		"discarded": {func(s *story) {
			s.pushes(0)
			s.settles(s.gets("a", 0, 1, 1), queue.Reject)
			s.orders(queue.Discard, 0)
			s.ends(nil)
		}, nil},
		"discarded but still a dead letter": {func(s *story) {
			s.pushes(0)
			s.settles(s.gets("a", 0, 1, 1), queue.Reject)
			s.orders(queue.Discard, 0)
			s.ends(nil, rejected)
		}, broken(queue.Undone)},
		"canceled": {func(s *story) {
			s.pushes(0)
			s.orders(queue.Cancel, 0)
			s.ends(nil)
		}, nil},
		"canceled but still unsettled": {func(s *story) {
			s.pushes(0)
			s.orders(queue.Cancel, 0)
			s.ends([]uint64{0})
		}, broken(queue.Undone)},
		"canceled and acknowledged": {func(s *story) {
			s.pushes(0)
			a := s.gets("a", 0, 1, 1)
			s.orders(queue.Cancel, 0)
			s.settles(a, queue.Ack)
			s.ends(nil)
		}, broken(queue.TwoEnds)},
		"dead letter without a rejection": {func(s *story) {
			s.pushes(0)
			s.gets("a", 0, 1, 1)
			s.ends(nil, rejected)
		}, broken(queue.Dead)},
		"dead letter with attempts remaining": {func(s *story) {
			s.pushes(0)
			s.settles(s.gets("a", 0, 1, 1), queue.Nack)
			s.ends(nil, queue.DeadLetter{Message: msg(0), Attempts: 1, Reason: queue.Attempts})
		}, broken(queue.Dead)},
		"expired without a TTL": {func(s *story) {
			s.pushes(0)
			s.ends(nil, queue.DeadLetter{Message: msg(0), Reason: queue.Expired})
		}, broken(queue.Dead)},
		"expired": {func(s *story) {
			s.push(0, queue.Push{TTL: time.Second})
			s.ends(nil)
		}, nil},
		"missing before it expires": {func(s *story) {
			s.push(0, queue.Push{TTL: time.Hour})
			s.ends(nil)
		}, broken(queue.Lost)},
		"lost": {func(s *story) {
			s.pushes(0, 1)
			s.ends([]uint64{1})
		}, broken(queue.Lost)},
		"unconfirmed push lost after delivery": {func(s *story) {
			s.Push(queue.Push{Client: "p", Body: body(0)})
			s.gets("a", 0, 1, 1)
			s.ends(nil)
		}, broken(queue.Lost)},
		"pushed after a group restart and lost": {func(s *story) {
			s.pushes(0)
			s.orders(queue.Restart)
			s.pushes(1)
			s.Audit(queue.Audit{Group: "g", To: 100, Fresh: true})
		}, broken(queue.Lost)},
		"unconfirmed push is absent": {func(s *story) {
			s.Push(queue.Push{Client: "p", Body: body(0)})
			s.ends(nil)
		}, nil},
		"acknowledged push past the audited end": {func(s *story) {
			s.pushes(100)
			s.ends(nil)
		}, broken(queue.Lost)},
		"ack from before the last reset": {func(s *story) {
			s.pushes(0)
			s.settles(s.gets("a", 0, 1, 1), queue.Ack)
			s.orders(queue.Restart)
			s.deliver(queue.Claim{Consumer: "a", Message: msg(0), HandOut: 1, Attempt: 1, Resets: 1})
			s.Audit(queue.Audit{Group: "g", Resets: 1, To: 100, Open: []queue.Message{msg(0)}})
		}, nil},
	})
}

func TestAttempts(t *testing.T) {
	each(t, map[string]told{
		"all attempts used": {func(s *story) {
			s.pushes(0)
			s.settles(s.gets("a", 0, 1, 1), queue.Nack)
			s.gen = 2
			s.now += second
			s.settles(s.gets("a", 0, 1, 2), queue.Nack)
			s.now += 60 * second
			s.settles(s.gets("a", 0, 2, 3), queue.Nack)
			s.ends(nil, queue.DeadLetter{Message: msg(0), Attempts: 3, Reason: queue.Attempts})
		}, nil},
		"count lost in a restart": {func(s *story) {
			s.pushes(0)
			s.settles(s.gets("a", 0, 1, 1), queue.Nack)
			s.gen = 2
			s.gets("a", 0, 1, 1)
		}, broken(queue.Forgotten)},
		"count lost in a second restart": {func(s *story) {
			s.pushes(0)
			s.settles(s.gets("a", 0, 1, 1), queue.Nack)
			s.gen = 2
			s.gets("a", 0, 1, 2)
			s.gen = 3
			s.gets("a", 0, 1, 1)
		}, broken(queue.Forgotten)},
		"unconfirmed nack lost in a restart": {func(s *story) {
			s.pushes(0)
			s.unconfirmed(s.gets("a", 0, 1, 1), queue.Nack)
			s.now += 60 * second
			s.gets("a", 0, 2, 2)
			s.gen = 2
			s.gets("a", 0, 1, 1)
		}, nil},
		"count decreases": {func(s *story) {
			s.pushes(0)
			s.unconfirmed(s.gets("a", 0, 1, 1), queue.Nack)
			s.unconfirmed(s.gets("a", 0, 2, 2), queue.Nack)
			s.gets("a", 0, 3, 1)
		}, broken(queue.Forgotten)},
		"expired claim not counted": {func(s *story) {
			s.pushes(0)
			s.gets("a", 0, 1, 1)
			s.now += 3600 * second
			s.gets("b", 0, 2, 1)
		}, broken(queue.Forgotten)},
		"release counted as a failed attempt": {func(s *story) {
			s.pushes(0)
			s.settles(s.gets("a", 0, 1, 1), queue.Release)
			s.gets("b", 0, 2, 2)
		}, broken(queue.Miscounted)},
		"clean leave counted as a failed attempt": {func(s *story) {
			s.pushes(0)
			s.gets("a", 0, 1, 1)
			s.Gone("g", "a", true)
			s.gets("b", 0, 2, 2)
		}, broken(queue.Miscounted)},
		"restart counted as a failed attempt": {func(s *story) {
			s.pushes(0)
			s.gets("a", 0, 1, 1)
			s.gen = 2
			s.gets("b", 0, 1, 2)
		}, broken(queue.Miscounted)},
		"counted twice": {func(s *story) {
			s.pushes(0)
			s.settles(s.gets("a", 0, 1, 1), queue.Nack)
			s.gets("b", 0, 2, 3)
		}, broken(queue.Miscounted)},
		"first delivery has attempt 2": {func(s *story) {
			s.pushes(0)
			s.gets("a", 0, 1, 2)
		}, broken(queue.Miscounted)},
		"more than the maximum attempts": {func(s *story) {
			s.pushes(0)
			for i := range uint32(4) {
				s.settles(s.gets("a", 0, uint64(i+1), i+1), queue.Nack)
				s.now += 60 * second
			}
		}, broken(queue.Beyond)},
	})
}

func TestTimes(t *testing.T) {
	each(t, map[string]told{
		"delivered between its delay and TTL": {func(s *story) {
			s.push(0, queue.Push{Delay: time.Second, TTL: 3 * time.Second})
			s.gets("a", 0, 1, 1)
		}, nil},
		"delivered before its delay ends": {func(s *story) {
			s.push(0, queue.Push{Delay: time.Minute})
			s.gets("a", 0, 1, 1)
		}, broken(queue.Early)},
		"delivered early within the clock skew": {func(s *story) {
			s.Skew = time.Minute
			s.push(0, queue.Push{Delay: time.Minute})
			s.gets("a", 0, 1, 1)
		}, nil},
		"rescheduled": {func(s *story) {
			s.push(0, queue.Push{Delay: time.Minute})
			s.Commanded(s.Command(queue.Command{Group: "g", Order: queue.Reschedule, Messages: []queue.Message{msg(0)}}), history.Acked, 1)
			s.gets("a", 0, 1, 1)
		}, nil},
		"redelivered before the nack delay ends": {func(s *story) {
			s.pushes(0)
			s.confirmed(queue.Settlement{Claim: s.gets("a", 0, 1, 1), Op: queue.Nack, For: time.Minute}, queue.SettleAnswer{})
			s.gets("a", 0, 2, 2)
		}, broken(queue.Early)},
		"redelivered before the backoff ends": {func(s *story) {
			s.pushes(0)
			s.settles(s.gets("a", 0, 1, 1), queue.Nack)
			s.settles(s.gets("a", 0, 2, 2), queue.Nack)
			s.gets("a", 0, 3, 3)
		}, broken(queue.Early)},
		"delivered after its TTL": {func(s *story) {
			s.push(0, queue.Push{TTL: time.Minute})
			s.now += 60 * second
			s.gets("a", 0, 1, 1)
		}, broken(queue.Late)},
	})
}

func TestKeys(t *testing.T) {
	push := func(s *story, offsets ...uint64) {
		for _, o := range offsets {
			s.push(o, queue.Push{Key: "k"})
		}
	}
	gets := func(s *story, offset, deliveryID uint64, attempt uint32) queue.ClaimID {
		return s.deliver(queue.Claim{Consumer: "a", Message: msg(offset), HandOut: deliveryID, Attempt: attempt, Key: "k"})
	}
	each(t, map[string]told{
		"sequential deliveries of one key": {func(s *story) {
			push(s, 0, 1)
			s.settles(gets(s, 0, 1, 1), queue.Nack)
			s.settles(gets(s, 0, 2, 2), queue.Ack)
			s.settles(gets(s, 1, 3, 1), queue.Ack)
		}, nil},
		"two messages of one key in flight": {func(s *story) {
			push(s, 0, 1)
			gets(s, 0, 1, 1)
			gets(s, 1, 2, 1)
		}, broken(queue.KeyOrder)},
		"delivered while an earlier message awaits a retry": {func(s *story) {
			push(s, 0, 1)
			s.settles(gets(s, 0, 1, 1), queue.Nack)
			gets(s, 1, 2, 1)
		}, broken(queue.KeyOrder)},
		"delivered after a restart while an earlier message awaits a retry": {func(s *story) {
			push(s, 0, 1)
			s.settles(gets(s, 0, 1, 1), queue.Nack)
			s.gen = 2
			gets(s, 1, 1, 1)
		}, broken(queue.KeyOrder)},
		"delivered after an earlier message becomes a dead letter": {func(s *story) {
			push(s, 0, 1)
			for i := range uint32(3) {
				s.settles(gets(s, 0, uint64(i+1), i+1), queue.Nack)
				s.now += 60 * second
			}
			gets(s, 1, 4, 1)
		}, nil},
		"released": {func(s *story) {
			push(s, 0, 1)
			s.settles(gets(s, 0, 1, 1), queue.Release)
			s.settles(gets(s, 0, 2, 1), queue.Ack)
			gets(s, 1, 3, 1)
		}, nil},
		"later message delivered first": {func(s *story) {
			push(s, 0, 1)
			s.settles(gets(s, 1, 1, 1), queue.Ack)
			gets(s, 0, 2, 1)
		}, broken(queue.KeyOrder)},
		"later message with higher priority delivered first": {func(s *story) {
			push(s, 0)
			s.push(1, queue.Push{Key: "k", Priority: 1})
			s.settles(gets(s, 1, 1, 1), queue.Ack)
			gets(s, 0, 2, 1)
		}, nil},
		"different keys": {func(s *story) {
			push(s, 0)
			s.pushes(1)
			gets(s, 0, 1, 1)
			s.gets("b", 1, 2, 1)
		}, nil},
	})
}

func TestPushes(t *testing.T) {
	each(t, map[string]told{
		"refused push is delivered": {func(s *story) {
			s.Pushed(s.Push(queue.Push{Client: "p", Body: body(0)}), queue.PushAnswer{Outcome: history.Refused})
			s.gets("a", 0, 1, 1)
		}, broken(queue.Stored)},
		"delivered but never pushed": {func(s *story) {
			s.gets("a", 0, 1, 1)
		}, broken(queue.Phantom)},
		"listed but never pushed": {func(s *story) {
			s.ends([]uint64{7})
		}, broken(queue.Phantom)},
		"altered body": {func(s *story) {
			s.pushes(0, 1)
			s.deliver(queue.Claim{Consumer: "a", Message: msg(0), Body: body(1), HandOut: 1, Attempt: 1})
		}, broken(queue.Altered)},
		"altered key": {func(s *story) {
			s.pushes(0)
			s.deliver(queue.Claim{Consumer: "a", Message: msg(0), Key: "k", HandOut: 1, Attempt: 1})
		}, broken(queue.Altered)},
		"stored twice": {func(s *story) {
			s.pushes(0)
			s.gets("a", 0, 1, 1)
			s.deliver(queue.Claim{Consumer: "a", Message: msg(1), Body: body(0), HandOut: 2, Attempt: 1})
		}, broken(queue.Twice)},
		"unconfirmed push stored twice": {func(s *story) {
			s.Push(queue.Push{Client: "p", Body: body(0)})
			s.gets("a", 0, 1, 1)
			s.deliver(queue.Claim{Consumer: "a", Message: msg(1), Body: body(0), HandOut: 2, Attempt: 1})
		}, broken(queue.Twice)},
		"two pushes at one offset": {func(s *story) {
			s.pushes(0)
			s.Pushed(s.Push(queue.Push{Client: "p", Body: "other"}), queue.PushAnswer{Outcome: history.Acked})
		}, broken(queue.Clash)},
		"two pushes with the same body": {func(s *story) {
			s.pushes(0)
			s.Push(queue.Push{Client: "p", Body: body(0)})
		}, broken(queue.Unusable)},
	})
}

func TestKindsAreNamed(t *testing.T) {
	for k := queue.Overlap; k <= queue.Unusable; k++ {
		if k.String() == "" || k.String() == "invalid" || (k.Guarantee() == "") != (k == queue.Unusable) {
			t.Errorf("kind %d: %q, %q", k, k, k.Guarantee())
		}
	}
}
