// SPDX-License-Identifier: Apache-2.0

package session

import (
	"sync/atomic"
	"time"

	"github.com/quic-go/quic-go"
)

const (
	// QUIC sends the streams of a lower urgency first, and those of the same one round-robin.
	normalUrgency = 3 // quic-go's default
	bulkUrgency   = 4

	// A *burst* is a lane's writes until a pause of burstPause. It is bulk if it exceeds maxBurst, or
	// maxExpectedBurst after [Lane.ExpectBulk].
	burstPause       = 10 * time.Millisecond
	maxBurst         = 256 << 10
	maxExpectedBurst = 8 << 10
)

// streamPriority makes a lane's bulk yield to the other lanes. Otherwise a response would get only one share of
// the path, however many transfers there are.
//
// A lane yields only during a blocking write, which ends that if the lane starves. Bytes that remain in the
// stream's buffer after a write could not stop yielding.
type streamPriority struct {
	expectsBulk atomic.Bool

	// The lane's writer owns the rest.
	burst    int
	wroteAt  time.Time
	yielding bool
}

// begin counts a write, and reports whether it is bulk.
func (p *streamPriority) begin(size int) (bulk bool) {
	if time.Since(p.wroteAt) >= burstPause {
		p.burst = 0
	}
	p.burst = min(p.burst+size, maxBurst+1)
	switch {
	case size < minPacketSize: // it usually only fills the buffer, so a change would cost time for nothing
		return false
	case p.expectsBulk.Load():
		return p.burst > maxExpectedBurst
	}
	return p.burst > maxBurst
}

func (p *streamPriority) end(s *quic.Stream) {
	p.yield(s, false)
	p.wroteAt = time.Now()
}

func (p *streamPriority) yield(s *quic.Stream, on bool) {
	if on == p.yielding {
		return
	}
	p.yielding = on
	if on {
		s.SetPriority(bulkUrgency, true)
	} else {
		s.SetPriority(normalUrgency, true)
	}
}
