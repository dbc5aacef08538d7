// SPDX-License-Identifier: Apache-2.0

package prefetch

import (
	"slices"
	"time"

	"margay.dev/client/internal/settle"
)

// All brokers of a throttled group learn of a free handler at once, and the first delivery gets it. A busy consumer
// would thus run only the jobs of its nearest broker. So the lane of a shard that keeps losing gets a *turn*:
//
//  1. The lane joins a queue once the shard's deliveries have found no handler for a while. That shows that it has
//     jobs, and bounds the share of the time in which a handler waits for a far broker.
//  2. One free handler is reserved for the first lane of the queue. The other lanes' capacities omit it.
//  3. The turn lasts for a delivery from each of the lane's shards, which their broker serves round-robin.
//  4. It ends early if the reserved handler waits too long, because another consumer may have taken the jobs.

// turns is a consumer's state for the steps above.
type turns struct {
	lanes  []*Lane
	endsAt time.Time // when step 4 applies to the first lane; zero until a handler is free for it
}

// laneTurn is a lane's state for the steps above.
type laneTurn struct {
	left int // deliveries that its turn still has; 0 unless the lane is in the queue

	roundTrip time.Duration  // how long the latest probe took
	probe     *settle.Flight // the settlements that are being timed, or nil
	probedAt  time.Time
}

// startable returns how many more of the lane's messages the application could start now.
func (l *Lane) startable() int {
	n := l.b.startable()
	if len(l.b.turns.lanes) > 0 && !l.hasTurn() {
		return max(n-1, 0)
	}
	return n
}

// wanted is like startable, for the lane's capacity. During its turn, the lane asks only for the reserved handler. A
// delivery for another could lose, and cost its shard the turn.
func (l *Lane) wanted() int {
	if l.hasTurn() {
		return min(l.startable(), 1)
	}
	return l.startable()
}

func (l *Lane) hasTurn() bool { return len(l.b.turns.lanes) > 0 && l.b.turns.lanes[0] == l }

// noteLoss applies step 1 to a delivery that has found no handler. Each shard counts for itself, because a lane that
// wins every other time may always win with the same shard.
func (l *Lane) noteLoss(s *Shard, now time.Time) {
	b := l.b
	switch {
	case s.losingSince.IsZero():
		s.losingSince = now
	case l.turn.left > 0, len(b.lanes) == 1: // it is queued already, or has no rival
	case now.Sub(s.losingSince) >= time.Duration(len(l.shards))*b.lateAfter():
		s.losingSince = time.Time{}
		l.turn.left = len(l.shards)
		b.turns.lanes = append(b.turns.lanes, l)
	}
}

// noteWin applies step 3 to a delivery that has found a handler.
func (l *Lane) noteWin(s *Shard) {
	s.losingSince = time.Time{}
	if l.turn.left <= 1 {
		l.endTurn()
		return
	}
	l.turn.left--
	l.stopTurnClock()
}

// endTurn takes the lane out of the queue, if it is there.
func (l *Lane) endTurn() {
	l.stopTurnClock()
	l.b.turns.lanes = slices.DeleteFunc(l.b.turns.lanes, func(other *Lane) bool { return other == l })
	l.turn.left = 0
}

func (l *Lane) stopTurnClock() {
	if l.hasTurn() {
		l.b.turns.endsAt = time.Time{}
	}
}

// startTurnClock sets the time for step 4 once a handler is free. Every lane's writer must call it, because that of
// the first lane may be blocked.
func (b *Buffer) startTurnClock(now time.Time) {
	t := &b.turns
	if len(t.lanes) == 0 || !t.endsAt.IsZero() || b.startable() == 0 {
		return
	}
	roundTrip := min(t.lanes[0].turn.roundTrip, b.ackWait/4) // a probe may have met a stall
	t.endsAt = now.Add(roundTrip + b.lateAfter())
	b.shell.WakeSweep()
}

// endLateTurn applies step 4. It returns when to call it again, or zero.
func (b *Buffer) endLateTurn(now time.Time) time.Time {
	t := &b.turns
	if !t.endsAt.IsZero() && !now.Before(t.endsAt) {
		t.lanes[0].endTurn()
	}
	return t.endsAt
}

// beginProbe times a frame of settlements, unless another is being timed. A lane that loses sends releases.
func (t *laneTurn) beginProbe(f *settle.Flight, now time.Time) {
	if t.probe == nil {
		t.probe, t.probedAt = f, now
	}
}

// endProbe updates the round trip if the probe has its response, which wakes the writer.
func (t *laneTurn) endProbe(now time.Time) {
	if t.probe != nil && t.probe.Ended() {
		t.roundTrip, t.probe = now.Sub(t.probedAt), nil
	}
}
