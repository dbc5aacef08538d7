// SPDX-License-Identifier: Apache-2.0

package client

import (
	"slices"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/wait"
)

// The application receives a message only once its broker has recorded the start. A crash then counts as an
// attempt for every message that was running, and for none that was only prefetched (Q2).
//
//  1. A message arrives as started if it fits in the start window, which follows the application's pace. Quick
//     jobs thus cost no request. See consume_pace.go.
//  2. Any other message arrives as prefetched. The consumer requests its start by extending its claim, once it is
//     within the start window, or a reader waits for it.
//  3. The start of a message on demand is requested only for a waiting reader. The settlements of finished jobs go
//     first, or a crash in this job would fail those too.
//  4. The application receives the message after the response. If the broker refuses, it never does.

// startState says whether the broker has recorded the start of a delivery's messages.
type startState uint8

const (
	startRecorded startState = iota
	startUnrequested
	startRequested
)

// minLateStart is the least time after which a broker counts as late, and no longer holds up the messages of others.
const minLateStart = 250 * time.Millisecond

// consumerStarts is a consumer's state for the steps above. Consumer.mu guards it.
type consumerStarts struct {
	readers   int           // readers that wait for a message
	roundTrip time.Duration // smoothed time from a request to its response; 0 before the first
	mostHeld  int           // the most messages that the application has had or asked for at once
	pace      pace
	window    int  // the start window when tellStartWindow last ran
	decaying  bool // sweep will call decayStartWindow again
	watching  bool // sweep will call releaseUnwanted again
	untilNext int  // messages to take before more starts are requested
}

// laneStarts is a lane's state for the steps above. Consumer.mu guards it.
type laneStarts struct {
	window int         // the start window last sent to the broker
	unsent []*delivery // deliveries whose request is still to be written
	sent   map[uint64]startRequest
}

// startRequest is an Extend frame for the messages of d from index from.
type startRequest struct {
	d    *delivery
	from int
	at   time.Time
}

// mayTake reports whether the next record of d needs no response from its broker. The caller holds mu.
func (g *Consumer) mayTake(d *delivery, now time.Time) bool {
	return d.start == startRecorded || g.cfg.deferStarts || d.skips(d.taken) || d.nextExpired(now)
}

// lateAfter returns how long a response may hold up the messages of other lanes. The caller holds mu.
func (g *Consumer) lateAfter() time.Duration { return max(g.periodLength(), minLateStart) }

// late reports whether the start of d has been awaited for too long. The caller holds mu.
func (g *Consumer) late(d *delivery, now time.Time) bool {
	return d.start == startRequested && len(g.lanes) > 1 && now.Sub(d.neededAt) >= g.lateAfter()
}

// front returns the index of the delivery to take from next, or -1. It passes over the lanes whose brokers are
// late, so each shard's messages stay in order. The caller holds mu.
func (g *Consumer) front(now time.Time) int {
	var lateLanes []*consumeLane
	for i, d := range g.buffer.queue {
		switch {
		case slices.Contains(lateLanes, d.lane):
		case g.late(d, now):
			lateLanes = append(lateLanes, d.lane)
		default:
			return i
		}
	}
	return -1
}

// noteStart updates the pace when the application receives m, and requests the next starts. The caller holds mu.
func (g *Consumer) noteStart(m *Message, now time.Time) {
	s := &g.starts
	s.pace.advance(now, g.periodLength())
	m.period = s.pace.period
	s.mostHeld = max(s.mostHeld, len(g.started))
	g.tellStartWindow()
	if s.pace.quick > 0 && !s.decaying {
		s.decaying = true
		wait.Signal(g.resweep)
	}
	s.untilNext--
	if s.untilNext <= 0 {
		g.requestStarts(now)
	}
}

// requestStarts applies steps 2 and 3. It returns when a waiting reader must look again, or zero if only an event
// can help it. The caller holds mu.
func (g *Consumer) requestStarts(now time.Time) (recheck time.Time) {
	s, b := &g.starts, &g.buffer
	if g.cfg.deferStarts || b.unrequested == 0 && s.readers == 0 {
		return time.Time{}
	}
	// The first so many messages of the buffer may count as started.
	needed := s.readers
	if s.readers > 0 && len(g.handlers) == 0 { // a handler may still be busy with a message that is settled
		needed = max(s.readers, g.concurrency-g.out)
	}
	ahead := max(needed, g.startWindow()-len(g.started))
	if wanted := len(g.started) + s.readers; b.unrequested > 0 && s.readers > 0 && wanted > max(s.mostHeld, g.concurrency) {
		// The application collects a larger batch than before, and may not wait for a response. Its next one can double.
		s.mostHeld = wanted
		ahead = g.startWindow()
	}
	s.untilNext = ahead / 4 // fewer and larger requests

	var lateLanes []*consumeLane
	for i, before := 0, 0; i < len(b.queue) && before < ahead; i++ {
		d := b.queue[i]
		if d.left() == 0 || slices.Contains(lateLanes, d.lane) {
			continue
		}
		if g.late(d, now) {
			lateLanes = append(lateLanes, d.lane)
			continue
		}
		if d.start == startUnrequested {
			n := ahead - before
			if d.onDemand {
				n = needed - before
			}
			if n <= 0 {
				break
			}
			if until := g.awaitsOtherLanes(d, now); !until.IsZero() {
				return sooner(recheck, until)
			}
			d = g.requestStart(i, n, now)
		}
		if d.start == startRequested && len(g.lanes) > 1 {
			recheck = sooner(recheck, d.neededAt.Add(g.lateAfter()))
		}
		before += d.left()
	}
	return recheck
}

// awaitsOtherLanes returns until when the start of d waits for settlements, or zero if it need not. Those on its
// own lane only have to be written first. The caller holds mu.
func (g *Consumer) awaitsOtherLanes(d *delivery, now time.Time) time.Time {
	unconfirmed := func(s *consumeShard) bool { return s.lane != nil && s.lane != d.lane && !g.book.Idle(s.id) }
	if !d.onDemand || len(g.lanes) == 1 || !slices.ContainsFunc(g.shards, unconfirmed) {
		return time.Time{}
	}
	if d.neededAt.IsZero() {
		d.neededAt = now
	}
	if until := d.neededAt.Add(g.lateAfter()); now.Before(until) {
		return until
	}
	return time.Time{}
}

// requestStart queues the request for up to n messages of the delivery at index i. It returns the delivery that is
// then at that index. The caller holds mu.
func (g *Consumer) requestStart(i, n int, now time.Time) *delivery {
	b := &g.buffer
	d := b.queue[i]
	if err := d.loadOffsets(); err != nil {
		d.unreadable(err)
		return d
	}
	if n < d.left() {
		d = d.split(n)
		b.insert(i, d)
	}
	if d.start == startUnrequested { // otherwise the request only extends the claims
		b.unrequested--
	}
	d.start = startRequested
	d.at, d.neededAt = now, now // the extension restarts the ack wait
	d.lane.starts.unsent = append(d.lane.starts.unsent, d)
	d.lane.wakeWriter()
	if d.onDemand && !g.starts.watching {
		g.starts.watching = true
		wait.Signal(g.resweep)
	}
	return d
}

// releaseUnwanted releases the messages on demand whose reader has left, or has taken another message. A crash in
// a job that is running would cost them their attempt. It returns when to call it again, or zero. The caller
// holds mu.
func (g *Consumer) releaseUnwanted(now time.Time) time.Time {
	s, b := &g.starts, &g.buffer
	demanded := func(d *delivery) bool { return d.onDemand && d.start != startUnrequested && d.left() > 0 }
	// Without a job in progress they stay, or a loop that polls for less than a round trip would never get one.
	if s.readers == 0 && g.out > 0 && now.Sub(b.read) >= minLateStart {
		if unwanted := b.drop(demanded); unwanted != nil {
			g.release(unwanted)
			g.wakeWriters()
		}
	}
	// One more call follows the last of them, so that a busy consumer does not wake sweep for each job.
	s.watching = slices.ContainsFunc(b.queue, demanded) || s.watching && now.Sub(b.read) < minLateStart
	if !s.watching {
		return time.Time{}
	}
	return now.Add(minLateStart / 2)
}

// appendStarts appends the queued requests. The caller holds mu.
func (l *consumeLane) appendStarts(buf []byte, now time.Time) []byte {
	unsent := l.starts.unsent
	if len(unsent) == 0 {
		return buf
	}
	l.starts.unsent = nil
	if l.leaveOut {
		return buf
	}
	if slices.ContainsFunc(unsent, func(d *delivery) bool { return d.onDemand }) {
		buf = l.appendAllSettlements(buf, now)
	}
	if l.starts.sent == nil {
		l.starts.sent = map[uint64]startRequest{}
	}
	for _, d := range unsent {
		if d.left() == 0 || d.shard.lane != l {
			continue
		}
		c := &d.claims
		f := wire.Extend{GroupID: c.Group, Shard: c.Shard, Resets: c.Resets, Generation: c.Generation}
		for i := d.taken; i < d.end; i++ {
			f.Tokens = append(f.Tokens, batch.SettledToken{HandOut: d.first + uint64(i), Offset: d.offsets[i]})
		}
		l.extends++
		l.starts.sent[corrExtend+l.extends] = startRequest{d: d, from: d.taken, at: now}
		buf = wire.AppendFrame(buf, corrExtend+l.extends, &f)
	}
	return buf
}

// appendAllSettlements appends the settlements that wait for a response to earlier ones. The caller holds mu.
func (l *consumeLane) appendAllSettlements(buf []byte, now time.Time) []byte {
	for _, s := range l.shards {
		for f := l.g.book.TakeBeyondWindow(s.id, now); f != nil; f = l.g.book.TakeBeyondWindow(s.id, now) {
			buf = l.appendSettle(buf, f)
		}
	}
	return buf
}

// repeatStarts requests starts again whose responses wait behind messages on a slow link. Their claims would
// otherwise expire as started. It also requests the starts of the messages that such a response holds up. Otherwise
// sweep would release them although a reader waits, and they would be downloaded again. The caller holds mu.
func (l *consumeLane) repeatStarts(now time.Time) {
	g := l.g
	heldUp := false // a reader waits for the response for an earlier delivery
	for i, d := range g.buffer.queue {
		age := now.Sub(d.at)
		switch {
		case d.lane != l:
		case d.start == startRequested:
			heldUp = g.starts.readers > 0
			if age >= d.wait/4 {
				d.at = now
				l.starts.unsent = append(l.starts.unsent, d)
			}
		case d.onDemand: // a neighbor's crash could take its last attempt
		case heldUp && d.left() > 0 && age >= d.wait/2:
			g.requestStart(i, d.left(), now) // all of it, because a split would move the later deliveries
		}
	}
}

// startAnswered processes the response to a start request, and reports whether corr was one. err is the refusal of
// the whole request, if any. The caller holds mu.
func (l *consumeLane) startAnswered(corr uint64, failed []wire.ExtendFailed, err *Error) bool {
	request, ok := l.starts.sent[corr]
	if !ok {
		return false
	}
	delete(l.starts.sent, corr)
	g, d := l.g, request.d
	if d.start == startRecorded { // the response to a repetition
		return true
	}
	wait.Signal(g.ready)
	if err != nil {
		g.release(g.buffer.drop(func(other *delivery) bool { return other == d }))
		l.grantBytes()
		return true
	}
	for _, x := range failed {
		d.skipped = append(d.skipped, d.first+uint64(request.from)+uint64(x.Index))
	}
	d.start = startRecorded
	g.starts.observe(time.Since(request.at))
	return true
}

// observe updates the round trip. One stall of a broker must not make slow jobs count as quick.
func (s *consumerStarts) observe(took time.Duration) {
	if s.roundTrip == 0 {
		s.roundTrip = took
	}
	s.roundTrip += (min(took, 4*s.roundTrip) - s.roundTrip) / 4
}

// reportStart tells an older broker, which guesses the rest, that a message of d has been started. The caller
// holds mu.
func (d *delivery) reportStart(deliveryID uint64) {
	if !d.lane.tellsStarts {
		d.shard.begun = deliveryID
		d.lane.begin()
	}
}
