// SPDX-License-Identifier: Apache-2.0

package fallback

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/wire/code"
	"margay.dev/wire/session"
	"margay.dev/wire/wait"
)

const never, deadline = time.Hour, 2 * time.Second

var (
	errRefused     = code.New(code.Unavailable, "refused")
	errTimeout     = code.New(code.Unavailable, "timed out")
	errCertificate = errors.New("bad certificate")
)

// port is one transport of a peer.
type port struct {
	session.Conn // nil; only Close and Err are used
	opensAfter   time.Duration
	refusal      error         // the response until it opens; if nil, packets are dropped
	handshake    time.Duration // from accepting a connection to the end of its dial
	ended        error         // why its connections end just after their dial
	open         atomic.Int32
}

func (p *port) Close(code.Code, string) error {
	p.open.Add(-1)
	return nil
}

func (p *port) Err() error { return p.ended }

func (p *port) connect(ctx context.Context, silence time.Duration, accepted func()) (session.Conn, error) {
	if silence > 0 && p.refusal != nil {
		return nil, p.refusal
	}
	if !wait.Sleep(ctx, silence) {
		return nil, errTimeout
	}
	accepted()
	if !wait.Sleep(ctx, p.handshake) {
		return nil, errTimeout
	}
	p.open.Add(1)
	return p, nil
}

// transports returns the dials of a peer. QUIC retransmits until its port opens, and TCP too late.
func transports(tcp, udp *port) Transports {
	began := time.Now()
	return Transports{
		TLS: func(ctx context.Context, accepted func()) (session.Conn, error) {
			if time.Since(began) < tcp.opensAfter {
				return tcp.connect(ctx, never, accepted)
			}
			return tcp.connect(ctx, 0, accepted)
		},
		QUIC: func(ctx context.Context) (session.Conn, error) {
			return udp.connect(ctx, udp.opensAfter-time.Since(began), func() {})
		},
	}
}

func TestDial(t *testing.T) {
	const restart, slow = 1050 * time.Millisecond, 700 * time.Millisecond
	refusing := func(d time.Duration) *port { return &port{opensAfter: d, refusal: errRefused} }
	silent := func(d time.Duration) *port { return &port{opensAfter: d} }
	for name, c := range map[string]struct {
		order    Order
		tcp, udp *port
		want     string // the transport or the error
		within   time.Duration
	}{
		"the peer has both":           {Together, &port{}, &port{}, "tls", 0},
		"TLS is slower":               {Together, &port{handshake: slow}, &port{}, "tls", slow},
		"TCP is refused":              {Together, refusing(never), &port{}, "quic", 0},
		"TCP is refused by now":       {TLSFirst, refusing(never), &port{}, "quic", 0},
		"TCP is filtered":             {Together, silent(never), &port{}, "quic", unknownPortWait},
		"TCP is filtered by now":      {TLSFirst, silent(never), &port{}, "quic", headStart + openPortWait},
		"TCP is still filtered":       {QUICFirst, silent(never), &port{}, "quic", 0},
		"TCP accepts and stalls":      {Together, &port{handshake: never}, &port{}, "quic", handshakeWait},
		"UDP is filtered":             {Together, &port{}, silent(never), "tls", 0},
		"UDP is filtered by now":      {QUICFirst, &port{}, silent(never), "tls", headStart},
		"UDP is refused by now":       {QUICFirst, &port{}, refusing(never), "tls", 0},
		"TLS has stalled":             {AvoidTLS, &port{}, &port{}, "quic", 0},
		"it has, and QUIC is slow":    {AvoidTLS, &port{handshake: slow}, &port{handshake: slow}, "quic", slow},
		"it has, and UDP is filtered": {AvoidTLS, &port{}, silent(never), "tls", headStart},
		"it has, and UDP is refused":  {AvoidTLS, &port{}, refusing(never), "tls", 0},
		"the peer restarts":           {Together, refusing(restart), silent(restart), "tls", restart},
		"it restarts with TLS":        {QUICFirst, refusing(restart), silent(restart), "tls", restart},
		"it restarts without UDP":     {Together, refusing(restart), silent(never), "tls", restart + retryInterval},
		"a partition ends":            {Together, silent(restart), silent(restart), "tls", restart},
		"QUIC is just in time":        {TLSFirst, silent(never), silent(deadline - retryInterval), "quic", deadline},
		"it refuses after the dial":   {Together, refusing(never), &port{ended: errCertificate}, errCertificate.Error(), 0},
		"it refuses the certificate":  {Together, refusing(never), &port{opensAfter: never, refusal: errCertificate}, errCertificate.Error(), 0},
		"it does behind a firewall":   {Together, silent(never), &port{opensAfter: never, refusal: errCertificate}, errCertificate.Error(), unknownPortWait},
		"it is down":                  {Together, refusing(never), refusing(never), errRefused.Error(), 0},
		"its cable is broken":         {QUICFirst, silent(never), silent(never), errTimeout.Error(), deadline},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), deadline)
				defer cancel()
				began := time.Now()
				r, err := Dial(ctx, c.order, transports(c.tcp, c.udp))
				got := map[session.Conn]string{c.tcp: "tls", c.udp: "quic"}[r.Conn]
				if err != nil {
					got = err.Error()
				}
				if got != c.want || (r.Cause != nil) != (c.want == "quic") {
					t.Fatalf("got %q (cause: %v), want %q", got, r.Cause, c.want)
				}
				if took := time.Since(began); took > c.within {
					t.Errorf("it took %v, want at most %v", took, c.within)
				}
				discard(r.Conn)
				if open := c.tcp.open.Load() + c.udp.open.Load(); open != 0 {
					t.Errorf("%d connections stay open", open)
				}
			})
		})
	}
}

func TestOnlyOneDialInAMinuteWaitsForAFilteredPort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const opened = 90 * time.Second
		var memory Memory
		var waits, changes int
		var overTLS time.Duration
		began, peer := time.Now(), transports(&port{opensAfter: opened}, &port{})
		for ; time.Since(began) < 2*opened; time.Sleep(time.Second) {
			at, order := time.Now(), memory.Order("a")
			r, err := Dial(t.Context(), order, peer)
			if err != nil {
				t.Fatal(err)
			}
			if time.Since(at) > 0 {
				waits++
			}
			if memory.Note("a", order, r) {
				changes++
				overTLS = time.Since(began)
			}
		}
		if waits != 2 || changes != 2 || memory.UsesQUIC("a") || overTLS > opened+time.Minute {
			t.Errorf("%d dials waited, and the transport changed %d times, last after %v", waits, changes, overTLS)
		}
	})
}

func TestStalledAddressUsesQUICForAnHour(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var memory Memory
		redial := func() (overQUIC bool) {
			order := memory.Order("a")
			r, err := Dial(t.Context(), order, transports(&port{}, &port{}))
			if err != nil {
				t.Fatal(err)
			}
			memory.Note("a", order, r)
			return r.Cause != nil
		}
		redial()
		memory.NoteStall("a")
		for minutes := 0; minutes < 90; minutes += 10 {
			if got, want := redial(), minutes < 60; got != want || memory.HasStalled("a") != want {
				t.Errorf("after %d minutes, QUIC is used: %v", minutes, got)
			}
			time.Sleep(10 * time.Minute)
		}
	})
}
