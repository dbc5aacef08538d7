// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
)

// longTTL outlasts each test, so a key that vanishes was released.
var longTTL = client.LockTTL(time.Hour)

// wantNoKeys checks that every lock and reservation of "s" ends.
func wantNoKeys(t *testing.T, n *Node) {
	t.Helper()
	time.Sleep(lockTTL) // for the writes in flight
	for e, err := range n.Connect().Cache("s").List(soon(t)) {
		t.Errorf("the key %q is left: %v", e.Key, err)
	}
}

func TestLockThatIsWonLongAfterItsCallerLeftIsReleased(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := startLockNode(t, b)
		c := newContender(t, n)
		must(0, c.cache.WithLock(soon(t), "k", idle))(t)
		stallNextFlush(n, 3*time.Second)
		c.contend(longTTL)
		time.Sleep(promptly)
		c.cancel()
		left := time.Now()
		if err := c.leave(); !errors.Is(err, context.Canceled) || time.Since(left) > time.Second {
			t.Errorf("got %v after %v, want the context's error within a second", err, time.Since(left))
		}
		wantNoKeys(t, n)
	})
}

func TestLocksAreNotLeftHeldAfterAFailover(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startBrokers(t, b)
		x.create(control.PresetCache, control.LogSpec{})
		leader := x.leader()
		x.seed = x.nodes[x.follower()].cfg.Listen
		k := x.Connect().Cache("s")
		var callers sync.WaitGroup
		for i := range 300 {
			callers.Go(func() {
				time.Sleep(time.Duration(i) * 20 * time.Millisecond)
				ctx, cancel := context.WithTimeout(t.Context(), 250*time.Millisecond)
				defer cancel()
				_ = k.WithLock(ctx, fmt.Sprint(i), idle, longTTL) // many time out
			})
		}
		time.Sleep(time.Second)
		leader.Kill()
		callers.Wait()
		wantNoKeys(t, x.Node)
	})
}

// loseResponses lets a put win, and hides that until its outcome is unknown and the caller has left.
func loseResponses(t *testing.T, n *Node) {
	t.Helper()
	c := newContender(t, n, client.WithDeliveryTimeout(time.Second))
	must(0, c.cache.WithLock(soon(t), "k", idle))(t)
	stallNextFlush(n, 2*promptly)
	c.contend(longTTL)
	time.Sleep(promptly)
	n.b.Network.CutOff(c.host)
	c.cancel()
	_ = c.leave()
	time.Sleep(lockTTL)
	must(n.Connect().Cache("s").Get(soon(t), "k"))(t)
}

func TestLockWithAnUnknownOutcomeIsReleased(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := startLockNode(t, b)
		loseResponses(t, n)
		b.Network.Heal()
		time.Sleep(lockTTL)
		wantNoKeys(t, n)
	})
}

func TestLockWithAnUnknownOutcomeSparesTheNextHolder(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := startLockNode(t, b)
		loseResponses(t, n)
		next := newContender(t, n)
		must(next.cache.Delete(soon(t), "k"))(t)
		next.contend().awaitStart() // with the same label, as it is in the same process
		b.Network.Heal()
		next.wantToKeep()
	})
}

func TestLockIsReleasedAfterARenewalWithAnUnknownOutcome(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		const ttl, renewal = 5 * time.Minute, time.Minute
		n := startLockNode(t, b)
		c := newContender(t, n, client.WithDeliveryTimeout(time.Second)).contend(client.LockTTL(ttl)).awaitStart()
		time.Sleep(renewal - promptly)
		stallNextFlush(n, 2*promptly)
		time.Sleep(2 * promptly)
		b.Network.Cut(netip.Addr{}, c.host)
		c.wantLoss(renewal, renewal+lockTTL)
		c.leaveAfterLoss()
		b.Network.Heal()
		time.Sleep(lockTTL)
		wantNoKeys(t, n)
	})
}
