// SPDX-License-Identifier: Apache-2.0

package shard_test

import (
	"testing"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

const grace = time.Minute

func (l *log) setLast(id uint64) {
	l.t.Helper()
	n := len(l.responses)
	l.step(&shard.SetLast{ID: id, Grace: grace, Batch: records(l.t, id, 1, 1), To: id})
	l.flush()
	if len(l.responses) != n+1 || l.lastResponse().Err != nil {
		l.t.Fatalf("set the last will of session %d: got %+v, want one success", id, l.responses[n:])
	}
}

// published counts the batches of a session that are in the log.
func (l *log) published(id uint64) (n int) {
	for _, b := range l.batches {
		if !b.IsControl() && b.ProducerID() == id {
			n++
		}
	}
	return n
}

// A last will is published once when its session is lost, and readers see it. A cleared will is
// never published.
func TestLastWillIsPublishedOnce(t *testing.T) {
	l := newLog(t, shard.Config{})
	l.setLast(7)
	l.setLast(8)
	l.step(&shard.ClearLast{ID: 8, To: 8})
	for range 2 {
		l.step(shard.ConnectionLost{ID: 7})
		l.step(shard.ConnectionLost{ID: 8})
	}
	if l.eff.LastsPublished != 1 {
		t.Errorf("LastsPublished = %d, want 1", l.eff.LastsPublished)
	}
	l.flush()
	if l.published(7) != 1 || l.published(8) != 0 || len(l.seen) != 1 {
		t.Fatalf("published %d and %d times, readers saw %v", l.published(7), l.published(8), l.seen)
	}
	for range 2 {
		l.reopen()
		l.now += 2 * grace.Microseconds()
		l.passTime()
		l.now += 2 * grace.Microseconds()
		l.passTime()
	}
	if l.published(7) != 1 || l.published(8) != 0 {
		t.Fatalf("after a restart: published %d and %d times", l.published(7), l.published(8))
	}
	l.setLast(7) // the session returns, and is lost again
	l.step(shard.ConnectionLost{ID: 7})
	l.flush()
	if l.published(7) != 2 || l.core.View().Producers != 0 {
		t.Fatalf("published %d times, %d producers", l.published(7), l.core.View().Producers)
	}
}

// After a restart, a session has its grace period to reconnect, counted from the opening. This also
// holds for a will in a checkpoint.
func TestLastWillsAfterARestart(t *testing.T) {
	l := newLog(t, shard.Config{SegmentBytes: 4 << 10})
	for id := uint64(7); id <= 10; id++ {
		l.setLast(id)
	}
	for seq := uint64(1); seq < 60; seq++ {
		l.publish(1, seq, seq-1, 10)
		l.flush()
	}
	l.now += 10 * grace.Microseconds()
	l.reopen()
	l.passTime() // the grace periods begin
	batches := len(l.batches)
	l.setLast(7) // unchanged, so nothing is written
	if len(l.batches) != batches {
		t.Error("registering an unchanged will caused a write")
	}
	l.step(shard.LastAlive{ID: 8})
	l.step(&shard.ClearLast{ID: 9})
	l.now += grace.Microseconds() - 10
	l.passTime()
	if l.published(10) != 0 {
		t.Fatal("a will was published during its grace period")
	}
	l.now += 20
	l.passTime()
	for id, want := range map[uint64]int{7: 0, 8: 0, 9: 0, 10: 1} {
		if n := l.published(id); n != want {
			t.Errorf("the will of session %d was published %d times, want %d", id, n, want)
		}
	}
	if at := l.core.Next(); at != 0 {
		t.Errorf("Next() = %d, want 0", at)
	}
}

func TestQuotaRefusesOnlyNewAndChangedWills(t *testing.T) {
	l := newLog(t, shard.Config{})
	l.setLast(7)
	l.reopen()
	l.passTime()
	over, batches := code.New(code.Overloaded, "over quota"), len(l.batches)
	for _, x := range []struct {
		id      uint64
		grace   time.Duration
		refused bool
	}{{8, grace, true}, {7, 2 * grace, true}, {7, grace, false}} {
		l.step(&shard.SetLast{ID: x.id, Grace: x.grace, Batch: records(t, x.id, 1, 1), To: x.id, OverQuota: over})
		l.flush()
		if err := l.lastResponse().Err; (err != nil) != x.refused {
			t.Errorf("%+v: %v", x, err)
		}
	}
	l.now += 2 * grace.Microseconds()
	l.passTime()
	if len(l.batches) != batches {
		t.Error("a refused will was stored, or the renewed will was published")
	}
}

// A will whose write fails is retried by the core, because its session is gone.
func TestLastWillIsRetriedAfterAFailedWrite(t *testing.T) {
	l := newLog(t, shard.Config{})
	l.setLast(7)
	l.step(shard.Space{Full: true})
	l.step(shard.ConnectionLost{ID: 7})
	l.flush()
	l.step(shard.Space{})
	if l.published(7) != 0 {
		t.Fatal("published on a full disk")
	}
	l.now += time.Minute.Microseconds()
	if at := l.core.Next(); at == 0 || at > l.now {
		t.Fatalf("Next() = %d, want a retry that is already due", at)
	}
	l.step(shard.Time{})
	l.eff.Append = nil // the write fails
	l.step(shard.WriteFailed{Err: code.New(code.StorageFull, "full")})
	l.collect()
	l.now += time.Minute.Microseconds()
	l.passTime()
	if l.published(7) != 1 {
		t.Fatalf("published %d times", l.published(7))
	}
	if _, err := batch.CheckStored(l.batches[len(l.batches)-1]); err != nil {
		t.Error(err)
	}
}

func TestLastWillsAreBounded(t *testing.T) {
	l := newLog(t, shard.Config{MaxLasts: 2})
	l.setLast(7)
	l.setLast(8)
	set := func(id uint64, b batch.Batch, want code.Code) {
		t.Helper()
		l.step(&shard.SetLast{ID: id, Batch: b, To: id})
		wantCode(t, l.eff.Answers[0].Err, want)
		l.collect()
	}
	set(9, records(t, 9, 1, 1), code.TooMany)
	set(8, records(t, 8, 1, 6000), code.TooLarge)
	l.setLast(8)
	l.step(shard.Space{Full: true})
	set(8, records(t, 8, 1, 1), code.StorageFull)
}

// The session ends while its request to clear the will is pending. If that write then fails, no client
// is left to repeat the request, and nothing else would end the will before the next restart.
func TestLastWillIsPublishedIfItsClearingFailsAfterTheSessionEnded(t *testing.T) {
	for lost, want := range map[bool]int{true: 1, false: 0} {
		l := newLog(t, shard.Config{})
		l.setLast(7)
		l.step(&shard.ClearLast{ID: 7})
		if lost {
			l.step(shard.ConnectionLost{ID: 7})
		}
		l.eff.Append = nil // the write fails
		l.step(shard.WriteFailed{Err: code.New(code.Unavailable, "the disk refused a write")})
		l.collect()
		l.now += time.Minute.Microseconds()
		l.passTime()
		if got := l.published(7); got != want {
			t.Errorf("the session has ended: %v; the will was published %d times, want %d", lost, got, want)
		}
	}
}
