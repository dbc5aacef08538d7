// SPDX-License-Identifier: Apache-2.0

package window

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// shard sends one batch at a time.
type shard struct {
	*Share
	woken chan struct{}
}

func join(w *Window, n int) []shard {
	shards := make([]shard, n)
	for i := range shards {
		woken := make(chan struct{}, 1)
		shards[i] = shard{w.Join(func() { woken <- struct{}{} }), woken}
	}
	return shards
}

// send waits for a permit and returns how long that took.
func (s shard) send() time.Duration {
	begin := time.Now()
	if !s.Reserve(begin) {
		<-s.woken
	}
	s.Sent(1)
	return time.Since(begin)
}

// drive keeps all shards busy for a while, and returns the mean number of batches in flight. serve
// returns when the broker has stored a batch.
func drive(shards []shard, d time.Duration, serve func()) float64 {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	defer cancel()
	var inFlight atomic.Int64
	var wg sync.WaitGroup
	for _, s := range shards {
		wg.Go(func() {
			for ctx.Err() == nil {
				s.send()
				begin := time.Now()
				serve()
				if ctx.Err() == nil {
					inFlight.Add(int64(time.Since(begin)))
				}
				s.Answered(1, true, time.Now())
			}
		})
	}
	wg.Wait()
	return float64(inFlight.Load()) / float64(d)
}

func distance(d time.Duration) func() { return func() { time.Sleep(d) } }

func TestIdleWindowAdmitsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, s := range join(new(Window), 100) {
			if waited := s.send(); waited != 0 {
				t.Fatalf("an idle publisher waited %v", waited)
			}
			time.Sleep(time.Second)
			s.Answered(1, true, time.Now())
		}
	})
}

func TestBusyBrokerGetsFewBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cpu := make(chan struct{}, 1)
		mean := drive(join(new(Window), 1000), 10*time.Second, func() {
			cpu <- struct{}{}
			time.Sleep(200 * time.Microsecond)
			<-cpu
		})
		if mean > 100 {
			t.Errorf("%.0f of 1000 shards had a batch in the broker's queue", mean)
		}
	})
}

func TestLongLinkFills(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shards := join(new(Window), 500)
		drive(shards, time.Second, distance(100*time.Millisecond))
		if mean := drive(shards, 10*time.Second, distance(100*time.Millisecond)); mean < 490 {
			t.Errorf("%.0f of 500 shards had a batch in flight", mean)
		}
	})
}

func TestLinkThatBecomesLongerFills(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shards := join(new(Window), 200)
		drive(shards, 10*time.Millisecond, distance(time.Millisecond))
		drive(shards, 2*remeasure, distance(30*time.Millisecond))
		if mean := drive(shards, 3*time.Second, distance(30*time.Millisecond)); mean < 190 {
			t.Errorf("%.0f of 200 shards had a batch in flight", mean)
		}
	})
}

func TestStalledShardsReleaseTheirPermits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := new(Window)
		shards := join(w, 100)
		stalled := w.minimum()
		for _, s := range shards[:stalled] {
			s.send()
		}
		if waited := shards[stalled].send(); waited != patience {
			t.Errorf("the first healthy shard waited %v, want %v", waited, patience)
		}
		shards[stalled].Answered(1, false, time.Now())
		for _, s := range shards[stalled : 2*stalled] {
			if waited := s.send(); waited != 0 {
				t.Errorf("a later shard waited %v", waited)
			}
		}
	})
}

func TestUnusedPermitsPassToTheWaitingShards(t *testing.T) {
	var w Window
	shards, now := join(&w, 100), time.Now().Add(time.Hour) // the timer finds nothing overdue
	n := w.minimum()
	for i, s := range shards[:n+3] {
		if got := s.Reserve(now); got != (i < n) {
			t.Fatalf("shard %d of a window of %d: Reserve returned %v", i, n, got)
		}
	}
	shards[n].Leave(now)
	for _, s := range shards[1 : n/2] {
		s.Cancel(now)
	}
	if shards[n+1].Reserve(now) {
		t.Error("a shard reserved a permit before enough were free for a group")
	}
	shards[0].Sent(1)
	shards[0].Leave(now)
	if !shards[n+1].Reserve(now) || !shards[n+2].Reserve(now) {
		t.Error("shards that cancelled or left kept their permits")
	}
}
