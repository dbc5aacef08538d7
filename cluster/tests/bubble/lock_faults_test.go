// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"context"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/workload"
	"margay.dev/node"
	"margay.dev/wire/control"
)

// To the brokers, this holder has crashed. Since its function ignores its context, it also stands for
// one that was paused, and resumes while the next holder works.
func TestLockOfACutOffHolderEndsBeforeTheNextStarts(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		first, next := holderAndWaiter(t, startLockNode(t, b))
		b.Network.CutOff(first.host)
		first.wantLoss(lockDeadline-promptly, lockDeadline)
		if next.wantToSucceed(first); next.startedAt.Sub(first.startedAt) > lockTTL+promptly {
			t.Errorf("the next holder started after %v, want within the TTL", next.startedAt.Sub(first.startedAt))
		}
		b.Network.Heal()
		next.wantToKeep() // although the renewal in flight arrives now
		first.leaveAfterLoss()
		next.wantToKeep() // and the release
	})
}

func TestLockDeadlineCountsFromTheSending(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := startLockNode(t, b)
		first, next := holderAndWaiter(t, n)
		time.Sleep(lockRenewal - promptly)
		stallNextFlush(n, 1800*time.Millisecond) // more than the margin, and less than the time to the next renewal
		time.Sleep(1800*time.Millisecond + 2*promptly)
		b.Network.CutOff(first.host)
		next.wantToSucceed(first)
		first.wantLoss(lockRenewal+lockDeadline-promptly, lockRenewal+lockDeadline)
	})
}

func TestLockStaysLostAfterALateRenewal(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := startLockNode(t, b)
		first, next := holderAndWaiter(t, n)
		time.Sleep(lockRenewal - promptly)
		stallNextFlush(n, lockDeadline-lockRenewal+time.Second)
		first.wantLoss(lockDeadline-promptly, lockDeadline)
		if next.wantToSucceed(first); next.startedAt.Sub(first.startedAt) < lockTTL+lockRenewal-promptly {
			t.Errorf("the next holder started after %v, so the renewal was not stored", next.startedAt.Sub(first.startedAt))
		}
		first.leaveAfterLoss()
	})
}

func TestLockIsLostWhileItsShardRefusesWrites(t *testing.T) {
	for name, refuse := range map[string]func(*testing.T, *Node) (end func()){
		"read-only": func(t *testing.T, n *Node) func() {
			must(n.API().SetReadOnly(soon(t), ""))(t)
			return func() { must(0, n.API().LiftReadOnly(soon(t)))(t) }
		},
		"full": func(_ *testing.T, n *Node) func() {
			n.Disk().SetCapacity(4 << 10)
			return func() { n.Disk().SetCapacity(0) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				n := startLockNode(t, b)
				first, next := holderAndWaiter(t, n)
				end := refuse(t, n)
				first.wantLoss(lockDeadline-promptly, lockDeadline+2*lockRenewal) // a full disk takes a moment to notice
				time.Sleep(lockTTL)
				late := newContender(t, n).contend()
				time.Sleep(lockTTL)
				if closed(late.returned) {
					t.Errorf("a new waiter gave up: %v", late.err)
				}
				late.cancel()
				_ = late.leave()
				end()
				next.wantToSucceed(first)
			})
		})
	}
}

func TestLockSurvivesFailoversButNotALostMajority(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startBrokers(t, b)
		x.create(control.PresetCache, control.LogSpec{})
		first, next := holderAndWaiter(t, x.Node)
		leader := x.leader()
		leader.Kill()
		first.wantToKeep()
		leader.Boot()
		x.awaitOnline()
		b.Network.CutOff(x.leader().host()) // as if frozen
		first.wantToKeep()
		b.Network.Heal()
		x.awaitOnline()

		x.nodes["b2"].Kill()
		x.nodes["b3"].Kill()
		held := time.Since(first.startedAt)
		first.wantLoss(held, held+lockDeadline)
		x.nodes["b2"].Boot()
		next.wantToSucceed(first)
	})
}

func TestLockWhoseKeyIsDeletedEndsAtTheNextRenewal(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		first, next := holderAndWaiter(t, startLockNode(t, b))
		time.Sleep(promptly)
		must(next.cache.Delete(soon(t), "k"))(t)
		if next.wantFenceAbove(first); next.startedAt.Sub(first.startedAt) > 2*promptly {
			t.Errorf("the next holder started after %v, want at once", next.startedAt.Sub(first.startedAt))
		}
		first.wantLoss(lockRenewal-promptly, lockRenewal+promptly)
		first.leaveAfterLoss()
		next.wantToKeep()
	})
}

func TestLockEndsAtTheNextRenewalIfTheClockStepsForward(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		var step atomic.Int64
		n := b.Start(func(cfg *node.Config) {
			cfg.Wall = func() time.Time { return time.Now().Add(time.Duration(step.Load())) }
		})
		createLockCache(t, n)
		first, next := holderAndWaiter(t, n)
		time.Sleep(promptly)
		step.Store(int64(time.Minute))
		first.wantLoss(lockRenewal-promptly, lockRenewal+promptly)
		next.wantFenceAbove(first)
		first.leaveAfterLoss()
		next.wantToKeep()
	})
}

// A suspension stops the holder's monotonic clock. So here all wall clocks advance, and no timer.
func TestLockOfASuspendedHolderIsLost(t *testing.T) {
	for name, resume := range map[string]func(*contender){
		"returns at once": func(*contender) {},
		"keeps working":   func(c *contender) { c.wantLoss(0, time.Since(c.startedAt)+3*promptly) },
	} {
		t.Run(name, func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				const ttl = time.Hour // no renewal is due
				var brokerStep, holderStep atomic.Int64
				stepped := func(step *atomic.Int64) func() time.Time {
					return func() time.Time { return time.Now().Add(time.Duration(step.Load())) }
				}
				n := b.Start(func(cfg *node.Config) { cfg.Wall = stepped(&brokerStep) })
				createLockCache(t, n)
				first := newContender(t, n, client.Internal.WithWallClock(stepped(&holderStep)))
				first.contend(client.LockTTL(ttl)).awaitStart()
				brokerStep.Store(int64(ttl))
				newContender(t, n).contend().wantFenceAbove(first)
				holderStep.Store(int64(ttl))
				resume(first)
				first.leaveAfterLoss()
			})
		})
	}
}

func TestLockAfterAForcedPromotionHasAHigherGeneration(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startBrokers(t, b)
		x.create(control.PresetCache, control.LogSpec{})
		name := x.follower()
		x.nodes[name].Stop()
		x.seed = x.leader().cfg.Listen
		const ttl = 5 * time.Minute // the promotion precedes the first renewal
		first := newContender(t, x.Node).contend(client.LockTTL(ttl)).awaitStart()
		for _, n := range x.nodes {
			n.Stop()
		}
		x.nodes[name].Boot()
		waitUntil(t, "the promotion is accepted", func() bool {
			_, err := x.api.PromoteShard(t.Context(), "default", "default", "s", 0, control.PromoteRequest{Node: name, Force: true})
			return err == nil
		})
		x.seed = x.nodes[name].cfg.Listen
		next := newContender(t, x.Node).contend(client.LockTTL(ttl))
		if next.wantFenceAbove(first); next.fence.Version != first.fence.Version {
			t.Errorf("fence %v follows %v, want a version that repeats", next.fence, first.fence)
		}
		time.Sleep(time.Until(first.startedAt.Add(ttl / 5)))
		first.wantLoss(ttl/5-time.Second, ttl/5+lockTTL)
		first.leaveAfterLoss()
		must(next.cache.Get(soon(t), "k"))(t)
	})
}

// The fences of the two holders are equal, so only the cache's id keeps the first from the second's key.
func TestLockIsLostWithItsCache(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := startLockNode(t, b)
		first, next := newContender(t, n).contend().awaitStart(), newContender(t, n)
		must(0, n.API().Logs(control.PresetCache).Delete(soon(t), "default", "default", "s", 0))(t)
		createLockCache(t, n)
		time.Sleep(promptly)
		next.contend(client.LockTTL(time.Hour)).awaitStart()
		waitUntil(t, "the first client knows the new cache", func() bool {
			_, err := first.cache.Get(soon(t), "k")
			return err == nil
		})
		first.wantLoss(lockRenewal-promptly, lockRenewal+promptly)
		first.leaveAfterLoss()
		if e := must(next.cache.Get(soon(t), "k"))(t); e.Version != 1 || next.fence.Version != 1 {
			t.Errorf("the key has version %d and the fence %v, want both to start again", e.Version, next.fence)
		}
	})
}

// C8 and C9, while clients and brokers are cut off in either direction, and brokers crash.
func TestLocksUnderFaults(t *testing.T) {
	seeds(t, 2, func(t *testing.T, b *Bubble) {
		x := startBrokers(t, b)
		x.create(control.PresetCache, control.LogSpec{SegmentBytes: new(int64(8 << 10))})
		b.Network.SetWeather(Weather{Delay: 3 * time.Millisecond, Jitter: 4 * time.Millisecond, Loss: 0.01})
		var hosts []netip.Addr
		locks := workload.StartLocks(workload.Config{Log: "s", Pause: time.Second, Connect: func(opts ...client.Option) *client.Client {
			hosts = append(hosts, b.Network.NewHost())
			return x.ConnectFrom(hosts[len(hosts)-1], opts...)
		}}, 3)
		defer locks.Close()
		ctx, cancel := context.WithTimeout(t.Context(), 15*time.Minute)
		defer cancel()
		rng := b.Rand("scenario")
		for round := 0; round < 8 || locks.Losses() == 0; round++ {
			must(0, locks.Progress(ctx, 2))(t)
			host, leader, end := hosts[rng.IntN(len(hosts))], x.leader(), b.Network.Heal
			switch fault := rng.IntN(6); {
			case fault == 0:
				b.Network.CutOff(host)
			case fault == 1: // requests arrive, but responses are lost
				b.Network.Cut(netip.Addr{}, host)
			case fault == 2:
				b.Network.Cut(host, netip.Addr{})
			case leader == nil: // an election is running
			case fault == 3:
				b.Network.CutOff(leader.host())
			case fault == 4:
				for _, n := range x.nodes {
					b.Network.Cut(leader.host(), n.host())
				}
			default:
				leader.PowerCut(rng)
				end = leader.Boot
			}
			time.Sleep(time.Duration(rng.Int64N(int64(3 * workload.LockTTL))))
			end()
		}
		for _, err := range locks.Check(ctx) {
			t.Error(err)
		}
	})
}
