// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/node"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// lockCallers runs goroutines that call WithLock until stop.
type lockCallers struct {
	t       *testing.T
	ctx     context.Context // ended by stop
	cancel  context.CancelFunc
	running sync.WaitGroup
	turns   atomic.Int64
}

func newLockCallers(t *testing.T) *lockCallers {
	c := &lockCallers{t: t}
	c.ctx, c.cancel = context.WithCancel(t.Context())
	return c
}

// start adds n callers, each of which holds key for the given time, again and again.
func (c *lockCallers) start(n int, k *client.Cache, key string, hold time.Duration) {
	for range n {
		c.running.Go(func() {
			for c.ctx.Err() == nil {
				err := k.WithLock(c.ctx, key, func(ctx context.Context, _ client.LockFence) error {
					c.turns.Add(1)
					wait.Sleep(ctx, hold)
					return nil
				}, longTTL)
				if err != nil && c.ctx.Err() == nil {
					c.t.Errorf("WithLock: %v", err)
					return
				}
			}
		})
	}
}

func (c *lockCallers) stop() {
	c.cancel()
	c.running.Wait()
}

func (c *lockCallers) awaitTurns(n int64) {
	c.t.Helper()
	n += c.turns.Load()
	waitUntil(c.t, "the callers have had their turns", func() bool { return c.turns.Load() >= n })
}

// lockRequests returns how many writes and reads of keys a node has served. A new watch's snapshot is a read.
func lockRequests(t *testing.T, n *Node) (sum float64) {
	t.Helper()
	for _, series := range []string{
		`margay_publishes_total{result="stored"}`, `margay_publishes_total{result="fatal"}`, `margay_publishes_total{result="refused"}`,
		`margay_cache_reads_total{kind="get"}`, `margay_cache_reads_total{kind="list"}`,
	} {
		sum += sampleOf(t, n, series)
	}
	return sum
}

func TestLockTurnCostsTheSameWithManyWaiters(t *testing.T) {
	const clients = 4
	requestsPerTurn := func(waiters int) (requests float64) {
		Run(t, 1, func(t *testing.T, b *Bubble) {
			n := startLockNode(t, b)
			callers := newLockCallers(t)
			defer callers.stop()
			for range clients {
				callers.start(waiters/clients, n.Connect().Cache("s"), "k", 20*time.Millisecond)
			}
			callers.awaitTurns(10)
			requestsBefore, turnsBefore := lockRequests(t, n), callers.turns.Load()
			callers.awaitTurns(100)
			requests = (lockRequests(t, n) - requestsBefore) / float64(callers.turns.Load()-turnsBefore)
			if watches := sampleOf(t, n, "margay_watches "); watches > clients {
				t.Errorf("%d waiters have %v watches, want one for each client", waiters, watches)
			}
		})
		return requests
	}
	few, many := requestsPerTurn(8), requestsPerTurn(400)
	t.Logf("a turn takes %.1f requests with 8 waiters, and %.1f with 400", few, many)
	if withinBound := many <= 2*few; !withinBound { // a missing metric is NaN
		t.Error("want at most twice as many")
	}
}

func TestLockIsKeptWhileItsClientWaitsForAnotherKey(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := startLockNode(t, b)
		b.Network.SetWeather(Weather{Delay: 10 * time.Millisecond})
		holder := newContender(t, n).contend(client.LockTTL(2 * time.Second)).awaitStart()
		callers := newLockCallers(t)
		defer callers.stop()
		callers.start(800, holder.cache, "other", 200*time.Millisecond)
		holder.wantToKeep()
	})
}

func TestLockRenewalPassesItsClientsConflicts(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		const ttl = 2 * time.Second
		// Each put is then a batch of its own, so that a few thousand of them outlast the TTL.
		n := b.Start(func(cfg *node.Config) { cfg.MaxFormat = control.FormatMinimum })
		createLockCache(t, n)
		b.Network.SetWeather(Weather{Delay: 100 * time.Millisecond})
		holder := newContender(t, n).contend(client.LockTTL(ttl)).awaitStart()
		var last client.Future
		for range 4000 {
			last = holder.cache.PutAsync(t.Context(), "k", nil, client.IfAbsent())
		}
		if _, err := last.Wait(t.Context()); !errors.Is(err, client.ErrConflict) || time.Since(holder.startedAt) < ttl {
			t.Errorf("the last put got %v after %v, want a conflict after more than the TTL", err, time.Since(holder.startedAt))
		}
		holder.wantToKeep()
	})
}

func TestLockServesAClientsCallersInOrder(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		holder := newContender(t, startLockNode(t, b)).contend().awaitStart()
		var want []int
		served := make(chan int, 30)
		for i := range cap(served) {
			patience := time.Second
			if i%3 != 0 {
				patience, want = time.Minute, append(want, i)
			}
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			t.Cleanup(cancel)
			go func() {
				_ = holder.cache.WithLock(ctx, "k", func(context.Context, client.LockFence) error {
					served <- i
					return nil
				})
			}()
			time.Sleep(time.Millisecond)
		}
		time.Sleep(2 * time.Second)
		must(0, holder.leave())(t)
		time.Sleep(time.Second)
		var got []int
		for len(served) > 0 {
			got = append(got, <-served)
		}
		if !slices.Equal(got, want) {
			t.Errorf("the callers were served as %v, want %v", got, want)
		}
	})
}

// In a long queue, the first caller has less time left than a put takes.
func TestLockServesAQueueOfImpatientCallers(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := startLockNode(t, b)
		b.Network.SetWeather(Weather{Delay: 20 * time.Millisecond})
		k := n.Connect().Cache("s")
		var callers sync.WaitGroup
		var turns atomic.Int64
		for range 500 {
			callers.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), 250*time.Millisecond)
				defer cancel()
				if k.WithLock(ctx, "k", idle, longTTL) == nil {
					turns.Add(1)
				}
			})
			time.Sleep(20 * time.Millisecond)
		}
		callers.Wait()
		if turns.Load() < 50 { // a turn takes three round trips
			t.Errorf("%d callers had a turn in 10 s, want at least 50", turns.Load())
		}
		wantNoKeys(t, n)
	})
}

func TestLockHasTheOptionsOfItsOwnCaller(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := startLockNode(t, b)
		first := newContender(t, n)
		must(0, first.cache.WithLock(soon(t), "k", idle))(t)
		stallNextFlush(n, time.Second)
		first.contend(longTTL, client.LockHolder("ann"))
		time.Sleep(promptly)
		time.AfterFunc(promptly, first.cancel) // its put is in flight, and bob waits
		must(0, first.cache.WithLock(soon(t), "k", func(ctx context.Context, _ client.LockFence) error {
			e, err := first.cache.Get(ctx, "k")
			if string(e.Value) != "bob" || e.Expires.Sub(e.AppendTime) != lockTTL {
				t.Errorf("the key is %+v, want bob for %v", e, lockTTL)
			}
			return err
		}, client.LockTTL(lockTTL), client.LockHolder("bob")))(t)
	})
}

// nearAndFar starts two clients near the node that want "k" all the time, and a waiter far from it.
func nearAndFar(t *testing.T, n *Node, hold time.Duration) (near *lockCallers, far *contender) {
	near = newLockCallers(t)
	near.start(1, n.Connect().Cache("s"), "k", hold)
	near.start(3, n.Connect().Cache("s"), "k", hold)
	near.awaitTurns(1)
	far = newContender(t, n)
	n.b.Network.SetDistance(far.host, n.host(), 100*time.Millisecond)
	return near, far.contend()
}

func TestLockGoesToADistantClient(t *testing.T) {
	for _, hold := range []time.Duration{20 * time.Millisecond, 8 * time.Second} { // the second outlasts a reservation's TTL
		t.Run(hold.String(), func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				n := startLockNode(t, b)
				near, far := nearAndFar(t, n, hold)
				defer near.stop()
				must(0, far.awaitStart().leave())(t)
				near.awaitTurns(2)
				near.stop()
				wantNoKeys(t, n)
			})
		})
	}
}

// reservationOfK is the second key of "k" in a cache of one shard.
const reservationOfK = "k/margay-next-0"

func TestLockPassesOverACrashedWaiter(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := startLockNode(t, b)
		holder, far, next := newContender(t, n).contend().awaitStart(), newContender(t, n), newContender(t, n)
		b.Network.SetDistance(far.host, n.host(), 100*time.Millisecond)
		far.contend()
		next.contend()
		time.Sleep(2 * time.Second)
		must(0, holder.leave())(t)
		next.awaitStart()
		time.Sleep(2 * time.Second)
		must(next.cache.Get(soon(t), reservationOfK))(t)

		b.Network.CutOff(far.host)
		must(0, next.leave())(t)
		left := time.Now()
		must(0, next.cache.WithLock(soon(t), "k", idle))(t)
		if waited := time.Since(left); waited < time.Second || waited > 3*time.Second+2*promptly {
			t.Errorf("the next caller waited for %v, want the rest of the reservation's 3 s", waited)
		}
	})
}

func TestLockLeavesAnApplicationsKeyAlone(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := startLockNode(t, b)
		k := n.Connect().Cache("s")
		version := must(k.Put(soon(t), reservationOfK, []byte("data")))(t)
		near, far := nearAndFar(t, n, time.Second)
		defer near.stop()
		near.awaitTurns(5)
		near.stop()
		far.awaitStart()
		if e := must(k.Get(soon(t), reservationOfK))(t); e.Version != version {
			t.Errorf("the key is %+v, want version %d", e, version)
		}
	})
}

// turnBook checks each holder of one key against the previous one, and notes the clients' waits.
type turnBook struct {
	t *testing.T

	mu      sync.Mutex
	held    bool
	fence   client.LockFence
	last    map[netip.Addr]time.Time // each client's latest turn
	longest time.Duration            // the longest time between two turns of a client
}

func (b *turnBook) turn(host netip.Addr, fence client.LockFence, hold time.Duration) {
	b.mu.Lock()
	if b.held || fence.Compare(b.fence) <= 0 {
		b.t.Errorf("fence %v follows %v, whose function runs: %t", fence, b.fence, b.held)
	}
	b.held, b.fence = true, fence
	b.longest = max(b.longest, time.Since(b.last[host]))
	b.last[host] = time.Now()
	b.mu.Unlock()
	time.Sleep(hold)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.held = false
}

// Brokers and clients are at unequal distances, and a broker is killed. Two thirds of the callers want
// the key all the time, and the others give up. No key expires, so one that outlives its function stops all.
func TestLockCrowdStarvesNobody(t *testing.T) {
	const clients, callersPerClient = 5, 45
	seeds(t, 2, func(t *testing.T, b *Bubble) {
		x := startBrokers(t, b)
		x.create(control.PresetCache, control.LogSpec{Shards: new(3)})
		rng := b.Rand("scenario")
		upTo := func(d time.Duration) time.Duration { return time.Duration(rng.Int64N(int64(d))) }
		b.Network.SetWeather(Weather{Delay: time.Millisecond, Jitter: 2 * time.Millisecond})
		names := slices.Sorted(maps.Keys(x.nodes))
		for i, name := range names {
			b.Network.SetDistance(x.nodes[name].host(), x.nodes[names[(i+1)%len(names)]].host(), upTo(20*time.Millisecond))
		}
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		book := &turnBook{t: t, last: map[netip.Addr]time.Time{}}
		var callers sync.WaitGroup
		var unserved, gaveUp atomic.Int64
		call := func(k *client.Cache, host netip.Addr, patience, hold time.Duration) (served bool) {
			waiting, cancel := context.WithTimeout(ctx, patience)
			defer cancel()
			err := k.WithLock(waiting, "k", func(_ context.Context, fence client.LockFence) error {
				book.turn(host, fence, hold)
				return nil
			}, longTTL)
			if err != nil && waiting.Err() == nil {
				t.Errorf("WithLock: %v", err)
				stop()
			}
			return err == nil
		}

		caches := map[netip.Addr]*client.Cache{}
		var hosts []netip.Addr
		for i := range clients {
			host := b.Network.NewHost()
			for _, name := range names {
				b.Network.SetDistance(host, x.nodes[name].host(), time.Duration(i)*upTo(30*time.Millisecond))
			}
			hosts, caches[host] = append(hosts, host), x.ConnectFrom(host).Cache("s")
		}
		for _, host := range hosts {
			book.last[host] = time.Now()
		}
		for i := range clients * callersPerClient {
			host, hold, impatient := hosts[i%clients], upTo(200*time.Millisecond), i%3 == 0
			patience, pause := upTo(3*time.Second), upTo(10*time.Second)
			if impatient {
				callers.Go(func() {
					for wait.Sleep(ctx, pause) {
						if !call(caches[host], host, patience, hold) {
							gaveUp.Add(1)
						}
					}
				})
				continue
			}
			unserved.Add(1)
			callers.Go(func() {
				for first := true; ctx.Err() == nil; first = false {
					if call(caches[host], host, time.Hour, hold) && first {
						unserved.Add(-1)
					}
				}
			})
		}

		time.Sleep(upTo(10 * time.Second))
		victim := x.nodes[names[rng.IntN(len(names))]] // it leads the key's shard in a third of the seeds
		victim.Kill()
		time.Sleep(10 * time.Second)
		victim.Boot()
		for start := time.Now(); unserved.Load() > 0 && time.Since(start) < 3*time.Minute; {
			time.Sleep(time.Second)
		}
		left, abandoned := unserved.Load(), gaveUp.Load()
		stop()
		callers.Wait()
		t.Logf("a client waited for at most %v; %d calls gave up", book.longest, abandoned)
		if left > 0 || abandoned == 0 || book.longest > 20*time.Second {
			t.Errorf("%d callers had no turn; want none, calls that give up, and no wait above 20 s", left)
		}
		wantNoKeys(t, x.Node)
	})
}
