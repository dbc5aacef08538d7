// SPDX-License-Identifier: Apache-2.0

package prefetch

import (
	"slices"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// The application receives a message only once its broker has recorded the start. A crash then counts as an
// attempt for every message that was running, and for none that was only prefetched (Q2).
//
//  1. A message arrives as started if it fits in its lane's part of the start window, which follows the
//     application's pace. Quick jobs thus cost no request. See pace.go.
//  2. Any other message arrives as prefetched. The consumer requests its start by extending its claim, once it is
//     within the start window, or a reader waits for it.
//  3. A broker marks a message as on demand if it cannot spare an attempt. Its start is requested only for a waiting
//     reader. The settlements of finished jobs go first, or a crash in this job would fail those too.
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

// starts is a consumer's state for the steps above.
type starts struct {
	readers   int           // readers that wait for a message
	handled   bool          // each reader runs one message at a time
	roundTrip time.Duration // smoothed time from a request to its response; 0 before the first
	mostHeld  int           // the most messages that the application has had or asked for at once
	pace      pace
	window    int  // the start window when tellStartWindow last ran
	decaying  bool // sweep will call decayStartWindow again
	watching  bool // sweep will call releaseUnwanted again
	untilNext int  // messages to take before more starts are requested
}

// laneStarts is a lane's state for the steps above.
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

// SetHandled declares whether the readers are handlers, each of which asks for a message only when it is free.
func (b *Buffer) SetHandled(handled bool) { b.starts.handled = handled }

// BeginWait records that a reader waits after a failed [Buffer.Pull], and requests a start if one is needed. It
// returns when the reader must pull again without a wake-up, or zero. now must be the time of that pull, or a
// broker could become late in between, and nothing would wake the reader.
func (b *Buffer) BeginWait(now time.Time) (recheck time.Time) {
	b.starts.readers++
	b.tellCapacity()
	if b.queue.unrequested > 0 { // the request must reflect the jobs that have just finished
		b.updatePace(now)
	}
	return b.requestStarts(now)
}

// EndWait undoes [Buffer.BeginWait].
func (b *Buffer) EndWait() { b.starts.readers-- }

// mayTake reports whether the next record of d needs no response from its broker.
func (b *Buffer) mayTake(d *delivery, now time.Time) bool {
	return d.start == startRecorded || b.cfg.DeferStarts || d.skips(d.taken) || d.nextExpired(now)
}

// lateAfter returns how long a response may hold up the messages of other lanes.
func (b *Buffer) lateAfter() time.Duration { return max(b.periodLength(), minLateStart) }

// late reports whether the start of d has been awaited for too long.
func (b *Buffer) late(d *delivery, now time.Time) bool {
	return d.start == startRequested && len(b.lanes) > 1 && now.Sub(d.neededAt) >= b.lateAfter()
}

// noteStart updates the pace when the application receives a message, and requests the next starts.
func (b *Buffer) noteStart(c *Claim, now time.Time) {
	s := &b.starts
	s.mostHeld = max(s.mostHeld, len(b.running))
	b.updatePace(now)
	c.period = s.pace.period
	s.untilNext--
	if s.untilNext <= 0 {
		b.requestStarts(now)
	}
}

// requestStarts applies steps 2 and 3. It returns when a waiting reader must look again, or zero if only an event
// can help it.
func (b *Buffer) requestStarts(now time.Time) (recheck time.Time) {
	if b.cfg.DeferStarts { // the application requests each start itself
		return time.Time{}
	}
	q := &b.queue
	if q.unrequested == 0 && b.starts.readers == 0 { // nothing to request, and no reader to wake
		return time.Time{}
	}
	needed := b.neededStarts()
	ahead := b.advanceStartWindow(needed)
	b.starts.untilNext = ahead / 4 // fewer and larger requests

	var lateLanes []*Lane
	before := 0 // messages that the application will receive before delivery i
	// A request may split a delivery, so the length is read in each iteration.
	for i := 0; i < len(q.deliveries) && before < ahead; i++ {
		d := q.deliveries[i]
		switch {
		case d.left() == 0:
			continue
		case slices.Contains(lateLanes, d.lane): // it stays behind the late delivery of its lane
			continue
		case b.late(d, now): // the messages of other lanes pass it
			lateLanes = append(lateLanes, d.lane)
			continue
		}
		if d.start == startUnrequested {
			n := ahead - before
			if d.onDemand { // it cannot spare an attempt, so it starts only for a reader
				n = needed - before
			}
			if n <= 0 { // a later message must not overtake it
				break
			}
			if until := b.awaitsOtherLanes(d, now); !until.IsZero() {
				return sooner(recheck, until)
			}
			d = b.requestStart(i, n, now)
		}
		if d.start == startRequested && len(b.lanes) > 1 { // no event marks the moment at which it becomes late
			recheck = sooner(recheck, d.neededAt.Add(b.lateAfter()))
		}
		before += d.left()
	}
	return recheck
}

// neededStarts returns how many messages the application would run at once if it received them now.
func (b *Buffer) neededStarts() int {
	s := &b.starts
	if s.readers == 0 || s.handled { // a handler may still be busy with a message that is settled
		return s.readers
	}
	return max(s.readers, b.cfg.Concurrency-b.out)
}

// advanceStartWindow returns how many of the buffer's first messages may count as started. It widens the start
// window if the application asks for more messages at once than it ever has.
func (b *Buffer) advanceStartWindow(needed int) (ahead int) {
	s := &b.starts
	wanted := len(b.running) + s.readers
	waitsForStart := b.queue.unrequested > 0 && s.readers > 0
	if waitsForStart && wanted > max(s.mostHeld, b.cfg.Concurrency) {
		// The application collects a larger batch than before, and may not wait for a response. Its next one can double.
		s.mostHeld = wanted
		return b.startWindow()
	}
	return max(needed, b.startWindow()-len(b.running))
}

// awaitsOtherLanes returns until when the start of d waits for settlements, or zero if it need not. Those on its
// own lane only have to be written first.
func (b *Buffer) awaitsOtherLanes(d *delivery, now time.Time) time.Time {
	unconfirmed := func(s *Shard) bool { return s.lane != nil && s.lane != d.lane && !b.book.Idle(s.id) }
	if !d.onDemand || len(b.lanes) == 1 || !slices.ContainsFunc(b.shards, unconfirmed) {
		return time.Time{}
	}
	if d.neededAt.IsZero() {
		d.neededAt = now
	}
	if until := d.neededAt.Add(b.lateAfter()); now.Before(until) {
		return until
	}
	return time.Time{}
}

// requestStart queues the request for up to n messages of the delivery at index i. It returns the delivery that is
// then at that index.
func (b *Buffer) requestStart(i, n int, now time.Time) *delivery {
	q := &b.queue
	d := q.deliveries[i]
	if err := d.loadOffsets(); err != nil {
		d.unreadable(err)
		return d
	}
	if n < d.left() {
		d = d.split(n)
		q.insert(i, d)
	}
	if d.start == startUnrequested { // otherwise the request only extends the claims
		q.unrequested--
	}
	d.start = startRequested
	d.at, d.neededAt = now, now // the extension restarts the ack wait
	d.lane.starts.unsent = append(d.lane.starts.unsent, d)
	d.lane.wakeWriter()
	if d.onDemand && !b.starts.watching {
		b.starts.watching = true
		b.shell.WakeSweep()
	}
	return d
}

// releaseUnwanted releases the messages on demand whose reader has left, or has taken another message. A crash in
// a job that is running would cost them their attempt. It returns when to call it again, or zero.
func (b *Buffer) releaseUnwanted(now time.Time) time.Time {
	s, q := &b.starts, &b.queue
	demanded := func(d *delivery) bool { return d.onDemand && d.start != startUnrequested && d.left() > 0 }
	// Without a job in progress they stay, or a loop that polls for less than a round trip would never get one.
	if s.readers == 0 && b.out > 0 && now.Sub(b.read) >= minLateStart {
		if unwanted := q.drop(demanded); unwanted != nil {
			b.release(unwanted...)
			b.wakeWriters()
		}
	}
	// One more call follows the last of them, so that a busy consumer does not wake sweep for each job.
	s.watching = slices.ContainsFunc(q.deliveries, demanded) || (s.watching && now.Sub(b.read) < minLateStart)
	if !s.watching {
		return time.Time{}
	}
	return now.Add(minLateStart / 2)
}

// appendStarts appends the queued requests. None follows Leave, because a lane that is leaving buffers nothing.
func (l *Lane) appendStarts(buf []byte, now time.Time) []byte {
	unsent := l.starts.unsent
	if len(unsent) == 0 {
		return buf
	}
	l.starts.unsent = nil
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
		l.starts.sent[CorrExtend+l.extends] = startRequest{d: d, from: d.taken, at: now}
		buf = wire.AppendFrame(buf, CorrExtend+l.extends, &f)
	}
	return buf
}

// appendAllSettlements appends the settlements that wait for a response to earlier ones.
func (l *Lane) appendAllSettlements(buf []byte, now time.Time) []byte {
	for _, s := range l.shards {
		for f := l.b.book.TakeBeyondWindow(s.id, now); f != nil; f = l.b.book.TakeBeyondWindow(s.id, now) {
			buf = appendSettle(buf, f)
		}
	}
	return buf
}

// repeatStarts requests starts again whose responses wait behind messages on a slow link. Their claims would
// otherwise expire as started. It also requests the starts of the messages that such a response holds up. Otherwise
// sweep would release them although a reader waits, and they would be downloaded again.
func (l *Lane) repeatStarts(now time.Time) {
	b := l.b
	heldUp := false // a reader waits for the response for an earlier delivery
	for i, d := range b.queue.deliveries {
		age := now.Sub(d.at)
		switch {
		case d.lane != l:
		case d.start == startRequested:
			heldUp = b.starts.readers > 0
			if age >= d.wait/4 {
				d.at = now
				l.starts.unsent = append(l.starts.unsent, d)
			}
		case d.onDemand: // a neighbor's crash could take its last attempt
		case heldUp && d.left() > 0 && age >= d.wait/2:
			b.requestStart(i, d.left(), now) // all of it, because a split would move the later deliveries
		}
	}
}

// startAnswered processes the response to a start request, and reports whether corr was one. err is the refusal of
// the whole request, if any.
func (l *Lane) startAnswered(corr uint64, failed []wire.ExtendFailed, err *code.Error, now time.Time) bool {
	request, ok := l.starts.sent[corr]
	if !ok {
		return false
	}
	delete(l.starts.sent, corr)
	b, d := l.b, request.d
	if d.start == startRecorded { // the response to a repetition
		return true
	}
	b.shell.WakeReader()
	if err != nil {
		b.release(b.queue.drop(func(other *delivery) bool { return other == d })...)
		l.grantBytes(now)
		return true
	}
	for _, x := range failed {
		d.skipped = append(d.skipped, d.first+uint64(request.from)+uint64(x.Index))
	}
	d.start = startRecorded
	b.starts.observe(now.Sub(request.at))
	return true
}

// observe updates the round trip.
func (s *starts) observe(took time.Duration) {
	if s.roundTrip == 0 {
		s.roundTrip = took
	}
	s.roundTrip += (took - s.roundTrip) / 4
}
