// SPDX-License-Identifier: Apache-2.0

package caches_test

import (
	"crypto/rand"
	"errors"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/scenario"
	"margay.dev/cluster/internal/trio"
	"margay.dev/cluster/margaytest"
	"margay.dev/wire/control"
)

// largeRequest is the size by which the proxy tells the test's request from others, without decrypting it.
// It fits into one packet, so that one read returns all of it.
const largeRequest = 1000

// keeper is a TCP proxy. Once it is armed, it keeps one large request, and ends all of the client's
// connections without the broker's knowledge.
type keeper struct {
	node     *margaytest.Node
	least    int // the size of the request to keep
	armed    atomic.Bool
	deliver  chan struct{} // closed to let the request go on
	answered chan struct{} // closed once the broker has responded to it
	era      atomic.Int32  // rises when the request is kept
	wg       sync.WaitGroup
}

func startKeeper(t *testing.T, node *margaytest.Node, least int) (k *keeper, address string) {
	k = &keeper{node: node, least: least, deliver: make(chan struct{}), answered: make(chan struct{})}
	l, err := node.Network().Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close(); k.wg.Wait() })
	k.wg.Go(func() {
		for front, err := l.Accept(); err == nil; front, err = l.Accept() {
			k.wg.Go(func() { k.relay(t, front) })
		}
	})
	return k, l.Addr().String()
}

func (k *keeper) relay(t *testing.T, front net.Conn) {
	defer front.Close()
	back, err := k.node.Network().DialContext(t.Context(), "tcp", k.node.Address())
	if err != nil {
		return
	}
	defer back.Close()
	var delivered atomic.Bool
	era := k.era.Load()
	k.wg.Go(func() {
		for buf := make([]byte, 64<<10); ; {
			n, err := back.Read(buf)
			if delivered.Swap(false) {
				close(k.answered)
			}
			if err != nil {
				return
			}
			_, _ = front.Write(buf[:n]) // the broker must not notice that the client has left
		}
	})
	var kept []byte
	for buf := make([]byte, 64<<10); kept == nil; {
		n, err := front.Read(buf)
		switch {
		case era != k.era.Load():
			_ = front.Close()
			<-t.Context().Done()
			return
		case err != nil:
			return
		case n >= k.least && k.armed.Swap(false):
			kept = buf[:n]
			k.era.Add(1)
		default:
			_, _ = back.Write(buf[:n])
		}
	}
	_ = front.Close()
	select {
	case <-k.deliver:
		delivered.Store(true)
		_, _ = back.Write(kept)
		<-t.Context().Done()
	case <-t.Context().Done():
	}
}

// deliverLate lets the kept request go on, and waits for the broker's response.
func (k *keeper) deliverLate(t *testing.T) {
	t.Helper()
	close(k.deliver)
	select {
	case <-k.answered:
	case <-time.After(time.Minute):
		t.Fatal("the broker did not respond to the late request")
	}
}

// behindKeeper returns a node with the queue q, and a client whose proxy can keep a request that has name.
func behindKeeper(t *testing.T) (node *margaytest.Node, proxy *keeper, c *client.Client, name string) {
	t.Helper()
	trio.Skip(t, "clients of a cluster bypass the proxy")
	node, name = margaytest.Start(t), strings.Repeat("n", 63)
	createLog(t, node, control.PresetQueue, control.LogSpec{Name: "q", Shards: new(1)})
	proxy, address := startKeeper(t, node, 2*len(name))
	c, err := client.Connect(within(t), "margay+tls://"+address, append(node.ClientOptions(), client.WithContext(node.Context()))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return node, proxy, c, name
}

func TestLateDeletionSparesANewCursor(t *testing.T) {
	scenario.Run(t, testLateDeletionSparesANewCursor)
}

func testLateDeletionSparesANewCursor(t *testing.T) {
	node, proxy, c, name := behindKeeper(t)
	ctx, direct := within(t), node.Connect()
	open := func() {
		s, err := direct.Subscribe(ctx, "q", client.Durable(name))
		if err != nil {
			t.Fatal(err)
		}
		s.Close()
	}
	open()
	if _, err := c.Cursors(ctx, "q"); err != nil { // it opens the lane
		t.Fatal(err)
	}
	proxy.armed.Store(true)
	if err := c.DeleteCursor(ctx, "q", name); err != nil || proxy.armed.Load() {
		t.Fatalf("want a deletion by a retry, got %v", err)
	}
	open()
	proxy.deliverLate(t)
	if list, err := direct.Cursors(ctx, "q"); len(list) != 1 {
		t.Errorf("the cursors are %+v, %v", list, err)
	}
}

func TestRefusedRetryOfARunLeavesItInDoubt(t *testing.T) {
	scenario.Run(t, testRefusedRetryOfARunLeavesItInDoubt)
}

func testRefusedRetryOfARunLeavesItInDoubt(t *testing.T) {
	_, proxy, c, name := behindKeeper(t)
	for _, want := range []client.Class{client.Fatal, client.Unknown} {
		proxy.armed.Store(want == client.Unknown)
		_, err := c.Queue("q").Schedule(name).Run(within(t))
		if !errors.Is(err, client.ErrNotFound) || client.AsError(err).Class != want {
			t.Errorf("got %v, want class %v", err, want)
		}
	}
}

func TestLateWriteDoesNotTakeARefusedLock(t *testing.T) {
	scenario.Run(t, testLateWriteDoesNotTakeARefusedLock)
}

func testLateWriteDoesNotTakeARefusedLock(t *testing.T) {
	trio.Skip(t, "clients of a cluster bypass the proxy")
	ctx, node := within(t), margaytest.Start(t)
	create(t, node, control.CacheSpec{Name: "locks", Shards: new(1)})
	proxy, address := startKeeper(t, node, largeRequest)
	c, err := client.Connect(ctx, "margay+tls://"+address, append(node.ClientOptions(), client.WithContext(node.Context()))...)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	locks, holder := c.Cache("locks"), node.Connect().Cache("locks")
	value := make([]byte, 256<<10) // after this much, TLS sends the request as one record
	_, _ = rand.Read(value)
	if _, err := locks.Put(ctx, "lock", value); err != nil {
		t.Fatal(err)
	}

	proxy.armed.Store(true)
	_, err = locks.Put(ctx, "lock", value[:largeRequest], client.IfVersion(0))
	if !errors.Is(err, client.ErrConflict) || client.AsError(err).Class != client.Fatal || proxy.armed.Load() {
		t.Errorf("want a definite conflict after a retry, got %v", err)
	}
	if _, err := holder.Delete(ctx, "lock"); err != nil {
		t.Fatal(err)
	}
	proxy.deliverLate(t)
	if _, err := holder.Get(ctx, "lock"); !errors.Is(err, client.ErrNotFound) {
		t.Errorf("the late request has taken the lock: %v", err)
	}
}

func TestSlowAttemptIsAgedButNotPromoted(t *testing.T) {
	scenario.Run(t, testSlowAttemptIsAgedButNotPromoted)
}

func testSlowAttemptIsAgedButNotPromoted(t *testing.T) {
	ctx, node := within(t), margaytest.Start(t)
	create(t, node, control.CacheSpec{Name: "locks", Shards: new(1)})
	external := client.Internal.External(node.Connect(), "locks")
	put := func(sequence uint64, doubt, transit time.Duration, opts ...client.PutOption) error {
		a := client.Attempt{Producer: [16]byte{1}, Sequence: sequence, Doubt: doubt, Transit: transit}
		_, err := external.Cache().Put(ctx, "lock", []byte("v"), append(opts, a)...)
		return err
	}
	if err := put(1, 2*time.Second, 0, client.IfVersion(99)); !errors.Is(err, client.ErrConflict) {
		t.Fatal(err)
	}
	if err := put(1, time.Second, time.Minute); !errors.Is(err, client.ErrOutOfOrder) {
		t.Errorf("an earlier attempt that was slow: %v", err)
	}
	if err := put(1, 0, time.Minute); !errors.Is(err, client.ErrOutOfOrder) {
		t.Errorf("a first attempt that was slow: %v", err)
	}
	others := make([]client.ExternalWrite, 200) // enough that the shard may forget producers
	for i := range others {
		others[i].Attempt = client.Attempt{Producer: [16]byte{2, byte(i)}, Sequence: 1}
		others[i].Records = []client.Record{{Key: []byte("k"), Value: []byte("v")}}
	}
	external.Publish(ctx, others)
	if err := put(3, 0, 20*time.Minute); err != nil {
		t.Errorf("a slow first attempt, while the shard has forgotten nothing: %v", err)
	}
	if err := put(2, time.Second, time.Hour); !errors.Is(err, client.ErrOutOfOrder) {
		t.Errorf("a retry that took longer than the shard remembers: %v", err)
	}
}
