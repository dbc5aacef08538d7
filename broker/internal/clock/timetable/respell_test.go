// SPDX-License-Identifier: Apache-2.0

package timetable

import (
	"strings"
	"testing"
	"time"
)

func TestNewExpressionsAreStoredInAFormThatEveryReleaseReadsAlike(t *testing.T) {
	for given, want := range map[string]string{
		"*/60 * * * *":                "0 * * * *",
		"*/60 * * * * *":              "0 * * * * *",
		"0 */24 * * *":                "0 0 * * *",
		"0 0 1 */12 *":                "0 0 1 1 *",
		"30/30 * * * *":               "30 * * * *",
		"5-10/20,40 22-2/6 * DEC/2 *": "5,40 22 * 12 *",
		"0 0 * * fri-tue/2":           "0 0 * * fri,sun,tue",
		"0 0 * * 7-3/2":               "0 0 * * sun,tue",
		"0 0 1-7 * */7":               "0 0 * * sun#1",
		"0 0 8-14,29-31 * */6":        "0 0 * * sun#2,sat#2,sun#5,sat#5",
		"0 0 */100,1-7 * mon":         "0 0 * * mon#1",
		"0 0 */2 * 0-6":               "0 0 */2 * *",
		"0 0 1-31 * */2":              "0 0 * * */2",
		"0 0 1 * 1,*":                 "0 0 * * *",
		"0  0 12 ? * mon-sun/2":       "0  0 12 ? * mon-sun/2",
		"*/7 22-2/2 */2 * ?":          "*/7 22-2/2 */2 * ?",
		"@daily":                      "@daily",
	} {
		got, err := Respell(given)
		if err != nil || got != want {
			t.Errorf("%q: got %q, %v, want %q", given, got, err, want)
		}
		parse(t, Spec{Cron: want})
		if warning := Warning(want); warning != "" {
			t.Errorf("%q: %s", want, warning)
		}
	}
}

func TestMisleadingExpressionsAreRefused(t *testing.T) {
	for given, cause := range map[string]string{
		"0 12 * * ? 2030":     "? belongs in a day field",
		"0 18 ? * 2/2 *":      "? belongs in a day field",
		"0 18 ? * 0 *":        "? belongs in a day field",
		"? 18 * * *":          "? belongs in a day field",
		"*/90 * * * *":        "an interval",
		"0 0 */45 * *":        "an interval",
		"0 0 */100,1-5 * mon": "both day fields",
	} {
		if got, err := Respell(given); err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("%q: got %q, %v, want %q", given, got, err, cause)
		}
	}
}

// Parse reads the expressions that release 0.9 has stored.
func TestDaysThatWereAcceptedStillAre(t *testing.T) {
	for days := range strings.FieldsSeq("* ? */2 */30 */2,L 1-7 1-28 1-7,L 15W 5,* 25-5/3") {
		for weekdays := range strings.FieldsSeq("* ? mon */2 */7 */2,1,3 0-6 fri-tue/2 5L fri#3 1,*") {
			given := "0 0 " + days + " * " + weekdays
			if _, err := parseExpression(given); err != nil {
				continue
			}
			stored, err := Respell(given)
			if err != nil {
				t.Fatal(err)
			}
			parse(t, Spec{Cron: stored})
		}
	}
}

// These are the ticks of stored expressions. An upgrade of the cron library must not change them.
func TestStoredExpressionsKeepTheirTicksAndGetAWarning(t *testing.T) {
	for _, c := range []struct{ stored, next, warning string }{
		{"0 12 * * ? *", "2027-01-03T00:12:00Z", `would mean "0 12 * * *"`},
		{"? 12 * * *", "2027-01-03T12:00:00Z", "would be refused"},
		{"0 0 * * fri-tue/2", "2027-01-04T00:00:00Z", "fri,sun,tue"},
		{"0 0 1-7 * */7", "2027-01-04T00:00:00Z", "sun#1"},
		{"0 0 */2 * mon", "2027-01-04T00:00:00Z", "either day field has ticks, unlike in cron(8)"},
		{"0 0 1-7 * fri", "2027-01-04T00:00:00Z", "Celery"},
	} {
		next, _ := parse(t, Spec{Cron: c.stored}).Next(at(t, "2027-01-03T00:00:00Z"))
		if warning := Warning(c.stored); next.Format(time.RFC3339) != c.next || !strings.Contains(warning, c.warning) {
			t.Errorf("%q: next at %v, with the warning %q", c.stored, next, warning)
		}
	}
}

// Later versions of the cron library read these otherwise: they count Sunday once in a range that wraps, and
// refuse a range that ends below its field's minimum.
func TestStoredExpressionsKeepTheirMeaningInEveryVersionOfTheLibrary(t *testing.T) {
	for stored, want := range map[string]string{
		"0 0 * * 5-1/2": "2027-01-03 2027-01-04 2027-01-08",
		"0 0 30-0 * *":  "2027-01-30 2027-01-31 2027-03-30",
		"0 0 1 11-0 *":  "2027-11-01 2027-12-01 2028-11-01",
	} {
		table := parse(t, Spec{Cron: stored})
		tick := at(t, "2027-01-02T00:00:00Z")
		var days []string
		for range 3 {
			tick, _ = table.Next(tick)
			days = append(days, tick.Format(time.DateOnly))
		}
		if got := strings.Join(days, " "); got != want {
			t.Errorf("%q ticks on %s, want %s", stored, got, want)
		}
	}
}

func FuzzRespellingTwiceChangesNothing(f *testing.F) {
	for _, seed := range []string{"0 0 1-7 * */7", "30/30 * * * fri-tue/2", "0 0 */31,L * 6-1/9223372036854775807", "0 0 */31 * */1"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, given string) {
		stored, _ := Respell(given)
		if _, err := parseExpression(stored); err != nil {
			return
		}
		if again, err := Respell(stored); err != nil || again != stored {
			t.Errorf("%q became %q, and then %q, %v", given, stored, again, err)
		}
	})
}

// A declared expression should keep the text of the stored one.
func TestExpressionThatEveryReleaseReadsAlikeKeepsItsSpelling(t *testing.T) {
	var all []string
	for days := range strings.FieldsSeq("* ? */1 */2 */31 1-31 1-7 5-6/2 31/2 25-5/3 1,* L") {
		for weekdays := range strings.FieldsSeq("* ? */1 */2 */7 0-6 mon 5-6/2 6/2 fri-tue/2 sat-sun/2 fri-mon/7 1,*") {
			all = append(all, "0 0 "+days+" * "+weekdays)
		}
	}
	for minutes := range strings.FieldsSeq("*/59 */60 30/29 30/30 59/2 5-5/2 5-10/5 5-10/6 50-5/15 50-5/20") {
		all = append(all, minutes+" * * * *")
	}
	for _, given := range all {
		stored, err := Respell(given)
		if _, unreadable := parseExpression(given); err != nil || unreadable != nil || stored == given {
			continue
		}
		before, after := parse(t, Spec{Cron: given}), parse(t, Spec{Cron: stored})
		same := true
		for n, now := 0, at(t, "2027-01-03T00:00:00Z"); same && n < 100; n++ {
			want, _ := before.Next(now)
			now, _ = after.Next(now)
			same = now.Equal(want)
		}
		if same {
			t.Errorf("%q is stored as %q, which has the same ticks", given, stored)
		}
	}
}

func TestExpressionsOfEventBridgeKeepTheirMeaning(t *testing.T) {
	for given, want := range map[string]string{
		"0 12 * * ? *":       "0 12 * * *",
		"0/15 * L * ? *":     "0/15 * L * *",
		"0 18 ? * MON-FRI *": "0 18 * * MON-FRI",
		"0 18 ? * 2-6,1 *":   "0 18 * * 1-5,0",
		"0 9 ? * 6L *":       "0 9 * * 5L",
		"0 9 ? * 2#1 *":      "0 9 * * 1#1",
	} {
		got, err := Respell(given)
		if err != nil || got != want || Warning(got) != "" {
			t.Errorf("%q: got %q, %v, with the warning %q, want %q", given, got, err, Warning(got), want)
		}
		parse(t, Spec{Cron: want})
	}
}

func TestNumberedWeekdaysOfQuartzGetAWarning(t *testing.T) {
	for stored, warns := range map[string]bool{
		"0 0 12 ? * 6L": true, "0 0 12 ? * 2-6": true, "0 12 ? * mon,3#2": true,
		"0 0 12 ? * fri#L": false, "0 0 12 ? * fri#3": false, "0 0 12 ? * 0-4": false, "0 0 12 * * 6L": false, "0 0 12 6 * ?": false,
	} {
		parse(t, Spec{Cron: stored})
		if got := Warning(stored); strings.Contains(got, "Quartz") != warns {
			t.Errorf("%q: the warning is %q", stored, got)
		}
	}
}
