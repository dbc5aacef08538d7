// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/broker/host"
	"margay.dev/broker/internal/hosttest"
	"margay.dev/broker/shard"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

var clockSteps = map[string]time.Duration{"ahead": 2 * time.Minute, "behind": -2 * time.Minute}

func keepsAMinute(l *control.Log) { l.MaxAge = time.Minute }

// wantTrueTime publishes on m and checks the record's append time, and that nothing has expired.
func (x *trio) wantTrueTime(m *member) {
	x.t.Helper()
	x.want(x.acked(x.publish(m)), "the publish was not acknowledged")
	v := x.shard(m).View()
	off := time.UnixMicro(v.LastAppend).Sub(time.Unix(1e9, 0).Add(x.now))
	x.want(off == 0 && v.Start.Offset == 0, "the append time is off by %v, and the log starts at %d", off, v.Start.Offset)
}

func TestLeaderIgnoresAStepOfItsClock(t *testing.T) {
	for name, step := range clockSteps {
		t.Run(name, func(t *testing.T) {
			x := newTrio(t, keepsAMinute)
			x.wantTrueTime(x.a)
			x.makeUnfit(x.b)
			x.c.cutOff = true // one clock against one
			x.run(5 * time.Second)
			x.a.ahead = step
			x.wantTrueTime(x.a) // before any ping
			x.run(20 * time.Second)
			x.wantTrueTime(x.a)
			unfit := x.a.Host().Heartbeat().Unfit
			x.want(strings.HasPrefix(unfit, "the clock differs") && x.b.Host().Heartbeat().Unfit == "", "unfit: %q", unfit)
			x.a.ahead = 0
			x.run(10 * time.Second)
			x.wantTrueTime(x.a)
			x.want(x.a.Host().Heartbeat().Unfit == "", "still unfit")
		})
	}
}

func TestLeaderWithAWrongClockChoosesASuccessor(t *testing.T) {
	for _, step := range clockSteps {
		x := newTrio(t, keepsAMinute)
		x.wantTrueTime(x.a)
		x.a.ahead = step
		x.wantTrueTime(x.awaitLeader(20*time.Second, x.b, x.c))
	}
}

func TestNewLeaderIgnoresItsWrongClock(t *testing.T) {
	for name, step := range clockSteps {
		t.Run(name, func(t *testing.T) {
			x := newTrio(t, keepsAMinute)
			x.wantTrueTime(x.a)
			x.makeUnfit(x.c)
			x.b.ahead = step
			x.a.cutOff = true
			x.elect(x.b, 2)
			x.run(10 * time.Second)
			x.wantTrueTime(x.b)
		})
	}
}

func TestBrokerLeadsOnlyOnceItHasHeardOtherClocks(t *testing.T) {
	for name, step := range clockSteps {
		t.Run(name, func(t *testing.T) {
			for _, members := range [][]string{{"a", "b", "c"}, {"a"}} { // an only copy waits for no connection
				x := newBrokers(t, keepsAMinute)
				x.a.ahead = step
				x.makeUnfit(x.b, x.c)
				x.place(members...)
				x.run(2 * time.Second)
				x.wantTrueTime(x.a)
			}
		})
	}
}

func TestMajorityOfClocksIsFollowed(t *testing.T) {
	x := newTrio(t, keepsAMinute)
	x.wantTrueTime(x.a)
	x.makeUnfit(x.b, x.c)
	x.b.ahead = time.Hour
	x.c.ahead = time.Hour
	x.run(10 * time.Second)
	x.publish(x.a)
	off := time.UnixMicro(x.shard(x.a).View().LastAppend).Sub(time.Unix(1e9, 0).Add(x.now))
	x.want(off > time.Hour-time.Second && off <= time.Hour, "the append time is %v ahead", off)
}

func TestSingleNodeIgnoresAStepOfItsClock(t *testing.T) {
	for name, step := range clockSteps {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var ahead atomic.Int64
				l, fs := hosttest.Log(hosttest.KeepNewest), memfs.New(rand.New(rand.NewPCG(1, 1)))
				plane := hosttest.NewPlane(l)
				clocks := func(c *host.Config) {
					c.Clock, c.Wall = time.Now, func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
				}
				r := hosttest.Start(t, fs, plane, clocks)
				h := hosttest.Hold(t, r, l)
				put := func(key string) {
					t.Helper()
					if _, err := h.Send(batch.Record{Key: []byte(key), Value: []byte("v"), Timestamp: 1, TTL: time.Minute}); err != nil {
						t.Fatal(err)
					}
				}
				want := func(key string, present bool) {
					t.Helper()
					e, ok := h.Keys().Get([]byte(key))
					if v := h.Shard.View(); (ok && v.Holds(e, h.Shard.Now())) != present {
						t.Fatalf("key %s is present: %t", key, !present)
					}
				}
				saved := func() bool {
					synctest.Wait()
					_, err := vfs.ReadFile(fs, "/data/clock.json", 1<<10)
					return err == nil
				}
				put("before")
				ahead.Store(int64(step))
				time.Sleep(10 * time.Second)
				want("before", true)
				if !saved() {
					t.Error("a crash would lose the node's time")
				}
				r.Stop()
				r = hosttest.Start(t, fs, plane, clocks)
				h = hosttest.Hold(t, r, l)
				put("during")
				time.Sleep(10 * time.Second)
				ahead.Store(0)
				time.Sleep(39 * time.Second)
				want("before", true)
				time.Sleep(10 * time.Second)
				want("before", false)
				want("during", true)
				time.Sleep(2 * time.Second)
				want("during", false)
				if saved() {
					t.Error("the saved time outlived the step")
				}
				r.Stop()
			})
		})
	}
}

// A key that expired while the shard had no leader is absent at once, and its tombstone is written
// automatically.
func TestKeysThatExpiredWithoutALeader(t *testing.T) {
	fs := memfs.New(rand.New(rand.NewPCG(1, 1)))
	l := hosttest.Log(hosttest.KeepNewest)
	p := hosttest.NewPlane(l)
	r := hosttest.Start(t, fs, p)
	h := hosttest.Hold(t, r, l)
	h.Correlation++
	q := hosttest.RequestOf(t, h.Answers, h.Correlation, batch.Record{Key: []byte("k"), Value: []byte("v"), Timestamp: 1, TTL: time.Hour})
	if _, err := hosttest.Ask(t, h.Shard, h.Answers, q); err != nil {
		t.Fatal(err)
	}
	r.Stop()
	r = hosttest.Start(t, fs, p, func(c *host.Config) {
		c.Wall = func() time.Time { return time.Now().Add(2 * time.Hour) }
	})
	h = hosttest.Hold(t, r, l)
	hosttest.Eventually(t, "the tombstone", func() bool { return h.Shard.View().Ceiling == 2 })
	if _, ok := h.Keys().Get([]byte("k")); ok {
		t.Fatal("the expired key is still in the index")
	}
}

// A key that was reported as absent stays absent if the clock steps back, for readers and writers.
func TestExpiryWithAClockThatGoesBack(t *testing.T) {
	var ahead atomic.Int64
	l := hosttest.Log(hosttest.KeepNewest)
	r := hosttest.Start(t, memfs.New(rand.New(rand.NewPCG(1, 1))), hosttest.NewPlane(l), func(c *host.Config) {
		c.Wall = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
	})
	h := hosttest.Hold(t, r, l)
	h.Correlation++
	q := hosttest.RequestOf(t, h.Answers, h.Correlation, batch.Record{Key: []byte("k"), Value: []byte("v"), Timestamp: 1, TTL: time.Hour})
	if _, err := hosttest.Ask(t, h.Shard, h.Answers, q); err != nil {
		t.Fatal(err)
	}
	e, ok := h.Keys().Get([]byte("k"))
	if v := h.Shard.View(); !ok || !v.Holds(e, h.Shard.Now()) {
		t.Fatal("the key is absent before its expiry")
	}
	ahead.Store(int64(2 * time.Hour))
	v := h.Shard.View()
	if v.Holds(e, h.Shard.Now()) {
		t.Fatal("the key is present after its expiry")
	}
	ahead.Store(0)
	if v.Holds(e, h.Shard.Now()) {
		t.Fatal("the key reappeared after the clock stepped back")
	}
	if _, err := h.Put("k", "w", func(r *host.Request) { r.Publish.Conditions = []shard.Condition{{}} }); err != nil {
		t.Fatalf("conditional create of the expired key: %v", err)
	}
}
