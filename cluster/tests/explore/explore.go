// SPDX-License-Identifier: Apache-2.0

// Package explore is a bounded model checker. [Run] visits the reachable states of a deterministic
// [System] breadth first and checks each one. [Walk] takes random paths, which reach deeper. The
// subpackages queues and replication apply them to the broker's cores.
package explore

import (
	"fmt"
	"math"
	"time"
)

// System is a small state machine whose behavior depends only on its actions. An action should
// print as a description of its effect.
type System[A comparable] interface {
	// Actions appends the enabled actions. Equal states list the same actions in the same order.
	Actions(to []A) []A
	// Apply performs an action. An error is a violation.
	Apply(a A) error
	// Fingerprint hashes the state. States with the same fingerprint are treated as equal. A
	// collision hides a state in about one of a million explorations of five million states.
	Fingerprint() uint64
	// Check returns an error if the state violates an invariant.
	Check() error
}

// A System may have two more methods. Clone() S returns an independent copy; without it, a state is
// recreated by replaying its path. Finish() error runs the system to completion without faults and
// reports a violation, such as being stuck; the system is discarded afterwards.

// Options bound an exploration. The zero value visits everything.
type Options struct {
	States int           // most states to visit; 0 for no limit
	Depth  int           // most actions in a path; 0 for no limit
	Time   time.Duration // 0 for no limit
	Finish int           // finish one in this many states; 0 for none
}

// Result is the outcome of an exploration.
type Result[A comparable] struct {
	States      int // distinct, the first included
	Transitions int
	Depth       int // every state within this many actions was visited
	Finished    int // states that were finished
	Complete    bool
	Ended       string // the bound that was reached, if not complete
	Took        time.Duration
	Violation   *Violation[A]
}

// String returns a one-line summary.
func (r Result[A]) String() string {
	rate := float64(r.States) / max(r.Took.Seconds(), 1e-9)
	s := fmt.Sprintf("%d states, %d transitions, depth %d, %d led to an end, %.1f s, %.0f states/s",
		r.States, r.Transitions, r.Depth, r.Finished, r.Took.Seconds(), rate)
	switch {
	case r.Violation != nil:
		return s + ": a promise is broken"
	case !r.Complete:
		return s + ": ended by " + r.Ended
	}
	return s + ": complete"
}

// Run visits the states reachable from start, breadth first, so a violation has a shortest path.
func Run[A comparable, S System[A]](start func() S, o Options) Result[A] {
	if o.States <= 0 || o.States > math.MaxInt32 {
		o.States = math.MaxInt32
	}
	if o.Depth <= 0 {
		o.Depth = math.MaxInt
	}
	s := &search[A, S]{start: start, o: o, began: time.Now(), visited: map[uint64]struct{}{}}
	s.run()
	s.Took = time.Since(s.began)
	return s.Result
}
