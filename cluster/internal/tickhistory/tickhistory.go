// SPDX-License-Identifier: Apache-2.0

// Package tickhistory checks the messages of schedules against guarantee Q11. It finds ticks that are
// missing, repeated or early. It shares no code with the broker, and so knows only schedules whose ticks
// are a fixed time apart.
package tickhistory

import (
	"fmt"
	"slices"
	"time"
)

// Kind is a kind of violation.
type Kind string

// The kinds of violation.
const (
	// Missing: the shard stored a record after a tick was due, without pushing that tick or a later one.
	Missing Kind = "missing"
	// Repeated: a tick does not follow the previous one, or was pushed although a later one was due.
	Repeated Kind = "repeated"
	// Early: a tick was pushed before its time, or at a time that is none of the schedule's.
	Early Kind = "early"
)

// Violation is one finding.
type Violation struct {
	Kind     Kind
	Schedule string
	Tick     time.Time
	Detail   string
}

func (v Violation) String() string {
	return fmt.Sprintf("Q11 %s tick: %s of schedule %s %s", v.Kind, stamp(v.Tick), v.Schedule, v.Detail)
}

func stamp(t time.Time) string { return t.UTC().Format("15:04:05.000000") }

// Record is a committed record of the shard. Without a schedule it is a *witness*: a client's record with
// a delay or a TTL. A shard that stores one has space and a confirmed time, so it can push ticks too.
type Record struct {
	Schedule string
	Tick     time.Time
	Appended time.Time // by the shard's time
	// Seen is a true time by which the record existed, plus the error allowed for the shard's time.
	Seen time.Time
}

// span is a time in which a schedule was certainly running. Both ends are inclusive.
type span struct {
	first, last time.Time
	open        bool
}

type schedule struct {
	name  string
	every time.Duration
	spans []span
}

// Shard is the history of one shard. The zero value is empty. It is not safe for concurrent use.
type Shard struct {
	schedules []*schedule
	records   []*Record // nil for records that were deleted unread
}

func (s *Shard) find(name string) *schedule {
	if i := slices.IndexFunc(s.schedules, func(x *schedule) bool { return x.name == name }); i >= 0 {
		return s.schedules[i]
	}
	return nil
}

// Running records that a schedule was created or resumed, with the next tick that the response named.
func (s *Shard) Running(name string, every time.Duration, next time.Time) {
	x := s.find(name)
	if x == nil {
		x = &schedule{name: name, every: every}
		s.schedules = append(s.schedules, x)
	}
	x.spans = append(x.spans, span{first: next, open: true})
}

// Paused records that a running schedule was paused, with the last tick that the response named.
func (s *Shard) Paused(name string, last time.Time) {
	x := s.find(name)
	current := &x.spans[len(x.spans)-1]
	current.last, current.open = last, false
}

// Add records the shard's next record.
func (s *Shard) Add(r Record) { s.records = append(s.records, &r) }

// Gap records that some records were deleted before they were read.
func (s *Shard) Gap() { s.records = append(s.records, nil) }

// Check returns all violations.
func (s *Shard) Check() (found []Violation) {
	for _, x := range s.schedules {
		found = append(found, x.check(s.records)...)
	}
	return found
}

func (x *schedule) check(records []*Record) (found []Violation) {
	report := func(kind Kind, tick time.Time, format string, args ...any) {
		found = append(found, Violation{kind, x.name, tick, fmt.Sprintf(format, args...)})
	}
	var previous time.Time
	certain := true // previous is the last tick that was pushed
	for _, r := range records {
		switch {
		case r == nil:
			certain = false
		case r.Schedule == "":
			if due := x.latest(r.Appended); certain && due.After(previous) && x.wasRunning(due) {
				report(Missing, due, "precedes a record of %s", stamp(r.Appended))
				certain = false // one report is enough
			}
		case r.Schedule == x.name:
			switch {
			case r.Tick.After(r.Appended), r.Tick.After(r.Seen):
				report(Early, r.Tick, "was appended at %s, and existed at %s", stamp(r.Appended), stamp(r.Seen))
			case !x.latest(r.Tick).Equal(r.Tick):
				report(Early, r.Tick, "is not a time of the schedule")
			case !r.Tick.After(previous):
				report(Repeated, r.Tick, "follows %s", stamp(previous))
			case x.latest(r.Appended).After(r.Tick):
				report(Repeated, r.Tick, "was pushed at %s, in addition to the latest", stamp(r.Appended))
			}
			previous, certain = r.Tick, true
		}
	}
	return found
}

// latest returns the last time of the schedule that is not after t.
func (x *schedule) latest(t time.Time) time.Time {
	since := (t.Sub(x.spans[0].first)%x.every + x.every) % x.every
	return t.Add(-since)
}

func (x *schedule) wasRunning(tick time.Time) bool {
	return slices.ContainsFunc(x.spans, func(s span) bool { return !tick.Before(s.first) && (s.open || !tick.After(s.last)) })
}
