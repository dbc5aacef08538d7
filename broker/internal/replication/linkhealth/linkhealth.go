// SPDX-License-Identifier: Apache-2.0

// Package linkhealth decides whether a broker's links to the others are slow.
//
// One link does not show which of its ends is at fault, and an idle link shows nothing. The brokers
// therefore compare their links in rounds:
//
//  1. A broker whose messages keep waiting for a link calls for a round, in its pings.
//  2. Every broker tests all its links at once.
//  3. In its pongs, each reports the best rate that it reached with any third broker.
//  4. A broker fails the round if its best link is below [SlowRate], and most peers report several times
//     that link's rate. If all links are slow, or only one is, no broker fails.
//  5. After two failures in a row the broker is slow, and it calls for rounds until it has recovered.
//
// Time is counted in ticks of 100 ms. Safety depends on nothing here.
package linkhealth

import "time"

// Rates are in bytes per second.
const (
	// SlowRate is the rate from which a link is never slow. Above it, a busy processor may be the limit.
	SlowRate = 2e6
	// AmpleRate ends a test, because a higher rate would change no verdict.
	AmpleRate = slowerBy * SlowRate

	slowerBy = 4
	// A link that delivers longPipe bytes in a round trip may be limited by its length alone: a
	// congestion window starts a little above that, and may grow by only a packet per trip.
	longPipe = 32 << 10

	strainTicks = 15 // ticks of waiting messages before a round; two ticks without any cancel one
	testTicks   = 25
	roundTicks  = testTicks + 10 // the peers' reports have arrived by then
	// The pause between two rounds doubles while they find nothing, because padding costs traffic.
	minPauseTicks, maxPauseTicks = 100, 600

	failuresNeeded = 2
	// Recovery takes minPasses rounds in a row. Each relapse within probationTicks doubles that.
	minPasses, maxPasses = 2, 16
	probationTicks       = 6000
)

// Speed is the result of a test. The zero value means that the test showed nothing.
type Speed struct {
	Rate float64
	Trip time.Duration
}

// Link is the sending side of a session.
type Link interface {
	// Strained reports whether messages are waiting while the link delivers less than [SlowRate].
	Strained() bool
	// BeginTest keeps the link busy until EndTest, or until it reaches [AmpleRate].
	BeginTest()
	// EndTest returns the result of the test, if one was begun.
	EndTest() Speed
}

// Peer is a connected broker.
type Peer struct {
	Name     string
	Link     Link    // nil if the session cannot be tested, as in the simulator
	Reported float64 // its latest [Judge.BestExcept]
}

// Judge runs one broker's rounds. The zero value is ready for use. It is not safe for concurrent use.
type Judge struct {
	ticks  int
	strain int  // in half ticks
	called bool // a peer has called for a round

	began     int              // tick at which the current round began; zero between rounds
	speeds    map[string]Speed // results of the last test, by peer
	pause     int              // ticks between the last round and nextRound
	nextRound int              // first tick at which this broker may call for a round

	slow         bool
	contrary     int // rounds in a row that contradict slow
	passesNeeded int
	probationEnd int
}

// Slow reports whether the broker should leave the lead to others.
func (j *Judge) Slow() bool { return j.slow }

// Join makes the next tick begin a round for which a peer has called.
func (j *Judge) Join() { j.called = true }

// BestExcept returns the highest rate that the last test reached with any other peer than the given one.
func (j *Judge) BestExcept(peer string) (rate float64) {
	for name, speed := range j.speeds {
		if name != peer {
			rate = max(rate, speed.Rate)
		}
	}
	return rate
}

// Tick advances the rounds. It returns true if this tick's pings must call for one.
func (j *Judge) Tick(peers []Peer) (call bool) {
	j.ticks++
	switch {
	case j.began == 0:
		j.noteStrain(peers)
		suspicious := j.strain >= 2*strainTicks && len(peers) >= 2
		call = (suspicious || j.slow || j.contrary > 0) && j.ticks >= j.nextRound
	case j.ticks == j.began+testTicks:
		for _, p := range peers {
			if p.Link != nil {
				j.speeds[p.Name] = p.Link.EndTest()
			}
		}
	case j.ticks == j.began+roundTicks:
		j.endRound(j.fails(peers))
	}
	// A call during the test is for the same round. A later one waits, so that every round ends.
	if j.began != 0 && j.ticks < j.began+testTicks {
		j.called = false
	}
	if j.began == 0 && (call || j.called) {
		j.beginRound(peers)
	}
	return call
}

func (j *Judge) noteStrain(peers []Peer) {
	for _, p := range peers {
		if p.Link != nil && p.Link.Strained() {
			j.strain = min(j.strain+2, 2*strainTicks)
			return
		}
	}
	j.strain = max(j.strain-1, 0)
}

func (j *Judge) beginRound(peers []Peer) {
	if j.ticks > j.nextRound+minPauseTicks { // the last round had another cause
		j.pause = 0
	}
	j.began = j.ticks
	j.strain = 0
	j.speeds = map[string]Speed{} // an old rate would blame a peer if all links have become slow since
	for _, p := range peers {
		if p.Link != nil {
			p.Link.BeginTest()
		}
	}
}

// fails is step 4.
func (j *Judge) fails(peers []Peer) bool {
	margin := 1.0
	if j.slow { // a link close to a threshold must not change the verdict back and forth
		margin = 2
	}
	var best float64
	for _, p := range peers {
		speed := j.speeds[p.Name]
		if (speed.Rate == 0 && !j.slow) || speed.Rate*speed.Trip.Seconds() >= margin*longPipe {
			return false
		}
		best = max(best, speed.Rate)
	}
	faster := 0
	for _, p := range peers {
		if margin*p.Reported > slowerBy*best {
			faster++
		}
	}
	return best < margin*SlowRate && 2*faster > len(peers)
}

func (j *Judge) endRound(failed bool) {
	j.began = 0
	j.contrary++
	switch {
	case failed == j.slow:
		j.contrary = 0
	case failed && j.contrary >= failuresNeeded:
		if j.ticks >= j.probationEnd {
			j.passesNeeded = 0
		}
		j.passesNeeded = min(max(2*j.passesNeeded, minPasses), maxPasses)
		j.slow = true
		j.contrary = 0
	case !failed && j.contrary >= j.passesNeeded:
		j.probationEnd = j.ticks + probationTicks
		j.slow = false
		j.contrary = 0
	}
	switch {
	case j.slow:
		j.pause = minPauseTicks
	case failed: // writes are waiting for the verdict
		j.pause = 0
	default:
		j.pause = min(max(2*j.pause, minPauseTicks), maxPauseTicks)
	}
	j.nextRound = j.ticks + j.pause
}
