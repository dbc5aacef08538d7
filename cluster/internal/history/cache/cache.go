// SPDX-License-Identifier: Apache-2.0

// Package cache checks a recorded history of cache operations. Each key must be linearizable in
// version order, and each watcher must see the initial state and then exactly the changes. A
// history that cannot be decided does not pass.
package cache

import (
	"slices"
	"sync"
	"time"

	"margay.dev/cluster/internal/history"
)

// Op is an operation on a key.
type Op uint8

const (
	// Get reads the key.
	Get Op = iota + 1
	// Put sets a value.
	Put
	// Delete removes the value. The key need not exist.
	Delete
	// Add adds to a number; a missing key counts as 0.
	Add
	// Touch gives the value a new deadline and version. It does not create a missing key.
	Touch
)

var opNames = [...]string{Get: "get", Put: "put", Delete: "delete", Add: "add", Touch: "touch"}

func (o Op) String() string {
	if o == 0 || int(o) >= len(opNames) {
		return "invalid"
	}
	return opNames[o]
}

// Times are Unix microseconds on the clock that decides expiry. Clients know only bounds on it.

// Attempt is one client request.
type Attempt struct {
	Client string // for violation messages
	Op     Op
	Key    string
	Value  string // value of a Put; must be unique per key, to match reads to puts
	Delta  int64  // delta of an Add
	// If is the version that the key must have, 0 for absent; nil for no condition.
	If *uint64
	// TTL is the value's time to live; 0 for no expiry.
	TTL time.Duration
	// KeepTTL makes the new value keep the key's deadline, or its lack of one. TTL then applies only if
	// the key is absent.
	KeepTTL bool
	// Stale allows a Get to return an old value. AtLeast requires it to reflect all records below
	// that offset.
	Stale   bool
	AtLeast uint64
	// NotBefore is a lower bound on the time when the request was sent.
	NotBefore int64
}

// Answer is how an attempt ended.
type Answer struct {
	Outcome history.Outcome
	// NotAfter is an upper bound on the time when the response arrived; 0 if unknown.
	NotAfter int64
	// Have is the key's version as reported when a conditional attempt was refused.
	Have *uint64
	// The rest is read for Acked only.

	Shard uint32
	// Version is the key's new version or, for a Get, its current one. For a Get or Touch, 0 means
	// that the key is missing.
	Version uint64
	Got     string // the value, of a Get that found the key
	Sum     int64  // result of an Add
	// AppendTime is the record's, or 0 if not reported. Expires is the deadline that a Get
	// returned.
	AppendTime int64
	Expires    *int64
	AsOf       uint64 // exclusive offset that a stale Get reflects
}

// ID names an attempt of one Recorder.
type ID int

// Recorder collects a history of one cache. Its methods may be called from many goroutines. A call
// that returns before another begins is ordered before it; concurrent calls are ordered
// arbitrarily.
type Recorder struct {
	// Skew is the largest difference between the clocks of this history.
	Skew time.Duration
	// Steps bounds the search for each key's order; 0 means two million. A key that needs more is
	// Undecided. Counting steps rather than time keeps the result deterministic.
	Steps int

	mu       sync.Mutex
	moment   int
	attempts []attempt
	watchers []*Watcher
	stores   []store
}

type attempt struct {
	Attempt
	Answer
	began, ended int // moments; ended is 0 until the response
	// version is the record's, known from the response or a sighting of the value; 0 if unknown.
	version uint64
}

// Begin records an attempt. Call it before the request leaves.
func (r *Recorder) Begin(a Attempt) ID {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.moment++
	r.attempts = append(r.attempts, attempt{Attempt: a, began: r.moment})
	return ID(len(r.attempts) - 1)
}

// End records an attempt's result. Call it after the response arrives. An attempt without End
// counts as unknown.
func (r *Recorder) End(id ID, a Answer) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.moment++
	r.attempts[id].Answer = a
	r.attempts[id].ended = r.moment
}

// Times updates an attempt's NotBefore and NotAfter, once better bounds are known.
func (r *Recorder) Times(id ID, notBefore, notAfter int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.attempts[id].NotBefore, r.attempts[id].NotAfter = notBefore, notAfter
}

// Counts returns the number of acknowledged attempts by operation. A run that acknowledged nothing
// proves nothing.
func (r *Recorder) Counts() map[Op]int {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := map[Op]int{}
	for i := range r.attempts {
		if r.attempts[i].Outcome == history.Acked {
			n[r.attempts[i].Op]++
		}
	}
	return n
}

// Check returns every violation that the history shows so far, none if it keeps every promise.
func (r *Recorder) Check() []Violation {
	r.mu.Lock()
	c := checker{
		attempts: slices.Clone(r.attempts), skew: r.Skew.Microseconds(), steps: r.Steps, stores: slices.Clone(r.stores), moments: r.moment,
	}
	for _, w := range r.watchers {
		c.watchers = append(c.watchers, &Watcher{name: w.name, match: w.match, conflates: w.conflates, events: slices.Clip(w.events)})
	}
	r.mu.Unlock()
	return c.check()
}

// writes reports whether the attempt appends a record if it is applied.
func (a *attempt) writes() bool { return a.Op != Get }

// binding reports whether the response guarantees a record with a version.
func (a *attempt) binding() bool {
	return a.Outcome == history.Acked && a.writes() && a.Version != 0
}

// denied reports whether the response guarantees that the attempt was not applied.
func (a *attempt) denied() bool { return a.Outcome == history.Refused || a.Outcome == history.Fatal }
