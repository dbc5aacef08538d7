// SPDX-License-Identifier: Apache-2.0

// Package window limits the batches that a publisher has in flight to one shard.
package window

import (
	"time"

	"margay.dev/wire/session"
)

const (
	// Narrow is the number of batches that a shard may always have in flight. A batch is sent at once if
	// that allows, and grows otherwise, so no linger timer is needed.
	Narrow = 4
	// Wide is that number on a long path. All of them may be resent, so it must stay below the 256 batches
	// among which the brokers of every release recognize a retry.
	Wide = 64
	// Singles is that number for small batches that cannot grow, such as a record with a dedup id. It has the
	// same bound as Wide, and the line never has a longer span of sequences in flight.
	//
	// Delete it, with [Pace.SinglesLimit], when format version 9 ends. From version 10, such records share a batch.
	Singles = 240
	// BatchesPerTrip spaces the batches beyond Narrow. A record waits 1/32 of a round trip on average.
	BatchesPerTrip = 16
	// pacePeriod is how long a latency counts, up to twice, so that a path that gets longer is noticed.
	pacePeriod = 250 * time.Millisecond
)

// Pace widens one shard's window if even its fastest responses are slow. Four batches would leave in a
// burst, and all later records would wait a round trip for their turn. The further batches are spaced
// evenly, so they still grow with the load. The zero value is ready. It is not safe for concurrent use.
type Pace struct {
	lastSent time.Time
	timed    uint64 // ticket of the batch that is being timed; zero for none
	timedAt  time.Time

	streak int // batches that have ended since one had to be sent again, up to Singles
	least  Least
}

// Least is the least of the recent latencies. The zero value is ready.
type Least struct {
	period          time.Time     // when the current period began
	least, previous time.Duration // least latencies of this period and of the one before
}

// Note adds a latency.
func (l *Least) Note(latency time.Duration, now time.Time) {
	if now.Sub(l.period) >= pacePeriod {
		l.period, l.previous, l.least = now, l.least, latency
	}
	l.least = min(l.least, latency)
}

// Latency returns the least latency. It is zero during the first period, whose batches may have waited for
// their shard to open.
func (l *Least) Latency() time.Duration { return min(l.least, l.previous) }

// Sent notes that a batch has been sent. Tickets increase from 1.
func (p *Pace) Sent(ticket uint64, now time.Time) {
	p.lastSent = now
	if p.timed == 0 {
		p.timed, p.timedAt = ticket, now
	}
}

// Stored notes a batch's acknowledgement.
func (p *Pace) Stored(ticket uint64, now time.Time) {
	p.Ended()
	timed := p.timed
	if ticket >= timed { // if it is greater, the timed batch was refused or lost
		p.timed = 0
	}
	if ticket == timed {
		p.least.Note(now.Sub(p.timedAt), now)
	}
}

// Ended notes a response that lets the batch's successors be stored.
func (p *Pace) Ended() { p.streak = min(p.streak+1, Singles) }

// Broke notes a response that makes the batch's successors fail.
func (p *Pace) Broke() { p.streak = 0 }

// SinglesLimit is like [Pace.Limit] if the next batch is small and cannot grow. It rises with each batch
// that has ended, so a refusal wastes no more batches than have ended since the one before.
func (p *Pace) SinglesLimit() int { return max(p.Limit(), p.streak) }

// Limit returns the number of batches that may be in flight.
func (p *Pace) Limit() int {
	if p.least.Latency() < session.FarRoundTrip {
		return Narrow
	}
	return Wide
}

// Due returns when a batch that can still grow may be sent, if [Narrow] or more are in flight.
func (p *Pace) Due() time.Time { return p.lastSent.Add(p.least.Latency() / BatchesPerTrip) }
