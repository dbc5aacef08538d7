// SPDX-License-Identifier: Apache-2.0

package queue_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/cluster/internal/history"
	"margay.dev/cluster/internal/history/queue"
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

// failedNack is a nack that a full disk refuses.
func (s *story) failedNack(id queue.ClaimID) {
	s.Group("g", queue.Group{AckWait: time.Hour, MaxAttempts: 3, ByKey: true, WritesFail: true})
	s.confirmed(queue.Settlement{Claim: id, Op: queue.Nack}, queue.SettleAnswer{Outcome: history.Refused})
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
