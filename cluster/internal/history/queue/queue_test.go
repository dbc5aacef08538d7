// SPDX-License-Identifier: Apache-2.0

package queue_test

import (
	"testing"
	"time"

	"margay.dev/cluster/internal/history"
	"margay.dev/cluster/internal/history/queue"
)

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
		"redelivered when the postponement ends": {func(s *story) {
			s.pushes(0)
			s.confirmed(queue.Settlement{Claim: s.gets("a", 0, 1, 1), Op: queue.Postpone, For: time.Minute}, queue.SettleAnswer{})
			s.now += 60 * second
			s.gets("a", 0, 2, 1)
		}, nil},
		"redelivered before the postponement ends": {func(s *story) {
			s.pushes(0)
			s.confirmed(queue.Settlement{Claim: s.gets("a", 0, 1, 1), Op: queue.Postpone, For: time.Minute}, queue.SettleAnswer{})
			s.gen = 2
			s.gets("a", 0, 1, 1)
		}, broken(queue.Early)},
		"a postponement counts as an attempt": {func(s *story) {
			s.pushes(0)
			s.settles(s.gets("a", 0, 1, 1), queue.Postpone)
			s.gets("a", 0, 2, 2)
		}, broken(queue.Miscounted)},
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
		"delivered while an earlier message is postponed": {func(s *story) {
			push(s, 0, 1)
			s.settles(gets(s, 0, 1, 1), queue.Postpone)
			s.gen = 2
			gets(s, 1, 1, 1)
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
		"earlier message delivered after a nack whose write failed": {func(s *story) {
			s.push(0, queue.Push{Key: "k", Delay: time.Second})
			push(s, 1)
			s.failedNack(gets(s, 1, 1, 1))
			gets(s, 0, 2, 1)
		}, nil},
		"later message delivered after a nack whose write failed": {func(s *story) {
			push(s, 0, 1)
			s.failedNack(gets(s, 0, 1, 1))
			gets(s, 1, 2, 1)
		}, broken(queue.KeyOrder)},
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
	for k := queue.Overlap; k <= queue.Disclosed; k++ {
		if k.String() == "" || k.String() == "invalid" || (k.Guarantee() == "") != (k == queue.Unusable) {
			t.Errorf("kind %d: %q, %q", k, k, k.Guarantee())
		}
	}
}
