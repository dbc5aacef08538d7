// SPDX-License-Identifier: Apache-2.0

// Package timetable computes the ticks of a schedule, which are the times at which it is due. A
// [Timetable] comes from a cron expression and a time zone, or from an interval. It reads neither a
// clock nor a file.
package timetable

import (
	"errors"
	"fmt"
	"time"
)

// Bounds of an interval.
const (
	MinEvery = 100 * time.Millisecond
	MaxEvery = 3650 * 24 * time.Hour
)

// Spec is a timetable as a user states it. Exactly one of Cron and Every is set.
type Spec struct {
	Cron  string
	Zone  string // IANA name, with Cron only; empty means UTC
	Every time.Duration
}

// Timetable lists ticks. It is immutable.
//
// Its methods take the previous tick with the UTC offset that it was given. The offset may come from a
// broker with other zone data, and tells which local time has been served.
type Timetable interface {
	// Next returns the first tick after a time, or false if there is none.
	Next(after time.Time) (tick time.Time, ok bool)
	// Latest returns the last tick that is after a time and not after now, or false if there is none.
	Latest(after, now time.Time) (tick time.Time, ok bool)
}

// Parse returns the timetable of a spec, or the reason why it is invalid. zone resolves a zone's name,
// as [Zones.Load] does. A cron expression must be in its stored form; see [Respell].
func Parse(s Spec, zone func(name string) (*time.Location, error)) (Timetable, error) {
	switch {
	case s.Cron != "" && s.Every != 0:
		return nil, errors.New("both a cron expression and an interval are set: remove one")
	case s.Cron != "":
		return parseCron(s, zone)
	case s.Every == 0:
		return nil, errors.New("a cron expression or an interval is required")
	case s.Zone != "":
		return nil, errors.New("an interval counts elapsed time and has no time zone: remove the zone, or use a cron expression")
	case s.Every < MinEvery || s.Every > MaxEvery || s.Every%time.Millisecond != 0:
		return nil, fmt.Errorf("interval %v: want whole milliseconds from %v to 3650d", s.Every, MinEvery)
	}
	return interval(s.Every), nil
}

// Check returns an error if a spec is invalid, or has no tick after now.
func Check(s Spec, zone func(name string) (*time.Location, error), now time.Time) error {
	ticks, err := Parse(s, zone)
	if err != nil {
		return err
	}
	if _, ok := ticks.Next(now); !ok {
		return fmt.Errorf("cron expression %q names a date that never comes", s.Cron)
	}
	return nil
}

// interval ticks at whole multiples of a duration after the previous tick, so late pushes cause no drift.
type interval time.Duration

func (i interval) Next(after time.Time) (time.Time, bool) {
	return after.Add(time.Duration(i)).UTC(), true
}

func (i interval) Latest(after, now time.Time) (time.Time, bool) {
	elapsed := now.Sub(after).Truncate(time.Duration(i))
	return after.Add(elapsed).UTC(), elapsed > 0
}
