// SPDX-License-Identifier: Apache-2.0

package session

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

// patient is the configuration of a client that waits in a listener's queue.
var patient = Config{HandshakeTimeout: 8 * time.Second, Queued: func() {}}

// onSlowQUICServer runs a test whose clients are patient.
func onSlowQUICServer(t *testing.T, test func(*testing.T, *slowServer)) {
	onSlowServerOver(t, (*slowServer).listenQUIC, Config{}, func(t *testing.T, s *slowServer) {
		s.dialing = patient
		test(t, s)
	})
}

// lossyWrites is a socket that loses every third datagram of the parking protocol.
type lossyWrites struct {
	net.PacketConn
	written *atomic.Int64
}

func (c lossyWrites) WriteTo(p []byte, to net.Addr) (int, error) {
	if p[0] == 0 && c.written.Add(1)%3 == 0 {
		return len(p), nil
	}
	return c.PacketConn.WriteTo(p, to)
}

func TestEachClientOfACrowdDialsOnce(t *testing.T) {
	onSlowQUICServer(t, func(t *testing.T, s *slowServer) {
		const clients = 400
		began := time.Now()
		var crowd sync.WaitGroup
		var dials atomic.Int64
		for range clients {
			crowd.Go(func() {
				for dials.Add(1); s.visit(t.Context(), time.Minute) != nil; {
					dials.Add(1)
				}
			})
		}
		crowd.Wait()
		took, needed := time.Since(began), clients*helloCost
		if dials.Load() != clients || s.computed.Load() != clients || took > needed*11/10 {
			t.Errorf("%d clients needed %d dials, %d handshakes and %v, want one each and %v", clients, dials.Load(), s.computed.Load(), took, needed)
		}
	})
}

func TestParkedClientsThatLeaveCostNoHandshake(t *testing.T) {
	onSlowQUICServer(t, func(t *testing.T, s *slowServer) {
		const clients, stay = 200, 2 * time.Second
		var crowd sync.WaitGroup
		for range clients {
			crowd.Go(func() { _ = s.visit(t.Context(), stay) })
		}
		crowd.Wait()
		before := s.computed.Load()
		if err := s.visit(t.Context(), parkedGoneAfter+goneAfter); err != nil { // it may be parked behind them
			t.Errorf("the client after them: %v", err)
		}
		time.Sleep(time.Minute)
		if late := s.computed.Load() - before; late > int64((invitationsPerTurn+1)*handshakeTurns()) {
			t.Errorf("%d handshakes were computed after their clients had left", late)
		}
		l := s.Listener.(*quicListener).lobby
		l.mu.Lock()
		defer l.mu.Unlock()
		if len(l.parked.dials) > 0 || l.parked.invitations != invitationsPerTurn*handshakeTurns() {
			t.Errorf("%d dials are still parked, and %d invitations are free", len(l.parked.dials), l.parked.invitations)
		}
	})
}

// addTurns adds to the free turns of the server's lobby.
func (s *slowServer) addTurns(n int) {
	l := s.Listener.(*quicListener).lobby
	l.mu.Lock()
	defer l.mu.Unlock()
	l.free += n
	l.admit()
}

func TestParkedDialOutlastsLostDatagrams(t *testing.T) {
	for _, busy := range []time.Duration{19 * time.Second, 20500 * time.Millisecond, 22 * time.Second} { // one loses the invitation
		synctest.Test(t, func(t *testing.T) {
			n := &directNetwork{t: t}
			s := &slowServer{broker: listenOn(t, lossyWrites{n.socket(), new(atomic.Int64)}, Config{}, echo)}
			s.addTurns(-handshakeTurns())
			time.AfterFunc(busy, func() { s.addTurns(handshakeTurns()) })
			began := time.Now()
			c, err := DialQUIC(t.Context(), n.socket(), s.Listener.Addr().String(), s.Client, patient)
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close(0, "")
			if took := time.Since(began); took > busy+knockEvery {
				t.Errorf("the dial took %v, although the listener was free after %v", took, busy)
			}
		})
	}
}

func TestPatientDialLeavesASilentListener(t *testing.T) {
	for name, diesAfter := range map[string]time.Duration{"before it responds": 0, "while the dial is parked": 10 * time.Second} {
		t.Run(name, func(t *testing.T) {
			onSlowQUICServer(t, func(t *testing.T, s *slowServer) {
				s.addTurns(-handshakeTurns())
				time.AfterFunc(diesAfter, func() { _ = s.Listener.Close() })
				began := time.Now()
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				_, err := s.connect(ctx)
				if late := time.Since(began) - diesAfter; !errors.Is(err, code.Unavailable) || late < 0 || late > patient.HandshakeTimeout/2 {
					t.Errorf("the dial ended %v after the listener, with %v", late, err)
				}
			})
		})
	}
}

func TestHandshakesYieldToUnreadPackets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const clients, busy = 100, 500 * time.Millisecond
		server, client := identity(t)
		s := &slowServer{broker: &broker{tb: t, Client: client}}
		s.listenQUIC(t, server, Config{})
		s.run(echo)
		l, began := s.Listener.(*quicListener).lobby, time.Now()
		l.mu.Lock()
		l.backlog = func() int {
			if time.Since(began) < busy {
				return 1 << 20
			}
			return 0
		}
		l.mu.Unlock()
		var back atomic.Int64
		for range clients {
			go func() {
				if s.visit(t.Context(), time.Second) == nil {
					back.Add(1)
				}
			}()
		}
		time.Sleep(busy - time.Millisecond)
		if n := back.Load(); n < 10 || n > 25 {
			t.Errorf("%d clients were admitted during the backlog, want a few", n)
		}
		time.Sleep(20 * time.Millisecond)
		if n := back.Load(); n != clients {
			t.Errorf("%d of %d clients were admitted soon after it", n, clients)
		}
	})
}

func TestNewDialsDoNotStarveParkedOnes(t *testing.T) {
	onSlowQUICServer(t, func(t *testing.T, s *slowServer) {
		const parked = 40
		s.addTurns(-handshakeTurns())
		var first, later sync.WaitGroup
		for range parked {
			first.Go(func() {
				if err := s.visit(t.Context(), time.Minute); err != nil {
					t.Error(err)
				}
			})
		}
		time.Sleep(knockEvery)
		began := time.Now()
		s.addTurns(handshakeTurns())
		ctx, stop := context.WithTimeout(t.Context(), 10*parked*helloCost)
		defer stop()
		later.Go(func() {
			for wait.Sleep(ctx, helloCost/2) { // more than the server can admit
				later.Go(func() { _ = s.visit(ctx, time.Minute) })
			}
		})
		first.Wait()
		if took := time.Since(began); took > 5*parked*helloCost {
			t.Errorf("%d parked clients needed %v, with %v for each handshake", parked, took, helloCost)
		}
		stop()
		later.Wait()
	})
}

func TestDialsThatIgnoreTheirInvitationsLockNoClientOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, client := identity(t)
		s := &slowServer{broker: &broker{tb: t, Client: client}}
		s.listenQUIC(t, server, Config{})
		s.run(echo)
		l := s.Listener.(*quicListener).lobby
		s.addTurns(-handshakeTurns())
		hello := append([]byte{0x80}, make([]byte, minPacketSize)...)
		for port := range 1000 {
			from := &net.UDPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 1 + port} // only on the test's own network
			l.hold(hello, nil, from)
			l.knock(from)
		}
		s.addTurns(handshakeTurns())
		for range 10 {
			if err := s.visit(t.Context(), 2*maxYieldToParked); err != nil {
				t.Fatal(err)
			}
		}
	})
}
