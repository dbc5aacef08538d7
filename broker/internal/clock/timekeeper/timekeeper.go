// SPDX-License-Identifier: Apache-2.0

// Package timekeeper decides a broker's time, by which records are stamped and expire. The package
// is pure: it reads no clock, and all times and durations are in microseconds.
//
// The time is a steady (monotonic) clock plus an offset, so a step of the wall clock does not move
// it. Only these rules change the offset:
//
//  1. A broker in a cluster starts without a time. It takes a peer's agreed time, or else the time
//     on which most of the clocks that it hears agree, and at least two.
//  2. If there is no such time after [Patience], it takes the median of those clocks, or the earlier
//     of two. A time that is too early deletes nothing, and one that is too late cannot be undone.
//     If it has heard no other clock, its time is [Unconfirmed] until it does.
//  3. An agreed time changes only if a majority of all clocks agrees on another.
//  4. A single node starts with its wall clock, and then approaches it by 0.1% of the time that
//     passes.
package timekeeper

import (
	"cmp"
	"maps"
	"slices"
)

const (
	millisecond = 1000
	second      = 1000 * millisecond

	// Tolerance is the greatest difference between two clocks that agree.
	Tolerance = 500 * millisecond
	// Patience is how long a shard waits for the clocks to agree after a start.
	Patience = 3 * second

	// slack is how far the wall clock may be from the time and still be used as the time. The two
	// clocks are not read at the same instant, so only the wall clock itself is exact.
	slack = 50 * millisecond
	// maxRoundTrip is the longest round trip whose reading is used.
	maxRoundTrip = second
	// readingLife is how long a reading counts.
	readingLife = 2 * second

	slewDivisor = 1000
	// maxSlewed bounds the time that one review slews for: the step may have come at its very end.
	maxSlewed = 10 * second
)

// Now is one reading of the broker's own clocks.
type Now struct {
	Wall, Steady int64
	Interval     int64 // measures the age of readings; it never decreases
}

// offset returns the offset at which the time equals the wall clock.
func (n Now) offset() int64 { return n.Wall - n.Steady }

// Time returns the broker's time, given an offset from [Keeper.Offset].
func Time(wall, steady, offset int64) int64 {
	if t := steady + offset; wall < t-slack || wall > t+slack {
		return t
	}
	return wall
}

// Reading is another machine's response to a request for its clocks.
type Reading struct {
	Wall      int64
	Agreed    int64 // its agreed time, or zero
	RoundTrip int64
	Peer      bool // it is a broker, not an instance of the control plane
}

// span is the range of offsets that a reading allows.
type span struct{ min, max int64 }

func (s span) agrees(offset int64) bool {
	return s.min-Tolerance <= offset && offset <= s.max+Tolerance
}

type witness struct {
	wall, agreed    span
	peer, hasAgreed bool
	heard           int64
}

// State is how well founded a time is.
type State uint8

// The states.
const (
	Unknown State = iota // nothing may be stamped or expired yet
	Assumed              // a single node's, or one that another clock has at least reached
	Agreed
	Unconfirmed // a broker of a cluster has heard no other clock, so nothing may expire by it
)

// Keeper holds a broker's offset. It is not safe for concurrent use.
type Keeper struct {
	offset    int64
	state     State
	witnesses map[string]witness
	reviewed  int64
	waiting   bool // a shard waits for a time, since waitingAt
	waitingAt int64
}

// New returns a keeper whose time is the wall clock, in the given state.
func New(now Now, state State) *Keeper {
	return &Keeper{offset: now.offset(), state: state, witnesses: map[string]witness{}, reviewed: now.Interval}
}

// Offset returns what to add to the steady clock.
func (k *Keeper) Offset() int64 { return k.offset }

// State returns how well founded the time is.
func (k *Keeper) State() State { return k.state }

// Error returns how far the wall clock is ahead of the time.
func (k *Keeper) Error(now Now) int64 { return now.offset() - k.offset }

// Hear records a reading that has just arrived.
func (k *Keeper) Hear(now Now, source string, r Reading) {
	if r.RoundTrip < 0 || r.RoundTrip > maxRoundTrip {
		return
	}
	spanOf := func(t int64) span { return span{t - now.Steady, t - now.Steady + r.RoundTrip} }
	k.witnesses[source] = witness{spanOf(r.Wall), spanOf(r.Agreed), r.Peer, r.Agreed != 0, now.Interval}
	if k.state != Agreed {
		k.start(now)
	}
}

// Need reports whether a shard may use the time. The first refusal starts [Patience].
func (k *Keeper) Need(now Now) bool {
	return k.state != Unknown || k.assume(now)
}

// assume settles for a time without an agreement once [Patience] has passed since its first call.
func (k *Keeper) assume(now Now) bool {
	if !k.waiting {
		k.waiting, k.waitingAt = true, now.Interval
	}
	if now.Interval-k.waitingAt < Patience {
		return false
	}
	clocks := k.clocks(now)
	slices.SortFunc(clocks, func(a, b span) int { return cmp.Compare(a.min, b.min) })
	k.offset, k.state, k.waiting = clocks[(len(clocks)-1)/2].min, Assumed, false
	if len(clocks) == 1 {
		k.state = Unconfirmed
	}
	return true
}

// start looks for the first agreed time.
func (k *Keeper) start(now Now) {
	for _, source := range slices.Sorted(maps.Keys(k.witnesses)) {
		if w := k.witnesses[source]; w.hasAgreed {
			if k.offset, k.state = w.agreed.min, Agreed; w.agreed.agrees(now.offset()) {
				k.offset = now.offset()
			}
			return
		}
	}
	clocks := k.clocks(now)
	if k.follow(clocks, len(clocks)) {
		k.state = Agreed
	}
}

// Review follows the majority of the clocks, if there is one. peers is the number of other
// registered brokers, heard or not. A broker in a cluster calls it periodically.
func (k *Keeper) Review(now Now, peers int) {
	if k.state == Unknown {
		return
	}
	maps.DeleteFunc(k.witnesses, func(_ string, w witness) bool { return now.Interval-w.heard > readingLife })
	if k.state != Agreed {
		k.start(now)
		if k.state == Unconfirmed && len(k.witnesses) > 0 {
			k.assume(now)
		}
		return
	}
	clocks, voters := k.clocks(now), 1+peers
	for _, w := range k.witnesses {
		if !w.peer {
			voters++
		}
	}
	k.follow(clocks, max(voters, len(clocks)))
}

// follow takes an offset that a majority of voters agrees with, and reports whether there is one.
// It prefers the broker's own clock, which is exact, and then the current offset.
func (k *Keeper) follow(clocks []span, voters int) bool {
	candidates := []int64{clocks[0].min, k.offset}
	for _, c := range clocks[1:] {
		candidates = append(candidates, c.min)
	}
	i := slices.IndexFunc(candidates, func(offset int64) bool { return isMajority(clocks, offset, voters) })
	if i >= 0 {
		k.offset = candidates[i]
	}
	return i >= 0
}

func isMajority(clocks []span, offset int64, voters int) bool {
	n := 0
	for _, c := range clocks {
		if c.agrees(offset) {
			n++
		}
	}
	return n >= 2 && n > voters/2
}

// Confirmed reports whether most of the clocks that the broker hears agree with its wall clock.
func (k *Keeper) Confirmed(now Now) bool {
	clocks := k.clocks(now)
	return isMajority(clocks, now.offset(), len(clocks))
}

// clocks returns the wall clocks: the broker's own, and then the others by name.
func (k *Keeper) clocks(now Now) []span {
	clocks := append(make([]span, 0, 1+len(k.witnesses)), span{now.offset(), now.offset()})
	for _, source := range slices.Sorted(maps.Keys(k.witnesses)) {
		clocks = append(clocks, k.witnesses[source].wall)
	}
	return clocks
}

// Slew moves the time towards the wall clock. A single node calls it instead of [Keeper.Review].
func (k *Keeper) Slew(now Now) {
	limit := min(now.Interval-k.reviewed, maxSlewed) / slewDivisor
	k.offset += min(max(k.Error(now), -limit), limit)
	k.reviewed = now.Interval
}

// Slept accounts for a suspension of the machine, during which the steady clock stood still. The
// time advances as far as both the wall clock and the clock that measured the suspension allow.
func (k *Keeper) Slept(now Now, d int64) {
	k.offset += max(min(d, k.Error(now)), 0)
	clear(k.witnesses)
}

// Resume continues the time of a single node whose wall clock was wrong when it last ran. The
// arguments was and wall are its time and its wall clock at one moment of that run.
//
// If the wall clock was ahead and has not been corrected, the difference stays. The time is never
// earlier than was.
func (k *Keeper) Resume(now Now, was, wall int64) {
	t := now.Wall
	if ahead := wall - was; ahead > 0 && t > was+ahead/2 {
		t -= ahead
	}
	k.offset = max(t, was) - now.Steady
}
