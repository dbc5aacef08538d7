// SPDX-License-Identifier: Apache-2.0

package session

import (
	"context"
	"crypto/tls"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/code"
)

func mustAsk(t *testing.T, l *Lane, size int) {
	t.Helper()
	if _, got, err := ask(l, 1, make([]byte, size)); err != nil || len(got) != size {
		t.Fatalf("got %d of %d bytes, %v", len(got), size, err)
	}
}

func TestQuietLanesShareTheLinkIfBothSidesCan(t *testing.T) {
	for name, tc := range map[string]struct {
		server, client Config
		lanes, sockets int
	}{
		"both":                   {lanes: 5, sockets: 1},
		"many lanes":             {lanes: maxLinkLanes + 2, sockets: 3},
		"server without sharing": {server: Config{socketLanes: true}, client: Config{Pipeline: true}, lanes: 5, sockets: 6},
		"client without sharing": {client: Config{socketLanes: true}, lanes: 5, sockets: 6},
		"another broker":         {server: Config{ALPN: peerALPN}, client: Config{ALPN: peerALPN}, lanes: 2, sockets: 3},
	} {
		t.Run(name, func(t *testing.T) {
			overPipes(t, tc.server, echo, func(t *testing.T, b *pipedBroker) {
				c := b.connect(tc.client)
				for range 2 { // closed lanes leave their places to others
					var lanes []*Lane
					for range tc.lanes {
						lanes = append(lanes, open(t, c))
					}
					for range 10 { // more than a window, but slowly
						for _, l := range lanes {
							mustAsk(t, l, 5000)
						}
						time.Sleep(time.Second)
					}
					if n := b.sockets(); n != tc.sockets {
						t.Errorf("%d sockets, want %d", n, tc.sockets)
					}
					for _, l := range lanes {
						_ = l.Close()
					}
					time.Sleep(2 * lingerFor)
				}
			})
		})
	}
}

func TestExpectBulkMovesOnlyADistantLane(t *testing.T) {
	for roundTrip, sockets := range map[time.Duration]int{FarRoundTrip - 1: 1, FarRoundTrip: 2} {
		overPipes(t, Config{}, echo, func(t *testing.T, b *pipedBroker) {
			c := b.connect(Config{})
			c.(*tlsConn).roundTrip = roundTrip // the pipes' handshake takes no time
			l := open(t, c)
			for range 2 {
				l.ExpectBulk()
				mustAsk(t, l, 100)
				if n := b.sockets(); n != sockets {
					t.Errorf("at a round trip of %v: %d sockets, want %d", roundTrip, n, sockets)
				}
			}
		})
	}
}

// The earlier connections of a burst have had their responses, while their goroutines may not have run since.
func TestLastSocketsAreKeptForRefusals(t *testing.T) {
	overPipes(t, Config{MaxSockets: 16, socketLanes: true}, echo, func(t *testing.T, b *pipedBroker) {
		c := b.connect(Config{})
		l := b.Listener.(*tlsListener)
		l.mu.Lock()
		l.greeting++ // as if the link's goroutine were that late
		l.mu.Unlock()
		for range 14 {
			open(t, c)
		}
		_, err := c.OpenLane(t.Context())
		wantCode(t, "a lane over the limit", err, code.TooMany)
	})
}

func TestUnreadLanesOnTheLinkStallNoOther(t *testing.T) {
	overPipes(t, Config{}, func(c Conn, l *Lane) {
		if l.stream.(*tlsStream).number > 1 {
			<-l.Done()
		}
		echo(c, l)
	}, func(t *testing.T, b *pipedBroker) {
		b.onDial = func(*delayedConn) error { return errConnRefused }
		c := b.connect(Config{})
		small := open(t, c)
		var writers sync.WaitGroup
		for range maxLinkLanes - 1 {
			l := open(t, c)
			writers.Go(func() {
				began := time.Now()
				wantCode(t, "write to a peer that does not read", l.Write(make([]byte, 2*linkWindow)), code.Timeout)
				if took := time.Since(began).Round(time.Second); took != 30*time.Second {
					t.Errorf("the write failed after %v", took)
				}
				_ = l.Close()
			})
		}
		for range 20 {
			time.Sleep(time.Second)
			began := time.Now()
			mustAsk(t, small, 100)
			if took := time.Since(began); took > 2*pipeDelay {
				t.Errorf("a request took %v", took)
			}
		}
		writers.Wait()
	})
}

func TestFrameOnTheLinkHasADeadline(t *testing.T) {
	var result chan error
	overPipes(t, Config{}, func(_ Conn, l *Lane) {
		defer l.Close()
		_, err := l.ReadHeader()
		result <- err
	}, func(t *testing.T, b *pipedBroker) {
		result = make(chan error)
		l := open(t, b.connect(Config{}))
		_ = l.Write([]byte{'M'})
		wantCode(t, "silence inside a header", <-result, code.Timeout)
	})
}

func TestLastFramesBeforeACloseAreRead(t *testing.T) {
	overPipes(t, Config{}, func(c Conn, l *Lane) {
		_ = l.SendFrame(7, &wire.Pong{})
		_ = l.Close()
		_ = c.Close(code.ShuttingDown, "")
	}, func(t *testing.T, b *pipedBroker) {
		c := b.connect(Config{})
		l := open(t, c)
		_ = l.SendFrame(1, &wire.Ping{})
		<-c.Done()
		if h, err := l.ReadHeader(); err != nil || h.Corr != 7 {
			t.Errorf("got %+v, %v", h, err)
		}
	})
}

func TestPipelinedDialSavesARoundTrip(t *testing.T) {
	overPipes(t, Config{MaxConns: 2}, echo, func(t *testing.T, b *pipedBroker) {
		cfg, began := Config{Pipeline: true}, time.Now()
		mustAsk(t, open(t, b.connect(cfg)), 1)
		if trips := time.Since(began) / (2 * pipeDelay); trips != 2 { // a pipe has no TCP handshake
			t.Errorf("the first response took %d round trips", trips)
		}
		// Both handshakes begin while one place is free.
		errs := make(chan error)
		for range 2 {
			go func() {
				_, _, err := ask(open(t, b.connect(cfg)), 1, nil)
				errs <- err
			}()
		}
		if err := errors.Join(<-errs, <-errs); !errors.Is(err, code.Unavailable) || strings.Count(err.Error(), "too many connections") != 1 {
			t.Errorf("two clients for one place: %v", err)
		}
		_, err := b.dial(t.Context(), cfg)
		wantCode(t, "dial of a full server", err, code.Unavailable)
	})
}

func TestNewClientsAreRefusedBeforeTheLanesOfOthers(t *testing.T) {
	overPipes(t, Config{MaxSockets: 32}, echo, func(t *testing.T, b *pipedBroker) {
		older, newer := b.connect(Config{socketLanes: true}), b.connect(Config{})
		for range 30 {
			l := open(t, newer)
			mustAsk(t, l, 30_000)
			time.Sleep(time.Second)
			mustAsk(t, l, 30_000)
		}
		if n := b.sockets(); n != 24 {
			t.Errorf("busy lanes have taken the sockets up to %d, want 24", n)
		}
		var last Conn
		for range 4 {
			last = b.connect(Config{})
		}
		time.Sleep(time.Second)
		_, err := b.dial(t.Context(), Config{Pipeline: true})
		full := b.Listener.(*tlsListener).OutOfSockets
		if !errors.Is(err, code.TooMany) || !strings.Contains(err.Error(), "limits.tls_sockets") || !full() {
			t.Errorf("a new client: %v; out of sockets: %v", err, full())
		}
		mustAsk(t, open(t, newer), 30_000)
		l := open(t, older)
		mustAsk(t, l, 1)
		_ = l.Close()
		_ = last.Close(0, "")
		time.Sleep(2 * lingerFor)
		mustAsk(t, open(t, b.connect(Config{})), 1)
	})
}

// bareLink returns an accepted link, on which a test writes the messages.
func (b *pipedBroker) bareLink(t *testing.T, protocol string) *tls.Conn {
	t.Helper()
	conf := b.Client.Clone()
	conf.NextProtos = []string{protocol}
	nc, _ := b.dialPipe(t.Context(), "")
	t.Cleanup(func() { _ = nc.Close() })
	c := tls.Client(nc, conf)
	if m := greet(t, c, preface{kind: prefaceNew, id: sessionID{1}}); m.kind != msgAccepted {
		t.Fatalf("a session: %+v", m)
	}
	return c
}

func neverRead(c Conn, l *Lane) {
	<-c.Done()
	_ = l.Close()
}

func writeMessages(c *tls.Conn, messages ...message) {
	for _, m := range messages {
		_, _ = c.Write(m.append(nil))
	}
}

// wantBreach reads the link until the peer closes it.
func wantBreach(t *testing.T, c *tls.Conn, reason string) {
	t.Helper()
	_ = c.SetReadDeadline(time.Now().Add(patience))
	for {
		m, err := readMessage(c)
		if err == nil && m.kind != msgClose {
			continue
		}
		if m.code != code.Protocol || !strings.Contains(m.text, reason) {
			t.Errorf("got %+v, %v; want a protocol error with %q", m, err, reason)
		}
		return
	}
}

func TestWrongClientOnASharedLink(t *testing.T) {
	opening := func(lanes uint64) (all []message) {
		for n := range lanes {
			all = append(all, message{kind: msgData, lane: n + 1})
		}
		return all
	}
	one := func(then ...message) []message { return append(opening(1), then...) }
	half, finish := message{kind: msgData, lane: 1, data: make([]byte, maxData)}, message{kind: msgFinish, lane: 1}
	for name, tc := range map[string]struct {
		cfg    Config
		sent   []message
		reason string
	}{
		"data beyond credit":     {sent: one(half, half, message{kind: msgData, lane: 1, data: []byte{1}}), reason: "with credit for 0"},
		"excess credit":          {sent: one(message{kind: msgCredit, lane: 1, code: 1}), reason: "granted credit"},
		"credit of unknown lane": {sent: one(message{kind: msgCredit, lane: 2, code: 1}), reason: "never opened"},
		"move of unknown lane":   {sent: []message{{kind: msgMoved, lane: 1}}, reason: "never opened"},
		"moved without a socket": {sent: one(message{kind: msgMoved, lane: 1}), reason: "does not exist"},
		"data after finish":      {sent: one(finish, half), reason: "has finished"},
		"repeated finish":        {sent: one(finish, finish), reason: "has finished"},
		"too many on the link":   {sent: opening(maxLinkLanes + 1), reason: "more than 64"},
		"beyond the lane limit":  {cfg: Config{MaxLanes: 2}, sent: opening(3), reason: "limit of 2"},
	} {
		t.Run(name, func(t *testing.T) {
			overPipes(t, tc.cfg, neverRead, func(t *testing.T, b *pipedBroker) {
				c := b.bareLink(t, alpnShared)
				writeMessages(c, tc.sent...)
				wantBreach(t, c, tc.reason)
			})
		})
	}
	overPipes(t, Config{}, neverRead, func(t *testing.T, b *pipedBroker) {
		c := b.bareLink(t, ALPN)
		writeMessages(c, half)
		wantBreach(t, c, "unexpected")
	})
}

// bareMove offers a socket for a lane of bareLink's session, and returns the response.
func (b *pipedBroker) bareMove(t *testing.T, lane uint64) message {
	t.Helper()
	conf := b.Client.Clone()
	conf.NextProtos = []string{alpnShared}
	nc, _ := b.dialPipe(t.Context(), "")
	t.Cleanup(func() { _ = nc.Close() })
	return greet(t, tls.Client(nc, conf), preface{kind: prefaceMove, id: sessionID{1}, lane: lane})
}

func TestWrongMoves(t *testing.T) {
	moved := message{kind: msgMoved, lane: 1}
	for name, after := range map[string]message{"repeated": moved, "data": {kind: msgData, lane: 1}, "finish": {kind: msgFinish, lane: 1}} {
		t.Run(name, func(t *testing.T) {
			overPipes(t, Config{}, neverRead, func(t *testing.T, b *pipedBroker) {
				c := b.bareLink(t, alpnShared)
				wantRefused(t, "a socket before its lane", b.bareMove(t, 1), code.Unavailable)
				writeMessages(c, message{kind: msgData, lane: 1})
				if m := b.bareMove(t, 1); m.kind != msgAccepted {
					t.Fatalf("the first socket: %+v", m)
				}
				wantRefused(t, "a second socket", b.bareMove(t, 1), code.Unavailable)
				writeMessages(c, moved)
				wantRefused(t, "a socket after the move", b.bareMove(t, 1), code.Unavailable)
				writeMessages(c, after)
				wantBreach(t, c, "has moved")
			})
		})
	}
}

func TestMovedAfterItsSocketExpiredResetsTheLane(t *testing.T) {
	overPipes(t, Config{}, echo, func(t *testing.T, b *pipedBroker) {
		c := b.bareLink(t, alpnShared)
		writeMessages(c, message{kind: msgData, lane: 1})
		b.bareMove(t, 1)
		for range 15 {
			time.Sleep(3 * time.Second)
			writeMessages(c, message{kind: msgAlive})
		}
		writeMessages(c, message{kind: msgMoved, lane: 1})
		// This is also the first message: a link that is heard every 3 s is sent no Alive.
		if m, err := readMessage(c); err != nil || m.kind != msgReset || m.code != code.Unavailable {
			t.Errorf("got %+v, %v; want a reset", m, err)
		}
	})
}

func TestWrongServerOnASharedLink(t *testing.T) {
	for reason, m := range map[string]message{
		"never opened":   {kind: msgData, lane: 2},
		"does not exist": {kind: msgMoved, lane: 1},
		"granted credit": {kind: msgCredit, lane: 1, code: wire.HeaderSize + 1},
	} {
		overPipes(t, Config{}, func(c Conn, l *Lane) {
			c.(*tlsConn).post(m)
			neverRead(c, l)
		}, func(t *testing.T, b *pipedBroker) {
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()
			c := b.connect(Config{})
			_ = open(t, c).SendFrame(1, &wire.Ping{})
			select {
			case <-c.Done():
			case <-ctx.Done():
			}
			if err := c.Err(); !errors.Is(err, code.Protocol) || !strings.Contains(err.Error(), reason) {
				t.Errorf("got %v, want a protocol error with %q", err, reason)
			}
		})
	}
}
