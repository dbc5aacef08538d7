// SPDX-License-Identifier: Apache-2.0

package timetable

import (
	"errors"
	"fmt"
	"regexp"
	"sort"
	"strconv"
	"strings"
	"time"

	cron "github.com/netresearch/go-cron"
)

const (
	// MaxCron is the longest cron expression, in bytes.
	MaxCron = 256
	// searchYears covers the rarest date that recurs, a fifth Monday in February.
	searchYears = 40
	// day exceeds every UTC offset. No zone changes its offset twice within two days.
	day = 24 * time.Hour

	everyHour = 1<<24 - 1
	// syntax has DowOrDom so that, as in cron(8), either day field suffices if both are restricted.
	syntax = cron.SecondOptional | cron.Minute | cron.Hour | cron.Dom | cron.Month | cron.Dow | cron.Descriptor | cron.Extended | cron.DowOrDom
)

// calendar is the timetable of a cron expression. The library only matches *readings*: what a clock
// shows, held as a time in UTC. Its own rules for daylight saving time repeat a tick, so this file maps
// readings to instants.
//
// The library must stay at version 0.15.1. Later ones read some stored expressions otherwise, or refuse them.
type calendar struct {
	readings *cron.SpecSchedule
	zone     *time.Location
}

func parseCron(s Spec, load func(string) (*time.Location, error)) (Timetable, error) {
	readings, err := parseExpression(s.Cron)
	if err != nil {
		return nil, fmt.Errorf("cron expression %.80q: %w", s.Cron, err)
	}
	c := calendar{readings: readings, zone: time.UTC}
	if s.Zone != "" {
		if c.zone, err = load(s.Zone); err != nil {
			return nil, err
		}
	}
	return c, nil
}

// namesZone matches an expression with a time zone, before it or as its last field. No field that the library accepts
// has a letter after a slash, so this refuses no stored expression.
var namesZone = regexp.MustCompile(`TZ=|\s([A-Za-z]+/[A-Za-z]\S*|(?i:UTC|GMT)\S*)\s*$`)

func parseExpression(text string) (*cron.SpecSchedule, error) {
	switch {
	case len(text) > MaxCron:
		return nil, fmt.Errorf("it is longer than %d bytes", MaxCron)
	case namesZone.MatchString(text):
		return nil, errors.New("set the time zone separately, with --zone or the schedule's zone")
	case strings.HasPrefix(text, "@every"):
		return nil, errors.New("set an interval instead")
	}
	parsed, err := cron.MustNewParser(syntax).WithMaxSearchYears(searchYears).Parse(withLastWeekdays(text))
	if err != nil {
		err = explain(err)
		if len(strings.Fields(text)) == 6 {
			return nil, fmt.Errorf("%w (the first of six fields is the second; a time zone goes in --zone)", err)
		}
		return nil, err
	}
	readings, ok := parsed.(*cron.SpecSchedule)
	if !ok {
		return nil, errors.New("it names no time")
	}
	if !strings.HasPrefix(text, "@") {
		if err := checkItems(strings.Fields(text)); err != nil {
			return nil, err
		}
	}
	readings.Location = time.UTC
	return readings, nil
}

// withLastWeekdays respells "5L", the last Friday in other parsers, as the library's "5#L".
func withLastWeekdays(text string) string {
	fields := strings.Fields(text)
	if len(fields) == 0 {
		return text
	}
	weekdays := strings.Split(fields[len(fields)-1], ",")
	for i, item := range weekdays {
		if len(item) == 2 && item[1] == 'L' && item[0] >= '0' && item[0] <= '7' {
			weekdays[i] = item[:1] + "#L"
		}
	}
	fields[len(fields)-1] = strings.Join(weekdays, ",")
	return strings.Join(fields, " ")
}

// explain rewords the library's errors that speak of its own code.
func explain(err error) error {
	if number, ok := errors.AsType[*strconv.NumError](err); ok {
		return fmt.Errorf("%.40q is neither a number in range nor a name of three letters, such as jan or mon", number.Num)
	}
	if strings.Contains(err.Error(), "hash option") {
		return errors.New("hashed values (H) are not supported: write a number")
	}
	return err
}

// checkItems refuses what the library misreads. It takes "70-5" for a range that wraps around, and would
// search every second of forty years for a match of an empty list.
func checkItems(fields []string) error {
	highest := []uint64{59, 59, 23, 31, 12, 7}
	highest = highest[len(highest)-len(fields):] // the seconds are optional
	for i, field := range fields {
		for item := range strings.SplitSeq(field, ",") {
			first, _, isRange := strings.Cut(item, "-")
			number, notNumber := strconv.ParseUint(strings.TrimPrefix(first, "+"), 10, 64)
			switch {
			case item == "":
				return fmt.Errorf("the list %q has an empty item", field)
			case isRange && (first == "*" || first == "?"):
				return fmt.Errorf("the range %q has no beginning", item)
			case notNumber == nil && number > highest[i]:
				return fmt.Errorf("beginning of range (%d) above maximum (%d): %q", number, highest[i], item)
			}
		}
	}
	return nil
}

func (c calendar) Next(after time.Time) (time.Time, bool) {
	if c.readings.Hour&everyHour == everyHour {
		return c.nextHourly(after)
	}
	return c.nextByReading(after)
}

// nextByReading serves each matching reading once. It continues from the previous tick's own reading, so
// a leader whose zone data puts that reading later does not serve it again.
func (c calendar) nextByReading(after time.Time) (time.Time, bool) {
	_, offset := after.Zone()
	reading := after.UTC().Add(time.Duration(offset) * time.Second)
	for {
		if reading = c.readings.Next(reading); reading.IsZero() {
			return time.Time{}, false
		}
		if tick := c.firstInstant(reading); tick.After(after) {
			return tick.In(c.zone), true
		}
	}
}

// firstInstant returns when the zone's clocks first show a reading, or jump over it.
func (c calendar) firstInstant(reading time.Time) time.Time {
	before, later := c.offset(reading.Add(-day)), c.offset(reading.Add(day))
	for _, offset := range [...]time.Duration{before, later} {
		if instant := reading.Add(-offset); c.offset(instant) == offset {
			return instant
		}
	}
	return c.change(reading.Add(-later), reading.Add(-before))
}

// nextHourly serves an expression that matches every hour. It ticks whenever the clocks show a match, so
// it keeps its pace through a repeated hour.
func (c calendar) nextHourly(after time.Time) (time.Time, bool) {
	for from := after.UTC().Truncate(time.Second); ; {
		first := from.Add(time.Second)
		offset := c.offset(first)
		reading := c.readings.Next(from.Add(offset))
		if reading.IsZero() {
			return time.Time{}, false
		}
		tick, horizon := reading.Add(-offset), from.Add(day)
		end := horizon
		if tick.Before(horizon) {
			end = tick
		}
		switch {
		case c.offset(end) != offset: // continue with the new offset
			from = c.change(first, end).Add(-time.Second)
		case !tick.After(horizon):
			return tick.In(c.zone), true
		case tick.Sub(horizon) > day: // no change of the offset can bring the tick forward by more
			from = tick.Add(-day)
		default:
			from = horizon
		}
	}
}

func (c calendar) offset(t time.Time) time.Duration {
	_, seconds := t.In(c.zone).Zone()
	return time.Duration(seconds) * time.Second
}

// change returns the first second after from, and up to end, that has another offset.
func (c calendar) change(from, end time.Time) time.Time {
	second := func(n int) time.Time { return from.Add(time.Duration(n) * time.Second) }
	offset := c.offset(from)
	return second(sort.Search(int(end.Sub(from)/time.Second), func(n int) bool { return c.offset(second(n)) != offset }))
}

func (c calendar) Latest(after, now time.Time) (time.Time, bool) {
	latest, ok := c.Next(after)
	if !ok || latest.After(now) {
		return time.Time{}, false
	}
	// An outage may have missed millions of ticks, so bisect. No tick after end is due.
	for end := now.Truncate(time.Second); latest.Before(end); {
		middle := latest.Add((end.Sub(latest) / 2).Truncate(time.Second))
		if tick, ok := c.Next(middle); ok && !tick.After(now) {
			latest = tick
		} else {
			end = middle
		}
	}
	return latest, true
}
