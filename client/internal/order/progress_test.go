// SPDX-License-Identifier: Apache-2.0

package order

import (
	"testing"
	"time"
)

// slowLine returns a line that has written two batches at the returned time.
func slowLine() (*Line[int], time.Time) {
	now := time.Unix(1000, 0)
	l := New[int](Config{Window: 4, Named: 1, AnswerWait: 30 * time.Second, Stall: time.Minute, MaxTransfer: 4 * time.Minute})
	l.Up()
	for i := range uint64(2) {
		l.Push(&Item[int]{Sequence: i + 1, Deadline: now.Add(time.Minute)})
		l.Take(now)
	}
	l.Written(now)
	return l, now
}

func TestTransferEndsBeforeTheShardForgetsItsProducer(t *testing.T) {
	l, start := slowLine()
	now := start
	for l.Len() > 0 && now.Sub(start) < time.Hour {
		now = now.Add(time.Second)
		l.Transferring(now)
		l.Expire(now, "")
	}
	if took := now.Sub(start); took != 5*time.Minute {
		t.Errorf("the batches expired after %v, want 5m", took)
	}
}

func TestLaterResponseDoesNotHideAMissingOne(t *testing.T) {
	for ticket, overdue := range map[uint64]bool{1: false, 2: true} {
		l, start := slowLine()
		l.Acknowledged(ticket, start.Add(20*time.Second))
		l.Stored(ticket, false)
		if got := l.Overdue(start.Add(31 * time.Second)); got != overdue {
			t.Errorf("after the response to batch %d, overdue is %v", ticket, got)
		}
	}
}

func TestWhatCountsAsProgressOnceTheShardHasABatch(t *testing.T) {
	for name, tc := range map[string]struct {
		replicating bool
		want        time.Duration
	}{
		"other uploads do not":    {false, time.Minute},
		"replication, for a time": {true, 5 * time.Minute},
	} {
		l, start := slowLine()
		now := start
		for l.Len() > 0 && now.Sub(start) < time.Hour {
			now = now.Add(time.Second)
			l.Waiting(2, tc.replicating, now)
			l.Transferring(now)
			l.Expire(now, "")
		}
		if took := now.Sub(start); took != tc.want {
			t.Errorf("%s: the batches expired after %v, want %v", name, took, tc.want)
		}
	}
}

func TestResendsToAStalledShardAreNoProgress(t *testing.T) {
	l, now := slowLine()
	for attempt, counts := range []bool{true, true, false} { // the second may be for a new leader
		now = now.Add(time.Second)
		l.Transferring(now)
		if got := l.Progress().Equal(now); got != counts {
			t.Errorf("attempt %d: progress is %v", attempt+1, got)
		}
		l.Waiting(l.Items()[0].Ticket, false, now)
		l.Lost()
		l.Up()
		l.Take(now)
	}
}

func TestTransferHasItsFullTimeAfterItsPredecessor(t *testing.T) {
	l, start := slowLine()
	l.Acknowledged(1, start.Add(4*time.Minute))
	l.Stored(1, false)
	now := start.Add(7 * time.Minute)
	l.Waiting(2, true, now)
	if !l.Progress().Equal(now) {
		t.Errorf("the last progress is %v old", now.Sub(l.Progress()))
	}
}
