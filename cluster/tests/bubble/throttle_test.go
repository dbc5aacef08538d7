// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"context"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

const shortJob = 100 * time.Millisecond

func perSecond(n int) client.Rate { return client.Rate{Count: n, Per: time.Second} }

// Q25
func TestThrottleUsesItsSlots(t *testing.T) {
	const slots = 12
	for name, start := range map[string]func(*throttledQueue){
		"large workers":  func(x *throttledQueue) { x.startWorkers(3, 8, lasting(shortJob)) },
		"a handler each": func(x *throttledQueue) { x.startWorkers(slots, 1, lasting(shortJob)) },
		"one slow worker": func(x *throttledQueue) { // it must not hoard slots
			x.startWorker(1, lasting(time.Minute))
			x.startWorker(2*slots, lasting(shortJob))
		},
	} {
		t.Run(name, func(t *testing.T) {
			inEachLayout(t, client.Throttle{MaxRunning: slots}, func(t *testing.T, x *throttledQueue) {
				x.push(800, "")
				start(x)
				const samples = 300
				busy := 0
				for range samples {
					time.Sleep(7 * time.Millisecond)
					started, done := x.counts()
					busy += started - done
				}
				used := 100 * busy / samples / slots
				t.Logf("%d%% of the slots are used", used)
				if used < 90 {
					t.Error("want at least 90%")
				}
				x.wantPeak("", slots)
			})
		})
	}
}

// Q26
func TestThrottleUsesItsRate(t *testing.T) {
	for _, rate := range []int{20, 400} {
		inEachLayout(t, client.Throttle{Rate: perSecond(rate)}, func(t *testing.T, x *throttledQueue) {
			x.push(100+5*rate, "")
			x.startWorkers(3, rate/10, lasting(shortJob))
			used := 100 * x.startsWithin(2*time.Second) / (2 * rate)
			t.Logf("%d%% of %d a second are used", used, rate)
			if used < 90 {
				t.Error("want at least 90%")
			}
			x.wantRate(rate, 1)
		})
	}
}

// Q26: prefetched jobs would all start when the dependency recovers.
func TestThrottledJobsDoNotPileUpInABlockedWorker(t *testing.T) {
	inEachLayout(t, client.Throttle{Rate: perSecond(20)}, func(t *testing.T, x *throttledQueue) {
		x.push(400, "")
		recovery := time.Now().Add(3 * time.Second)
		x.startWorkers(2, 8, func(ctx context.Context) { wait.Sleep(ctx, max(time.Until(recovery), time.Millisecond)) })
		time.Sleep(time.Until(recovery) - time.Millisecond)
		n := x.startsWithin(time.Second)
		t.Logf("%d jobs start in the second after the recovery", n)
		if n < 18 {
			t.Error("the group has not recovered")
		}
		x.wantRate(20, 1)
	})
}

func TestKeyAtItsLimitDelaysNoOtherKey(t *testing.T) {
	inEachLayout(t, client.Throttle{KeyMaxRunning: 2, KeyRate: perSecond(10), KeyBurst: 2}, func(t *testing.T, x *throttledQueue) {
		x.push(1000, "busy")
		x.push(20, "")
		x.startWorker(8, lasting(shortJob))
		time.Sleep(500 * time.Millisecond)
		x.mu.Lock()
		others := len(x.peak) - 2
		x.mu.Unlock()
		if others != 20 {
			t.Errorf("%d of the other 20 keys have run", others)
		}
		if n := x.startsWithin(2 * time.Second); n < 18 || n > 22 {
			t.Errorf("%d jobs of the busy key started in 2 s, want 20", n)
		}
		x.wantPeak("busy", 2)
		if i := must(x.group.Info(soon(t)))(t); !i.Throttled {
			t.Errorf("the group reports %+v", i)
		}
	})
}

func TestLoopCollectsABatchFromAThrottledGroup(t *testing.T) {
	inEachLayout(t, client.Throttle{Rate: perSecond(1000)}, func(t *testing.T, x *throttledQueue) {
		x.push(100, "")
		for _, options := range [][]client.ConsumeOption{nil, {client.Internal.DeferStarts(0)}} {
			consumer := must(x.queue.Consume(t.Context(), "g", options...))(t)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			for m, err := range consumer.Messages(ctx) {
				if must(0, err)(t); !client.Internal.Throttled(m) {
					t.Error("the message is not marked")
				}
				if consumer.InFlight() == 20 {
					break
				}
			}
			cancel()
			time.Sleep(shortJob)
			if i := must(x.group.Info(soon(t)))(t); i.InFlight != 20 {
				t.Errorf("%d messages are in flight, and the loop has 20", i.InFlight)
			}
			consumer.Close()
		}
	})
}

// Q26: this is how a gateway receives.
func TestRelayGetsOnlyItsConcurrencyAndKeepsTheRate(t *testing.T) {
	inEachLayout(t, client.Throttle{Rate: perSecond(20)}, func(t *testing.T, x *throttledQueue) {
		x.push(100, "")
		for range 5 {
			consumer := must(x.queue.Consume(t.Context(), "g", client.Internal.DeferStarts(10), client.Concurrency(2)))(t)
			ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
			var got []*client.Message
			for m := range consumer.Messages(ctx) {
				if m != nil {
					x.noteStart("")()
					got = append(got, m)
				}
			}
			cancel()
			if len(got) != 2 {
				t.Fatalf("received %d messages for 2 handlers", len(got))
			}
			for _, m := range got {
				m.AckAsync()
			}
			must(0, consumer.Drain(soon(t)))(t)
		}
		x.wantRate(20, 1)
	})
}

// Q25, Q26
func TestSlotsOfALostWorkerRest(t *testing.T) {
	for name, lose := range map[string]func(*throttledWorker){"killed": (*throttledWorker).kill, "disconnected": (*throttledWorker).disconnect} {
		t.Run(name, func(t *testing.T) {
			inEachLayout(t, client.Throttle{MaxRunning: 8, Rate: perSecond(20)}, func(t *testing.T, x *throttledQueue) {
				x.push(100, "")
				w := x.startWorker(8, lasting(time.Minute))
				time.Sleep(throttleAckWait)
				x.startWorker(16, lasting(time.Minute))
				lose(w)
				if n := x.startsWithin(throttleAckWait / 2); n != 0 {
					t.Errorf("%d jobs have taken the slots at once", n)
				}
				if n := x.startsWithin(throttleAckWait); n != 8 {
					t.Errorf("%d jobs have started after the rest, want 8", n)
				}
				x.wantPeak("", 8)
				x.wantRate(20, 1)
			})
		})
	}
}

// Q25
func TestMaxRunningHoldsThroughACrashOfTheLeader(t *testing.T) {
	for _, job := range []time.Duration{shortJob, 3 * time.Second, time.Minute} {
		t.Run(job.String(), func(t *testing.T) {
			inEachLayout(t, client.Throttle{MaxRunning: 8}, func(t *testing.T, x *throttledQueue) {
				x.push(2000, "")
				x.startWorkers(2, 8, lasting(job))
				time.Sleep(1050 * time.Millisecond)
				x.crashLeader()
				time.Sleep(throttleAckWait * 9 / 8)
				waitUntil(t, "the slots are used again", func() bool { return must(x.group.Info(soon(t)))(t).InFlight >= 7 })
				time.Sleep(time.Second)
				x.wantPeak("", 8)
			})
		})
	}
}

// Q26
func TestNewLeaderAddsOneBurstAndNoPause(t *testing.T) {
	inEachLayout(t, client.Throttle{Rate: perSecond(20)}, func(t *testing.T, x *throttledQueue) {
		x.push(1000, "")
		x.startWorkers(2, 8, lasting(shortJob))
		time.Sleep(time.Second)
		x.crashLeader()
		time.Sleep(throttleAckWait / 2)
		if n := x.startsWithin(time.Second); n < 18 {
			t.Errorf("%d jobs started in a second under the new leader", n)
		}
		x.wantRate(20, 2)
	})
}

// Q25
func TestLimitOfAKeyHoldsThroughACrashOfTheLeader(t *testing.T) {
	withThrottle(t, throttleLayout{1, 1}, client.Throttle{KeyMaxRunning: 2}, func(_ *testing.T, x *throttledQueue) {
		x.push(10, "k")
		x.startWorker(2, lasting(time.Minute))
		time.Sleep(shortJob)
		x.crashLeader()
		x.startWorker(8, lasting(time.Minute))
		time.Sleep(2 * throttleAckWait)
		x.mu.Lock()
		defer x.mu.Unlock()
		if x.peak["k"] > 2 || x.running["k"] != 2 {
			x.t.Errorf("up to %d jobs of the key ran, and %d still do", x.peak["k"], x.running["k"])
		}
	})
}

func TestJobThatIgnoresItsContextExceedsMaxRunningButNotTheRate(t *testing.T) {
	withThrottle(t, throttleLayout{1, 1}, client.Throttle{MaxRunning: 2, Rate: perSecond(5)}, func(_ *testing.T, x *throttledQueue) {
		x.push(10, "")
		w := x.startWorker(2, func(context.Context) { time.Sleep(3 * throttleAckWait) })
		time.Sleep(time.Second)
		x.startWorker(8, lasting(time.Minute))
		w.kill()
		time.Sleep(2 * throttleAckWait)
		x.wantPeak("", 4)
		x.wantRate(5, 1)
	})
}

func TestThrottleIsSetAndRemovedWhileWorkersRun(t *testing.T) {
	inEachLayout(t, client.Throttle{}, func(t *testing.T, x *throttledQueue) {
		x.push(1500, "")
		x.startWorkers(2, 8, lasting(shortJob))
		for _, step := range []struct {
			limits      client.Throttle
			least, most int
		}{
			{client.Throttle{MaxRunning: 4}, 36, 40},
			{client.Throttle{}, 144, 160},
			{client.Throttle{Rate: perSecond(12)}, 11, 16},
		} {
			must(0, x.group.Update(soon(t), client.GroupConfig{AckWait: throttleAckWait, Throttle: &step.limits}))(t)
			time.Sleep(3 * shortJob)
			if n := x.startsWithin(time.Second); n < step.least || n > step.most {
				t.Errorf("%d jobs started in a second with %v, want %d to %d", n, &step.limits, step.least, step.most)
			}
		}
	})
}

// Q25
func TestGrownStreamDividesItsSlotsAgain(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := b.Start()
		n.Create(control.StreamSpec{Name: "s", Shards: new(2)})
		x := &throttledQueue{Node: n, t: t, queue: n.Connect().Queue("s"), running: map[string]int{}, peak: map[string]int{}}
		n.OverTLS()
		must(0, x.queue.Group("g").Ensure(soon(t), client.GroupConfig{Throttle: &client.Throttle{MaxRunning: 8}}))(t)
		x.push(1000, "")
		x.startWorker(32, lasting(shortJob))
		grow := control.LogPatch{Shards: new(4), MoveKeys: true}
		must(n.API().Logs(control.PresetStream).Update(t.Context(), "default", "default", "s", 0, grow))(t)
		time.Sleep(2 * time.Second)
		x.push(1000, "")
		time.Sleep(time.Second)
		if got := x.startsWithin(time.Second); got < 72 || got > 80 {
			t.Errorf("%d jobs started in a second, want 80 from 8 slots", got)
		}
	})
}

// A gateway that stops closes its consumers too, while its workers' jobs go on.
func TestClosedConsumerFreesItsSlotsAtOnce(t *testing.T) {
	withThrottle(t, throttleLayout{1, 1}, client.Throttle{MaxRunning: 1}, func(t *testing.T, x *throttledQueue) {
		x.push(10, "")
		relay := must(x.queue.Consume(t.Context(), "g", client.Internal.DeferStarts(1), client.Concurrency(1)))(t)
		for m, err := range relay.Messages(soon(t)) {
			must(0, err)(t)
			x.noteStart(string(m.Key))
			break
		}
		x.startWorker(8, lasting(time.Minute))
		relay.Close()
		time.Sleep(shortJob)
		x.wantPeak("", 2)
	})
}
