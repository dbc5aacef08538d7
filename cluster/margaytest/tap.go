// SPDX-License-Identifier: Apache-2.0

package margaytest

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/tap"
	"margay.dev/wire/session"
)

// Tap stands between a node and the clients of [Tap.Connect]. Its traps stop them at chosen operations:
//
//	tap := margaytest.Start(t).Tap()
//	trap := tap.Trap("before ack mail")
//	go work(ctx, tap.Connect())
//	trap.Wait()
//	tap.Disconnect() // ends the claims, so the message is delivered twice
//
// It works in virtual time too. Its methods are safe for concurrent use.
type Tap struct {
	node     *Node
	listener *session.MemoryListener
	relay    *tap.Tap

	mu    sync.Mutex
	traps []*Trap
}

// Tap returns a new tap, which is closed when the test ends. With three brokers, it skips the test.
func (n *Node) Tap() *Tap {
	n.t.Helper()
	if n.trio != nil {
		n.t.Skip("a tap reaches only a single node")
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(n.info.Context.CA))
	trust := &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS13}
	address := n.info.Address
	t := &Tap{node: n, listener: session.ListenMemory(session.Config{})}
	t.relay = tap.Start(tap.Config{
		Listeners: []session.Listener{t.listener},
		Observer:  trapper{t},
		Dial: func(ctx context.Context) (session.Conn, error) {
			return n.Network().DialQUIC(ctx, address, trust, session.Config{})
		},
	})
	n.t.Cleanup(t.close)
	return t
}

func (t *Tap) close() {
	t.mu.Lock()
	traps := t.traps
	t.mu.Unlock()
	for _, trap := range traps {
		if !isClosed(trap.reached) && !t.node.t.Failed() && !t.node.t.Skipped() {
			t.node.t.Errorf("the trap %q was never reached", trap.name)
		}
		trap.decide(tap.Decision{})
	}
	t.relay.Close()
}

// Connect is like [Node.Connect], but the client's operations pass the tap.
func (t *Tap) Connect(opts ...client.Option) *client.Client {
	t.node.t.Helper()
	dial := func(ctx context.Context) (session.Conn, error) {
		return t.listener.DialBuffered(ctx, net.UDPAddrFromAddrPort(netip.AddrPortFrom(loopback(), 0)))
	}
	addresses := append([]string{t.node.info.Address}, t.node.info.Context.Addresses...)
	c := t.node.Connect(append(slices.Clip(opts), client.Internal.WithLocalBroker(dial, addresses...))...)
	// This runs before the client is closed, which would wait for a held operation.
	t.node.t.Cleanup(func() { t.releaseHeld(tap.Decision{}) })
	return c
}

// Disconnect ends the connections of the tap's clients as a failed network does, and drops the requests and
// responses that its traps hold. The broker ends the claims of those connections. The clients connect again,
// and repeat what they can.
func (t *Tap) Disconnect() {
	reveal := t.relay.Sever()
	t.releaseHeld(tap.Decision{Drop: true})
	reveal()
}

func (t *Tap) releaseHeld(d tap.Decision) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, trap := range t.traps {
		if isClosed(trap.reached) {
			trap.decide(d)
		}
	}
}

// Trap holds one operation, and the later ones in the same direction of its lane.
type Trap struct {
	tap     *Tap
	name    string
	point   tap.Point
	left    int           // occurrences until the trap is reached; guarded by tap.mu
	reached chan struct{} // closed when it holds its operation

	deciding sync.Once
	decision tap.Decision // set before decided is closed
	decided  chan struct{}
}

// Trap sets a trap for the next occurrence of an operation, or with "#N" for the Nth from now:
//
//	before publish orders      the broker has not seen the request
//	after put markers #2       the broker has succeeded, and the client has not seen the response
//	after deliver mail/0       a delivery from shard 0; without a number, from any shard
//
// The operations are publish, put, get, deliver, ack and commit. One batch counts once. If the text is
// invalid, or the trap is never reached, the test fails.
func (t *Tap) Trap(at string) *Trap {
	t.node.t.Helper()
	point, occurrence, err := tap.ParsePoint(at)
	if err != nil {
		t.node.t.Fatalf("set trap: %v", err)
	}
	trap := &Trap{tap: t, name: at, point: point, left: occurrence, reached: make(chan struct{}), decided: make(chan struct{})}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.traps = append(t.traps, trap)
	return trap
}

// Wait returns once the trap holds its operation. After 30 seconds it ends the test, so call it from the
// test's goroutine.
func (t *Trap) Wait() {
	t.tap.node.t.Helper()
	select {
	case <-t.reached:
	case <-time.After(patience):
		t.tap.node.t.Fatalf("the trap %q was not reached within %v", t.name, patience)
	}
}

// Continue waits as [Trap.Wait] does, and lets the operation proceed.
func (t *Trap) Continue() {
	t.tap.node.t.Helper()
	t.Wait()
	t.decide(tap.Decision{})
}

// Unknown waits as [Trap.Wait] does, and makes a publish or a put fail with the class [client.Unknown].
// After the operation, the batch is stored. Before it, the batch is not stored, unless a later one of its
// producer depends on it.
func (t *Trap) Unknown() {
	t.tap.node.t.Helper()
	if !(tap.Event{Point: t.point}).CanBeUnknown() {
		t.tap.node.t.Fatalf("the trap %q: only a publish or a put can have an unknown outcome", t.name)
	}
	t.Wait()
	t.decide(tap.Decision{Unknown: true})
}

// decide ends the hold. Only the first decision counts.
func (t *Trap) decide(d tap.Decision) {
	t.deciding.Do(func() {
		t.decision = d
		close(t.decided)
	})
}

func isClosed(c chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// trapper is the observer of a [Tap].
type trapper struct{ *Tap }

func (trapper) Connected()         {}
func (trapper) Reading(tap.Reader) {}

// Intercept holds an operation in each trap that it reaches, until one of them does not let it proceed.
func (t trapper) Intercept(e tap.Event) tap.Decision {
	if e.Upkeep {
		return tap.Decision{}
	}
	var due []*Trap
	t.mu.Lock()
	for _, trap := range t.traps {
		if trap.left > 0 && trap.point.Matches(e.Point) {
			trap.left--
			if trap.left == 0 {
				due = append(due, trap)
			}
		}
	}
	t.mu.Unlock()
	for _, trap := range due {
		close(trap.reached)
		<-trap.decided
		if trap.decision.Drop || trap.decision.Unknown {
			return trap.decision
		}
	}
	return tap.Decision{}
}
