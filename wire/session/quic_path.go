// SPDX-License-Identifier: Apache-2.0

package session

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/quic-go/quic-go"

	"margay.dev/wire"
	"margay.dev/wire/code"
)

const (
	// sampleEvery is the interval at which a connection that sends is sampled.
	sampleEvery = 500 * time.Millisecond
	// blackHoleAfter is how long large packets must fail before the connection is closed.
	blackHoleAfter = 3 * time.Second
	// smallPacket is an upper bound on the size of keepalives and acknowledgements.
	smallPacket = 100
	// pingSize is the size of a Ping or Pong frame.
	pingSize = wire.HeaderSize
)

// pathMonitor samples a QUIC connection after writes. It adds the packet counts to [Stats] and
// closes the connection if the path MTU has fallen. An idle connection has no timer running.
type pathMonitor struct {
	conn  *quic.Conn
	stats *Stats
	// detect is false if the connection never raises its packet size.
	detect  bool
	armed   atomic.Bool
	written atomic.Uint64               // bytes written since the last sample
	rescue  atomic.Pointer[func() bool] // see [Lane.OnPathNarrowed]; nil once it has been called

	mu       sync.Mutex
	timer    *time.Timer
	last     quic.ConnectionStats
	sampled  time.Time // when last was taken
	detector blackHoleDetector
	linger   time.Duration // how much longer sampling continues without a large packet
}

// wrote records that a stream accepted n bytes.
func (m *pathMonitor) wrote(n int) {
	m.written.Add(uint64(n))
	if m.armed.Load() || (n <= pingSize && m.sampleIfQuiet()) {
		return
	}
	m.arm()
}

// sampleIfQuiet samples a connection that has been quiet for an interval, and reports whether it is still
// without large packets. An idle connection's pings then start no timer, which would wake the process again.
func (m *pathMonitor) sampleIfQuiet() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	// Small writes in quick succession can share a large packet.
	if m.armed.Load() || time.Since(m.sampled) < sampleEvery || m.written.Load() > pingSize {
		return false
	}
	return m.sample().largePackets() == 0
}

// arm schedules a sample unless one is scheduled already.
func (m *pathMonitor) arm() {
	if m.armed.Load() || m.armed.Swap(true) {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.conn.Context().Err() == nil {
		m.timer = time.AfterFunc(sampleEvery, m.check)
	}
}

func (m *pathMonitor) check() {
	m.mu.Lock()
	m.armed.Store(false)
	t := m.sample()
	blackHole := m.detect && m.detector.observe(t, m.last.SmoothedRTT)
	// An interval can fall between two resends of a lost packet, and a resend is not a write. If sampling
	// ended at the first quiet interval, nothing would start it again.
	m.linger = max(m.linger-sampleEvery, 0)
	if t.largePackets() > 0 {
		m.linger = verdictAfter(m.last.SmoothedRTT)
	}
	active := m.linger > 0 || m.detector.failing > 0
	m.mu.Unlock()
	switch {
	case blackHole && m.rescued():
		m.arm()
	case blackHole:
		quicLink{conn: m.conn}.abort(code.Unavailable, ErrPathNarrowed.Error())
	case active:
		m.arm()
	}
}

// OnPathNarrowed sets a function that is called instead of closing the lane's connection with
// [ErrPathNarrowed]. To keep the connection for small frames, rescue must have the lanes reset that may hold
// large ones, and return true. It is called at most once, so the connection closes if large packets still
// fail afterwards. Only a QUIC connection calls it.
func (l *Lane) OnPathNarrowed(rescue func() (keep bool)) {
	if q, ok := l.stream.(*quicStream); ok {
		q.conn.path.rescue.Store(&rescue)
	}
}

// rescued reports whether the connection's owner keeps it despite a black hole.
func (m *pathMonitor) rescued() bool {
	rescue := m.rescue.Swap(nil)
	if rescue == nil || !(*rescue)() {
		return false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.detector = blackHoleDetector{}
	return true
}

// stop takes the final sample of a closed connection.
func (m *pathMonitor) stop() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.timer != nil {
		m.timer.Stop()
	}
	m.sample()
}

// sample returns the traffic since the previous sample. The caller holds mu.
func (m *pathMonitor) sample() traffic {
	was, now := m.last, m.conn.ConnectionStats()
	// The loss counters may fall when a packet that was declared lost arrives after all.
	now.BytesLost, now.PacketsLost = max(now.BytesLost, was.BytesLost), max(now.PacketsLost, was.PacketsLost)
	m.last, m.sampled = now, time.Now()
	m.stats.PacketsSent.Add(now.PacketsSent - was.PacketsSent)
	m.stats.PacketsLost.Add(now.PacketsLost - was.PacketsLost)
	return traffic{
		bytesWritten: m.written.Swap(0),
		bytesSent:    now.BytesSent - was.BytesSent, packetsSent: now.PacketsSent - was.PacketsSent,
		bytesLost: now.BytesLost - was.BytesLost, packetsLost: now.PacketsLost - was.PacketsLost,
		packetsReceived: now.PacketsReceived - was.PacketsReceived,
		rtt:             (now.LatestRTT - was.LatestRTT).Abs() + (now.SmoothedRTT - was.SmoothedRTT).Abs(),
	}
}

// traffic is the change in a connection's statistics over one interval.
type traffic struct {
	bytesWritten, bytesSent, packetsSent, packetsReceived, bytesLost, packetsLost uint64
	// rtt is nonzero if an acknowledgement arrived, because each one moves the RTT estimate.
	rtt time.Duration
}

// largePackets estimates how many full packets were sent.
func (t traffic) largePackets() uint64 {
	return (t.bytesSent - min(t.bytesSent, smallPacket*t.packetsSent)) / (minPacketSize - smallPacket)
}

// mostlyLost reports whether most large packets were lost. The loss count alone is too low, because quic-go
// omits packets that it resends after a timeout, so it is enough if most of the bytes sent were resends.
func (t traffic) mostlyLost() bool {
	return (t.bytesLost > minPacketSize && t.mostlyResent()) || t.lostBySize()
}

// lostBySize reports whether several large packets were lost, while more small ones arrived. Steady small
// writes can outweigh the resends, because the losses keep the congestion window small.
func (t traffic) lostBySize() bool {
	if t.packetsLost < 2 || t.bytesLost <= t.packetsLost*minPacketSize {
		return false
	}
	// Enough small packets would hide the large ones that arrive in the mean below. quic-go also never counts
	// an acknowledgement as lost, so even random loss can seem to hit only large packets.
	if 2*t.bytesLost < t.bytesWritten {
		return false
	}
	if t.packetsSent <= 2*t.packetsLost || t.bytesSent < t.bytesLost {
		return false
	}
	meanArrived := (t.bytesSent - t.bytesLost) / (t.packetsSent - t.packetsLost)
	return meanArrived < minPacketSize/3
}

func (t traffic) mostlyResent() bool { return t.largePackets()*minPacketSize >= 3*t.bytesWritten }

// blackHoleDetector recognizes a path that delivers small packets and drops large ones. quic-go
// raises its packet size but never lowers it, so it would resend the large packets forever while
// keepalives prevent the idle timeout. A path that delivers nothing is left to that timeout.
//
// quic-go reports only totals, so the detector classifies the [traffic] of each interval:
//
//   - It is clean if an acknowledgement arrived and the large packets were not mostly lost. It is
//     also clean if no large packet was sent and none is known to be missing.
//   - It is inconclusive if it looks clean, but may have fallen between a resend and the news of
//     its loss; see [blackHoleDetector.inconclusive].
//   - Otherwise it is failing: large packets were mostly lost, or nothing was acknowledged.
//
// The detector is in one of four states. A clean interval returns it to the first from any other.
//
//  1. Healthy, the zero value. A failing interval leads to Silent.
//  2. Silent (failing > 0, !heard). Large packets fail, but nothing has arrived since the first
//     failing interval, so this may be an outage. A failing interval in which a packet arrives
//     leads to Suspect, and so does an inconclusive one.
//  3. Suspect (heard). Small packets arrive and large ones do not. A failing interval leads to
//     Black hole if the failure has lasted for [verdictAfter], and if more large packets were sent
//     than MTU discovery loses on a healthy path. An inconclusive interval adds to the time and to
//     the packets, but never gives the verdict.
//  4. Black hole. observe returns true, and the monitor closes the connection unless it is rescued.
//
// Each interval in which large packets were mostly lost allows one inconclusive interval. A failing
// interval with a burst of new data cancels that allowance. Two consecutive intervals without a
// large packet are never both inconclusive.
//
// The thresholds depend on each other, and each one trades a missed black hole against a healthy
// connection that is closed. Do not tune them for a single trace.
type blackHoleDetector struct {
	failing          time.Duration // how long no large packet has been seen to arrive
	large            uint64        // large packets sent during failing
	heard            bool          // a packet arrived during failing
	acked            bool          // the previous interval had an acknowledgement
	paused           bool          // the previous interval was inconclusive, and had no large packet
	inconclusiveLeft int           // how many more intervals may be inconclusive
}

// observe takes the next interval and reports whether the path is a black hole.
func (d *blackHoleDetector) observe(t traffic, rtt time.Duration) bool {
	acked := t.rtt != 0
	// An acknowledgement resets the resend backoff, so silence after one means nothing is missing.
	drained := t.largePackets() == 0 && (d.acked || d.failing == 0)
	if drained || (acked && !t.mostlyLost()) {
		if !d.inconclusive(t, rtt) {
			*d = blackHoleDetector{}
			return false
		}
		d.inconclusiveLeft--
		d.failing += sampleEvery
		d.large += t.largePackets()
		d.heard, d.acked, d.paused = true, true, t.largePackets() == 0
		return false
	}
	d.paused = false
	switch {
	case t.mostlyLost():
		d.inconclusiveLeft++
	case t.largePackets() > 0 && !t.mostlyResent(): // an earlier loss is no evidence against a new burst
		d.inconclusiveLeft = 0
	}
	// A packet heard in this interval may be the end of an outage. It counts from the next one.
	heard := d.heard
	d.heard = heard || (d.failing > 0 && t.packetsReceived > 0)
	d.failing += sampleEvery
	d.large += t.largePackets()
	d.acked = acked
	const probes = 3 // MTU discovery loses this many packets on a healthy path
	return heard && d.large > probes && d.failing >= verdictAfter(rtt)
}

// verdictAfter returns how long large packets must fail on a path with a round-trip time.
func verdictAfter(rtt time.Duration) time.Duration { return max(blackHoleAfter, 10*rtt) }

// inconclusive reports whether an interval without a sign of loss may still belong to a black hole. On a
// long path, an interval can fall between two resends, or between a resend and the news of its loss.
func (d *blackHoleDetector) inconclusive(t traffic, rtt time.Duration) bool {
	const tripsPerProbe = 5 // MTU discovery's probes look like resends too
	switch {
	case d.inconclusiveLeft == 0:
		// A healthy path looks the same if bursts are sent in one interval and acknowledged in the
		// next. Only a black hole keeps losing packets, so each loss allows one such interval.
		return false
	case d.large <= 1+uint64(d.failing/max(tripsPerProbe*rtt, 1)):
		return false
	case t.largePackets() == 0:
		return !d.paused
	}
	return t.mostlyResent()
}
