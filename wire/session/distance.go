// SPDX-License-Identifier: Apache-2.0

package session

import (
	"sync/atomic"
	"time"
)

// FarRoundTrip is the least round trip of a distant peer. From there on, saving a round trip is worth more
// sockets and more requests in flight.
const FarRoundTrip = 20 * time.Millisecond

// slowWrite is how long a write must take to show that the path, and not a buffer, accepted its bytes.
const slowWrite = 50 * time.Millisecond

// bulkRead is more than pings and small requests take, and less than a full packet.
const bulkRead = 512

// progress records how a connection's transfers advance.
type progress struct {
	at    atomic.Pointer[time.Time] // when a slow write last advanced
	reads atomic.Uint64             // number of reads of at least bulkRead bytes
	fresh atomic.Uint64             // number of those that show that the peer is alive
}

// read notes that n bytes have arrived. Unless fresh is set, they may be a backlog from a peer that has died since.
// It does nothing on a nil progress.
func (p *progress) read(n int, fresh bool) {
	if p == nil || n < bulkRead {
		return
	}
	p.reads.Add(1)
	if fresh {
		p.fresh.Add(1)
	}
}

// wrote notes that a step of a write has passed n bytes to the transport. It records the step's beginning,
// because the bytes may only have filled a buffer at that moment. It does nothing on a nil progress.
func (p *progress) wrote(n int, began time.Time) {
	if p != nil && n > 0 && time.Since(began) >= slowWrite {
		p.at.Store(new(began))
	}
}

// resumed notes that a write, which had waited for credit since the given time, has got some.
func (p *progress) resumed(blocked time.Time) {
	if time.Since(blocked) >= slowWrite {
		p.at.Store(new(time.Now()))
	}
}

// Progress returns when a write on any lane of the connection last advanced although it had to wait, to
// within a second. It returns the zero time if none has. This distinguishes a thin link from a dead peer.
func (l *Lane) Progress() time.Time {
	if at := l.shared.progress.at.Load(); at != nil {
		return *at
	}
	return time.Time{}
}

// Arrivals returns a count that rises while any lane of the connection reads large frames, however slowly.
func (l *Lane) Arrivals() uint64 { return l.shared.progress.reads.Load() }

// SignsOfLife returns a count that rises while data for any lane of the connection arrives, which a response may
// have to wait behind. Keepalives do not count, because a peer's transport sends them even if its owner hangs.
func (l *Lane) SignsOfLife() uint64 { return l.shared.progress.fresh.Load() }

// RoundTrip returns the round-trip time of the connection's path without queueing, or zero if it is
// unknown. Over TLS it is the time of the TCP handshake, which a proxy hides.
func (l *Lane) RoundTrip() time.Duration {
	switch k := l.shared.link.(type) {
	case quicLink:
		return k.conn.ConnectionStats().MinRTT
	case *tlsConn:
		return k.roundTrip
	}
	return 0
}
