// SPDX-License-Identifier: Apache-2.0

package stream

import (
	"math"
	"sync/atomic"
	"time"

	"margay.dev/broker/internal/accounting/quota"
	"margay.dev/broker/internal/delivery/fanout"
)

// minCreditStep is the size in bytes below which the remaining credit does not shorten a read.
const minCreditStep = 4 << 10

// credit is the number of bytes that the subscriber is ready to receive; see [wire.Subscribe.HasCredit].
//
// Every frame after Subscribed uses credit, but only deliveries wait for it. The subscriber can therefore
// read its lane at all times, and a response or an End never waits for the application. The last
// delivery may overdraw the credit, so that a batch of any size passes.
type credit struct {
	limited bool
	bytes   atomic.Int64
}

// Grant adds to the credit of a subscription that has one. Any goroutine may call it.
func (s *Subscription) Grant(bytes uint32) {
	s.credit.bytes.Add(int64(bytes))
	s.queue.Wake()
}

// creditLeft returns the bytes that may still be delivered. Frames that await a write count as sent.
func (s *Subscription) creditLeft() int {
	if !s.credit.limited {
		return math.MaxInt
	}
	return int(min(s.credit.bytes.Load(), math.MaxInt32)) - len(s.out)
}

func (s *Subscription) outOfCredit() bool { return s.creditLeft() <= 0 }

// stepBytes returns the most bytes to take from one source now. One batch may exceed it.
func (s *Subscription) stepBytes() int {
	return min(s.throttle.bytes, max(s.creditLeft(), minCreditStep))
}

// shardEnded returns the error of a shard that has closed. A subscription without credit must look for
// it, because its queue reports that only after the deliveries, and its commits would fail until then.
func (s *Subscription) shardEnded() error {
	for _, p := range s.parts {
		if err := p.shard.Hub().Err(); err != nil {
			return err
		}
	}
	return nil
}

// releaseQueue frees the live batches of a subscription without credit, if it may read them from the log
// later. No write timeout ends such a subscription, so it could hold them indefinitely.
func (s *Subscription) releaseQueue() {
	if records, _ := s.queue.Depth(); records == 0 || s.stop != fanout.CatchUp || !s.outOfCredit() {
		return
	}
	for _, p := range s.parts {
		if p.live {
			p.shard.Hub().Leave(s.queue)
			p.live = false
			s.tally.catchUps++
		}
	}
	s.queue.Clear()
	s.taken = fanout.Taken{}
}

// throttle pauses deliveries while a quota is exhausted. Commits and progress reports continue.
type throttle struct {
	account quota.Account
	bytes   int         // most bytes that the current step may take from one source; 0 while paused
	resume  *time.Timer // nil before the first pause
}

// ChargeTo subjects the subscription to an account's outbound quotas. Call it before the first Step.
func (s *Subscription) ChargeTo(a quota.Account) { s.throttle.account = a }

// Throttled reports whether a quota kept the last Step from delivering. If so,
// [Subscription.Ready] receives a value when another Step is due.
func (s *Subscription) Throttled() bool { return s.throttle.bytes == 0 }

// checkQuota sets the size of the next delivery, or schedules a wake-up if there can be none.
func (s *Subscription) checkQuota() {
	t := &s.throttle
	records, pause := t.account.Deliverable(quota.AssumedRecord)
	t.bytes = min(records, readChunk/quota.AssumedRecord) * quota.AssumedRecord
	switch {
	case records > 0:
	case t.resume == nil:
		t.resume = time.AfterFunc(pause, s.queue.Wake)
	default:
		t.resume.Reset(pause)
	}
}
