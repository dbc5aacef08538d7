// SPDX-License-Identifier: Apache-2.0

package link

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"margay.dev/client/internal/backoff"
	"margay.dev/wire/session"
)

// How the client waits
//
// The [Pacer] keeps one round trip for each address. Each connection measures it when it opens, and
// again at every Pong. An address that was never reached borrows the latest measurement. Every wait
// for a broker derives from that round trip and from the user's dial timeout, as one of four kinds:
//
//  1. [Waits.Timeout] ends a handshake. That discards the broker's work, so it is long: the dial
//     timeout, or 16 round trips if that is more. After it has expired it doubles, up to the default
//     dial timeout.
//  2. [Waits.Patience] is a quarter of that, after which a caller turns to another broker or reports
//     a failure. Its dial continues, and the next caller gets the result. A link thus has at most one
//     dial for each address, however short its callers' deadlines are. If a step has work that
//     cannot continue, such as opening a lane over TLS, [Attempts] doubles its patience.
//  3. [Waits.Plus] adds the round trips of a connection to a wait that sets the speed of a failover.
//     The dial timeout does not lengthen such a wait.
//  4. [Waits.pause] separates two dials. It is random, and doubles up to a second, so that a
//     restarted broker is found soon. If the broker is busy, it grows to a third of the time for
//     which that has lasted. A crowd then thins out as fast as the broker needs, and its last client
//     is at most a third late.
//
// A handshake ends at half of its timeout if the broker is silent: no address for its name, no TCP
// connection, or no QUIC packet. Retransmissions back off, so a new dial finds a broker sooner. A busy
// broker spends nothing on a handshake until it responds. Over QUIC it confirms that the dial is in its
// queue, and the timeout then begins again.
//
// [Waits.Far] is the only test of distance. It selects the shortcuts that save round trips at the
// price of more connections or batches.

const (
	// timeoutTrips allows for the handshakes over TLS, with a lost packet in each.
	timeoutTrips = 16
	// connectTrips is what a new connection or a lane over TLS needs, with its first request.
	connectTrips = 4
	// DefaultTimeout is the default dial timeout. Within its half, QUIC resends at most 1.6 s apart. With a
	// longer one, clients would be slow to notice that a broker is back or has become free.
	DefaultTimeout = 8 * time.Second
	// maxQueued is how long a broker's confirmations can extend a dial. They are not authenticated.
	maxQueued = time.Minute
)

// Waits says how long to wait for one address. It is a snapshot; see [Pacer.Waits].
type Waits struct {
	// RoundTrip excludes queueing. It is zero if no broker has been reached, or the broker is in this process.
	RoundTrip time.Duration

	floor    time.Duration // the user's dial timeout
	timeouts int           // handshakes that have timed out since one was fast
}

func (w Waits) base() time.Duration { return max(w.floor, timeoutTrips*w.RoundTrip) }

func (w Waits) maxTimeout() time.Duration { return max(w.base(), DefaultTimeout) }

// Timeout bounds one handshake: the transport's, the authentication, or a lane's.
func (w Waits) Timeout() time.Duration { return backoff.Doubled(w.base(), w.timeouts, w.maxTimeout()) }

// Patience is how long a caller waits for this broker if it has an alternative.
func (w Waits) Patience() time.Duration { return w.base() / 4 }

// Plus returns d, and the time that distance adds to a request on a new connection.
func (w Waits) Plus(d time.Duration) time.Duration { return d + connectTrips*w.RoundTrip }

// Far reports whether round trips cost more than further connections.
func (w Waits) Far() bool { return w.RoundTrip >= session.FarRoundTrip }

// pause returns the time between a failed dial and the next.
func (w Waits) pause(rng *backoff.Rand, f failure) time.Duration {
	// Clients that have waited together need more jitter than those that were refused at once.
	first, limit := max(backoff.Base, w.RoundTrip, f.took/4), backoff.Cap
	if f.busy {
		first = max(first, backoff.Cap/4)
		limit = max(limit, min(f.busyFor/3, w.base()))
	}
	asked := f.retryAfter + rng.UpTo(f.retryAfter/4)
	return max(rng.UpTo(backoff.Doubled(first, f.earlier, limit)), asked)
}

// failure describes a failed dial.
type failure struct {
	earlier    int           // failures since the address last admitted the client
	took       time.Duration // length of the dial
	retryAfter time.Duration // the least pause that the broker has asked for
	busy       bool          // the broker has responded, but could not admit the client
	busyFor    time.Duration // how long every failure has been of that kind
}

// Attempts bounds the successive attempts at one step. The zero value is ready for concurrent use.
type Attempts struct{ timeouts atomic.Int32 }

// Next returns the context of an attempt. It lasts for the patience, doubled for each attempt that has
// timed out. The caller must call done after the attempt.
func (a *Attempts) Next(ctx context.Context, w Waits) (_ context.Context, done func()) {
	n := a.timeouts.Load()
	limit := 2 * w.maxTimeout() // for a connection and a lane in sequence
	ctx, cancel := context.WithTimeout(ctx, backoff.Doubled(w.Patience(), int(n), limit))
	return ctx, func() {
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			a.timeouts.CompareAndSwap(n, n+1) // concurrent attempts count once
		}
		cancel()
	}
}
