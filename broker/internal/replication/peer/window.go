// SPDX-License-Identifier: Apache-2.0

package peer

import "time"

const (
	// queueing is how long bulk data may wait in queues, in addition to an eighth of the round trip. It
	// also bridges the pauses of a busy process.
	queueing = 25 * time.Millisecond
	// slack is part of every window, so that a session with a small share of a link gains on the others. It
	// is cut to what the link sends in slackTime. A thin link may queue only two or three packets, and if
	// those are always data, it drops the pings of both sessions.
	slack     = 4 << 10
	slackTime = 16 * time.Millisecond
	maxWindow = 16 << 20
	// maxIdleQueue bounds the bytes that may queue on the evidence of an old rate.
	maxIdleQueue = 128 << 10
	// initialRate is low because QUIC resends a lost flight as a burst, again and again. On a thin link that
	// drops enough pings to end the session. A faster link costs a few round trips, once.
	initialRate = 30e3 // bytes per second
	// A link that has lately passed one write at fastRate has at least fastWindow, however light its load.
	// Its late receipts come from a busy processor, to which small pieces would only add work.
	fastRate, fastWindow = 4e6, 256 << 10
	// minTimed is the smallest write from which that is inferred.
	minTimed = 2 << 10

	// The round trip is measured again after minTripAge, or after tripsPerDrain trips if that is longer. A busy
	// lane must drain for that, which costs one trip.
	minTripAge    = 2 * time.Second
	tripsPerDrain = 50
	minPeriod     = 500 * time.Millisecond
	// maxDrainTrips bounds that wait. Steady small messages may keep the lane from ever becoming empty.
	maxDrainTrips = 3
)

// window limits the bytes in flight on a data lane to those that keep the link busy. More would only wait
// in the lane, the socket or the bottleneck, where no message can overtake them. As in BBR, the limit
// follows from the highest rate of delivery and the shortest round trip. The peer's receipts show both.
//
// All times count from the start of the session, and rates are in bytes per second.
type window struct {
	sent, asked, delivered int64         // bytes so far: written, covered by a piece, and confirmed
	deliveredAt            time.Duration // time of the last receipt, or of the first write after a pause
	writtenAt              time.Duration // when the last confirmed piece was written, or that first write
	awaited                []awaited     // oldest first
	burst                  int           // bytes written at burstAt
	burstAt                time.Duration // time of the last write

	trip    time.Duration // shortest round trip since the lane was last drained
	tripDue time.Duration // when to measure it again
	rate    float64       // highest since the link was last found full; it outlasts a pause
	clear   int64         // bytes in flight with the last confirmed piece, if it met no queue

	// congested is set by a piece that waits for twice queueing, and cleared by one that hardly waits.
	congested bool
	timedAt   int64 // the value of sent when the round trip was last timed

	drainTrips int   // round trips begun while pieces have waited for that measurement
	drainEnd   int64 // the value of delivered at which the last of them ends

	periods   [2]period // the current one, and the one before
	periodEnd time.Duration
}

// awaited is a piece without a receipt, and the window's state just after it was written.
type awaited struct {
	at, deliveredAt time.Duration
	writing         time.Duration // time taken to write the bytes in flight
	sent, delivered int64
	burst           int
	timesTrip       bool // it is empty, and the lane had drained
}

// period sums up the receipts of a few round trips.
type period struct {
	rate  float64 // the highest
	bytes int64
	fast  bool // see fastRate
}

// delivery is the measurement that one receipt yields.
type delivery struct {
	bytes int64
	rate  float64
}

func (w *window) inFlight() int { return int(w.sent - w.delivered) }

func (w *window) recentRate() float64 { return max(w.periods[0].rate, w.periods[1].rate) }

// limit returns the number of bytes that may be in flight.
func (w *window) limit() int {
	onTheWire := w.rate * (w.trip + w.trip/8).Seconds()
	// Only sustained traffic earns a long queue, which would take long to drain if the link became slow.
	sustained := float64(w.periods[0].bytes+w.periods[1].bytes) / 2
	queued := max(min(w.recentRate()*queueing.Seconds(), sustained), min(w.rate*queueing.Seconds(), maxIdleQueue))
	if w.periods[0].fast || w.periods[1].fast {
		queued = max(queued, fastWindow)
	}
	// Until a queue forms, the limit doubles with each round trip.
	return int(min(max(onTheWire+queued+min(slack, w.rate*slackTime.Seconds()), 2*float64(w.clear)), maxWindow))
}

// age forgets the periods that have passed.
func (w *window) age(now time.Duration) {
	if now < w.periodEnd {
		return
	}
	length := max(minPeriod, 4*w.trip)
	w.periods = [2]period{1: w.periods[0]}
	if now >= w.periodEnd+length {
		w.periods[1] = period{}
		w.clear = 0
	}
	w.periodEnd = now + length
}

// wrote counts a frame.
func (w *window) wrote(now time.Duration, size int) {
	if w.inFlight() == 0 {
		w.deliveredAt = now
		w.writtenAt = now
	}
	if now != w.burstAt {
		w.burst = 0
		w.burstAt = now
	}
	w.burst += size
	w.sent += int64(size)
}

// waitForDrain notes that pieces are held back until the round trip has been measured.
func (w *window) waitForDrain() {
	if w.delivered >= w.drainEnd {
		w.drainTrips++
		w.drainEnd = w.sent
	}
}

// drainExpired reports whether the lane counts as drained, although small messages are in flight.
func (w *window) drainExpired() bool { return w.drainTrips > maxDrainTrips }

// await notes that the last frame was a piece, for which the peer will send a receipt.
func (w *window) await(now time.Duration, empty bool) {
	drained := (w.sent-w.asked <= slack && len(w.awaited) == 0) || w.drainExpired()
	timesTrip := empty && drained && now >= w.tripDue
	if timesTrip {
		w.drainTrips = 0
		w.timedAt = w.sent
		w.tripDue = now + max(minTripAge, tripsPerDrain*w.trip)
	}
	w.asked = w.sent
	w.awaited = append(w.awaited, awaited{
		at: now, writing: now - w.writtenAt, deliveredAt: w.deliveredAt, sent: w.sent, delivered: w.delivered,
		burst: w.burst, timesTrip: timesTrip,
	})
}

// confirm handles the receipt of the oldest awaited piece.
func (w *window) confirm(now time.Duration) delivery {
	piece := w.awaited[0]
	w.awaited = w.awaited[1:]
	d := delivery{bytes: piece.sent - piece.delivered}
	// After a lost packet, receipts arrive in a burst. Nothing is delivered faster than it was written.
	d.rate = float64(d.bytes) / max(now-piece.deliveredAt, piece.writing, time.Microsecond).Seconds()
	w.age(now)
	w.periods[0].rate = max(w.periods[0].rate, d.rate)
	w.periods[0].bytes += piece.sent - w.delivered
	w.delivered = piece.sent
	w.writtenAt = piece.at
	w.deliveredAt = now

	trip := now - piece.at
	if piece.burst >= minTimed && float64(piece.burst) >= fastRate*trip.Seconds() {
		w.periods[0].fast = true
	}
	if piece.timesTrip && trip > 2*w.trip+queueing { // the rate was that of another path
		w.rate = min(w.rate, max(w.recentRate(), initialRate))
	}
	if piece.timesTrip || trip < w.trip {
		w.trip = trip
	}
	w.rate = max(w.rate, d.rate)
	switch waited := trip - w.trip; {
	case waited > 2*queueing:
		w.congested = true
	// The first pieces after a drain meet no queue on any link.
	case waited < max(queueing, w.trip/3) && piece.delivered > w.timedAt:
		w.congested = false
	}
	w.clear = 0
	switch waited := trip - w.trip; {
	case waited < queueing/2:
		w.clear = d.bytes
	// A low rate is evidence only if the sender tried for more.
	case waited > queueing && d.bytes >= int64(w.limit()/2), waited > minPeriod+w.trip:
		w.rate = w.recentRate()
	}
	return d
}

// overdue returns by how much the oldest piece in flight has exceeded the round trip.
func (w *window) overdue(now time.Duration) time.Duration {
	if len(w.awaited) == 0 {
		return 0
	}
	return now - w.awaited[0].at - w.trip
}
