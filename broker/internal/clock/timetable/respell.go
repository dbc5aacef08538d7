// SPDX-License-Identifier: Apache-2.0

package timetable

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	cron "github.com/netresearch/go-cron"
)

// field describes one field of a cron expression.
type field struct {
	name      string
	low, high int
	period    int    // the number of distinct values
	names     string // names of the values from low on
}

// The indexes of the day fields in [allFields].
const (
	monthDayField = 3
	weekdayField  = 5
)

const (
	weekdayNames = "sun mon tue wed thu fri sat"

	// These are sets of values as the library holds them.
	everyMonthDay = 1<<32 - 2
	everyWeekday  = 1<<7 - 1
	starred       = 1 << 63 // the field has an item * or ?
)

func allFields() [6]field {
	return [...]field{
		{"second", 0, 59, 60, ""},
		{"minute", 0, 59, 60, ""},
		{"hour", 0, 23, 24, ""},
		{"day of the month", 1, 31, 31, ""},
		{"month", 1, 12, 12, "jan feb mar apr may jun jul aug sep oct nov dec"},
		{"day of the week", 0, 7, 7, weekdayNames},
	}
}

// Respell returns the form in which to store a new cron expression, or the reason to refuse it.
//
// [Parse] reads stored expressions, and its reading must never change: a stored schedule must keep
// its ticks, whichever broker leads it. If that reading differs from cron(8)'s, Respell returns an
// expression for the same times that both read alike, if there is one. It also translates EventBridge's
// expressions. It returns every other expression unchanged, and so its own results too.
func Respell(text string) (string, error) {
	given := strings.Fields(text)
	if len(text) > MaxCron || namesZone.MatchString(text) || (len(given) != 5 && len(given) != 6) {
		return text, nil // Parse decides
	}
	fields, err := respellFields(fromEventBridge(given))
	switch {
	case err != nil:
		return "", fmt.Errorf("cron expression %.80q: %w", text, err)
	case slices.Equal(fields, given):
		return text, nil
	}
	if respelled := strings.Join(fields, " "); len(respelled) <= MaxCron && !bothDaily(text, respelled) {
		return respelled, nil
	}
	return text, nil
}

// bothDaily reports whether [Parse] gives two expressions the same ticks, on every day. The day fields then
// need no other spelling, which would differ from the text of a stored schedule.
func bothDaily(given, respelled string) bool {
	a, errA := parseExpression(given)
	b, errB := parseExpression(respelled)
	return errA == nil && errB == nil && isDaily(a) && isDaily(b) &&
		a.Second == b.Second && a.Minute == b.Minute && a.Hour == b.Hour && a.Month == b.Month
}

func isDaily(s *cron.SpecSchedule) bool {
	monthDays, weekdays := s.Dom&everyMonthDay == everyMonthDay, s.Dow&everyWeekday == everyWeekday
	if (s.Dom|s.Dow)&starred != 0 {
		return monthDays && weekdays
	}
	return monthDays || weekdays
}

func respellFields(given []string) ([]string, error) {
	omitted := 6 - len(given) // the seconds are optional
	fields := append(slices.Repeat([]string{"0"}, omitted), given...)
	// cron(8) requires both day fields to match if either begins with a star, even one with a step.
	both := beginsWithStar(fields[monthDayField]) || beginsWithStar(fields[weekdayField])
	twoDayFields := !isStar(fields[monthDayField]) && !isStar(fields[weekdayField])
	_, unreadable := parseDays(fields)
	for i, f := range allFields() {
		isDay := i == monthDayField || i == weekdayField
		if !isDay && strings.Contains(fields[i], "?") {
			return nil, fmt.Errorf("? belongs in a day field, but is in the %s: six fields begin with the seconds, "+
				"so remove the year from an EventBridge expression, and write its weekdays by name", f.name)
		}
		items := strings.Split(fields[i], ",")
		for j, item := range items {
			var err error
			// "*/100,1-7" is an idiom that makes cron(8) require both day fields.
			if items[j], err = f.respell(item, isDay && twoDayFields); err != nil {
				return nil, err
			}
		}
		fields[i] = strings.Join(items, ",")
	}
	// Days that cannot be respelled keep the reading of [Parse], if that accepts them.
	if err := respellDays(fields, both); err != nil && unreadable != nil {
		return nil, err
	}
	return fields[omitted:], nil
}

func parseDays(fields []string) (*cron.SpecSchedule, error) {
	return parseExpression("0 0 " + fields[monthDayField] + " * " + fields[weekdayField])
}

func beginsWithStar(field string) bool { return isStar(field[:1]) }
func isStar(text string) bool          { return text == "*" || text == "?" }

// respell replaces an item with a step by a list, if the library would refuse or misread it.
func (f field) respell(item string, anyStep bool) (string, error) {
	span, by, _ := strings.Cut(item, "/")
	step, _ := strconv.Atoi(by)
	first, last, ok := f.span(span)
	switch {
	case !ok || step < 2:
		return item, nil
	case step > f.period && !anyStep: // its author expects "*/90" to tick every 90 minutes
		return "", fmt.Errorf("the step of %q exceeds %d, after which the %s starts again: set an interval instead", item, f.period, f.name)
	}
	wraps := last < first
	if wraps {
		last += f.period
	}
	if wraps && f.names == weekdayNames {
		return wrappedWeekdays(item, first, last, min(step, f.period)), nil
	}
	if step > last-first {
		return strconv.Itoa(first), nil
	}
	return item, nil
}

// span returns the bounds of what precedes a step.
func (f field) span(text string) (first, last int, ok bool) {
	if isStar(text) {
		return f.low, f.high, true
	}
	from, to, isRange := strings.Cut(text, "-")
	first, last = f.value(from), f.high
	if isRange {
		last = f.value(to)
	}
	return first, last, min(first, last) >= f.low && max(first, last) <= f.high
}

// value returns a number or the value of a name, or -1.
func (f field) value(text string) int {
	if i := slices.Index(strings.Fields(f.names), strings.ToLower(text)); i >= 0 {
		return f.low + i
	}
	if n, err := strconv.Atoi(text); err == nil {
		return n
	}
	return -1
}

// wrappedWeekdays respells an item such as "fri-tue/2", in which the library counts Sunday as 7 and as 0.
func wrappedWeekdays(item string, first, last, step int) string {
	var set uint64
	var names []string
	for d := first; d <= last; d += step {
		set |= 1 << (d % 7)
		names = append(names, strings.Fields(weekdayNames)[d%7])
	}
	if read, err := parseExpression("0 0 * * " + item); err == nil && read.Dow == set {
		return item
	}
	return strings.Join(names, ",")
}

// respellDays changes the day fields so that a day matches if it matched both of them, or else either.
func respellDays(fields []string, both bool) error {
	read, err := parseDays(fields)
	switch {
	case err != nil:
		return nil //nolint:nilerr // Parse reports it, with the whole expression in view
	case both == ((read.Dom|read.Dow)&starred != 0): // the library agrees
	case !both: // a list with a star after its first item matches every day
		fields[monthDayField], fields[weekdayField] = "*", "*"
	case read.Dom == everyMonthDay:
		fields[monthDayField] = "*"
	case read.Dow == everyWeekday:
		fields[weekdayField] = "*"
	default:
		nth := nthWeekdays(read.Dom, read.Dow)
		if nth == "" || len(read.DomConstraints)+len(read.DowConstraints) > 0 {
			return errors.New("a day field begins with * and has a step, so cron(8) requires both day fields to match, " +
				"which is supported only for whole weeks such as 1-7 or 8-14; if either is to suffice, write a range such as 1-31/2 or 0-6/2")
		}
		fields[monthDayField], fields[weekdayField] = "*", nth
	}
	return nil
}

// nthWeekdays lists the days in both sets, as in "mon#1". It returns "" unless monthDays has whole weeks.
func nthWeekdays(monthDays, weekdays uint64) string {
	var items []string
	for n := range 5 {
		week := uint64(everyWeekday) << (1 + 7*n) & everyMonthDay
		if monthDays&week == 0 {
			continue
		}
		if monthDays&week != week {
			return ""
		}
		for d, name := range strings.Fields(weekdayNames) {
			if weekdays&(1<<d) != 0 {
				items = append(items, name+"#"+strconv.Itoa(n+1))
			}
		}
	}
	return strings.Join(items, ",")
}

// Warning returns why a stored cron expression may not mean what its author meant, or "".
func Warning(stored string) string {
	const kept = "this stored expression keeps its ticks, but "
	switch now, err := Respell(stored); {
	case err != nil:
		return kept + "a new one would be refused: " + errors.Unwrap(err).Error()
	case now != stored:
		return fmt.Sprintf(kept+"a new one would mean %q: update the schedule to that if you meant it", now)
	}
	if countsFromSunday(strings.Fields(stored)) {
		return "the weekday 1 is Monday and 6 is Saturday, whereas Quartz and EventBridge count from Sunday as 1: write names, such as fri or fri#L"
	}
	if read, err := parseExpression(stored); err == nil && (read.Dom|read.Dow)&starred == 0 {
		others := "as in cron(8) and unlike in Celery"
		if f := strings.Fields(stored); len(f) >= 5 && (beginsWithStar(f[len(f)-3]) || beginsWithStar(f[len(f)-1])) {
			others = "unlike in cron(8) and Celery"
		}
		return "a day that matches either day field has ticks, " + others + "; the first Monday of a month is * and mon#1"
	}
	return ""
}
