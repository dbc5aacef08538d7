// SPDX-License-Identifier: Apache-2.0

package timetable

import (
	"slices"
	"strings"
)

// This file concerns the expressions of Quartz and EventBridge. Both need ? in one day field, and count the
// days of the week from Sunday as 1.

// fromEventBridge translates an expression whose six fields end with the year *. Only such an expression has
// ? where [Parse] expects the hour or the month. It returns any other fields unchanged.
func fromEventBridge(fields []string) []string {
	const monthDay, weekday, year = 2, 4, 5
	if len(fields) != 6 || fields[year] != "*" || (fields[monthDay] == "?") == (fields[weekday] == "?") {
		return fields
	}
	days := []byte(fields[weekday])
	numbers := weekdayNumbers(fields[weekday])
	if len(numbers) > 0 && strings.Contains(fields[weekday], "/") { // here, 1/2 would continue to 7
		return fields
	}
	for _, at := range numbers {
		if days[at] == '0' || days[at] > '7' {
			return fields
		}
		days[at]--
	}
	translated := slices.Clone(fields[:year])
	translated[weekday] = string(days)
	// A ? would earn the translation the warning of [countsFromSunday].
	if translated[monthDay] == "?" {
		translated[monthDay] = "*"
	} else {
		translated[weekday] = "*"
	}
	return translated
}

// weekdayNumbers returns the index of each digit that begins a day, rather than a step or the number of a week.
func weekdayNumbers(field string) (indexes []int) {
	for i := range len(field) {
		beginsDay := i == 0 || field[i-1] == ',' || field[i-1] == '-'
		if beginsDay && field[i] >= '0' && field[i] <= '9' {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

// countsFromSunday reports whether an expression has the form of Quartz's, and gives weekdays by number.
func countsFromSunday(fields []string) bool {
	if len(fields) < 5 || fields[len(fields)-3] != "?" {
		return false
	}
	days := fields[len(fields)-1]
	numbers := weekdayNumbers(days)
	return len(numbers) > 0 && !slices.ContainsFunc(numbers, func(at int) bool { return days[at] == '0' })
}
