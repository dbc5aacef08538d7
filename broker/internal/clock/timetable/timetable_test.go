// SPDX-License-Identifier: Apache-2.0

package timetable

import (
	"slices"
	"strings"
	"testing"
	"time"
)

func at(t *testing.T, text string) time.Time {
	t.Helper()
	parsed, err := time.Parse(time.RFC3339, text)
	if err != nil {
		t.Fatal(err)
	}
	return parsed
}

func parse(t *testing.T, s Spec) Timetable {
	t.Helper()
	table, err := Parse(s, new(Zones).Load)
	if err != nil {
		t.Fatal(err)
	}
	return table
}

func TestTicks(t *testing.T) {
	const berlin = "Europe/Berlin"
	for _, c := range []struct {
		name  string
		spec  Spec
		after string
		want  string
	}{
		{"nightly", Spec{Cron: "0 3 * * *"}, "2027-01-01T03:00:00Z", "2027-01-02T03:00:00Z 2027-01-03T03:00:00Z"},
		{"seconds", Spec{Cron: "*/20 * * * * *"}, "2027-01-01T00:00:39.9Z", "2027-01-01T00:00:40Z 2027-01-01T00:01:00Z"},
		{"descriptor", Spec{Cron: "@monthly", Zone: berlin}, "2027-03-05T00:00:00+01:00", "2027-04-01T00:00:00+02:00"},
		{"either day field", Spec{Cron: "0 0 13 * fri"}, "2027-01-07T00:00:00Z", "2027-01-08T00:00:00Z 2027-01-13T00:00:00Z"},
		{"last day", Spec{Cron: "0 0 L * *"}, "2028-02-01T00:00:00Z", "2028-02-29T00:00:00Z 2028-03-31T00:00:00Z"},
		{"leap day", Spec{Cron: "0 0 29 2 *"}, "2096-03-01T00:00:00Z", "2104-02-29T00:00:00Z"},
		{"interval", Spec{Every: 90 * time.Minute}, "2027-01-01T00:00:00.25Z", "2027-01-01T01:30:00.25Z 2027-01-01T03:00:00.25Z"},
		{
			"a skipped time runs at the change",
			Spec{Cron: "30 2 * * *", Zone: berlin},
			"2027-03-27T02:30:00+01:00",
			"2027-03-28T03:00:00+02:00 2027-03-29T02:30:00+02:00",
		},
		{
			"skipped times run once together",
			Spec{Cron: "0,30 2,3 * * *", Zone: berlin},
			"2027-03-28T00:00:00+01:00",
			"2027-03-28T03:00:00+02:00 2027-03-28T03:30:00+02:00",
		},
		{
			"a repeated time runs the first time",
			Spec{Cron: "30 2 * * *", Zone: berlin},
			"2027-10-30T02:30:00+02:00",
			"2027-10-31T02:30:00+02:00 2027-11-01T02:30:00+01:00",
		},
		{"created in the repeated hour", Spec{Cron: "30 2 * * *", Zone: berlin}, "2027-10-31T02:10:00+01:00", "2027-11-01T02:30:00+01:00"},
		{
			"hourly keeps its pace in spring",
			Spec{Cron: "30 * * * *", Zone: berlin},
			"2027-03-28T01:00:00+01:00",
			"2027-03-28T01:30:00+01:00 2027-03-28T03:30:00+02:00",
		},
		{
			"hourly keeps its pace in autumn",
			Spec{Cron: "30 * * * *", Zone: berlin},
			"2027-10-31T02:00:00+02:00",
			"2027-10-31T02:30:00+02:00 2027-10-31T02:30:00+01:00 2027-10-31T03:30:00+01:00",
		},
		{"hourly on a distant day", Spec{Cron: "0 * 1 7 *", Zone: berlin}, "2027-01-01T00:00:00+01:00", "2027-07-01T00:00:00+02:00"},
		{"no midnight", Spec{Cron: "@daily", Zone: "America/Santiago"}, "2024-09-07T00:00:00-04:00", "2024-09-08T01:00:00-03:00"},
		{"half an hour", Spec{Cron: "15 2 * * *", Zone: "Australia/Lord_Howe"}, "2024-10-05T02:15:00+10:30", "2024-10-06T02:30:00+11:00"},
		{
			// The previous leader's zone data had no winter time.
			"other zone data repeats no reading",
			Spec{Cron: "0 3 * * *", Zone: berlin},
			"2027-12-01T03:00:00+02:00",
			"2027-12-02T03:00:00+01:00",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			table, tick := parse(t, c.spec), at(t, c.after)
			for want := range strings.FieldsSeq(c.want) {
				if tick, _ = table.Next(tick); tick.Format(time.RFC3339Nano) != want {
					t.Fatalf("got %s, want %s", tick.Format(time.RFC3339Nano), want)
				}
			}
		})
	}
}

// watchClock returns the ticks of "MINUTE HOURS * * *" by looking at a zone's clock every quarter
// of an hour.
func watchClock(from, end time.Time, minute int, hours []int) (ticks []time.Time) {
	reading := func(t time.Time) time.Time {
		return time.Date(t.Year(), t.Month(), t.Day(), t.Hour(), t.Minute(), 0, 0, time.UTC)
	}
	const step = 15 * time.Minute
	highest := reading(from)
	for now := from.Add(step); now.Before(end); now = now.Add(step) {
		due := hours == nil && now.Minute() == minute
		for highest.Before(reading(now)) {
			highest = highest.Add(step)
			due = due || (highest.Minute() == minute && slices.Contains(hours, highest.Hour()))
		}
		if due {
			ticks = append(ticks, now)
		}
	}
	return ticks
}

func TestTicksMatchAWatchedClock(t *testing.T) {
	for _, name := range []string{"Europe/Berlin", "America/Santiago", "America/Havana", "Australia/Lord_Howe", "Antarctica/Troll", "Africa/Casablanca"} {
		zone, err := new(Zones).Load(name)
		if err != nil {
			t.Fatal(err)
		}
		from := time.Date(2040, 1, 1, 0, 0, 0, 0, zone)
		end := from.AddDate(1, 0, 2)
		for expression, hours := range map[string][]int{"15 * * * *": nil, "15 0-2,23 * * *": {0, 1, 2, 23}} {
			table, previous := parse(t, Spec{Cron: expression, Zone: name}), from
			for i, want := range watchClock(from, end, 15, hours) {
				if got, _ := table.Next(previous); !got.Equal(want) {
					t.Fatalf("%q in %s after %v: got %v, want %v", expression, name, previous, got, want)
				}
				if i > 0 && (i%500 == 1 || want.IsDST() != previous.IsDST()) {
					if got, _ := table.Latest(from, want.Add(-time.Microsecond)); !got.Equal(previous) {
						t.Fatalf("%q in %s, the latest before %v: got %v, want %v", expression, name, want, got, previous)
					}
				}
				previous = want
			}
		}
	}
}

func TestLatestIsNeverEarlyAndSkipsAnOutage(t *testing.T) {
	after := at(t, "2027-01-01T00:00:00Z")
	for _, spec := range []Spec{{Every: 10 * time.Second}, {Cron: "*/10 * * * * *"}} {
		table := parse(t, spec)
		if tick, ok := table.Latest(after, after.Add(10*time.Second-time.Microsecond)); ok {
			t.Errorf("%+v: %v is due early", spec, tick)
		}
		for _, want := range []time.Duration{10 * time.Second, 20 * time.Second, 1000 * day} {
			for _, late := range []time.Duration{0, 9 * time.Second} {
				if tick, ok := table.Latest(after, after.Add(want+late)); !ok || tick.Sub(after) != want {
					t.Errorf("%+v after %v: got %v, %v", spec, want+late, tick, ok)
				}
			}
		}
	}
}

func TestDateThatNeverComesHasNoTick(t *testing.T) {
	for _, expression := range []string{"0 0 30 2 *", "* * 31 4,6 *"} {
		if tick, ok := parse(t, Spec{Cron: expression}).Next(at(t, "2027-01-01T00:00:00Z")); ok {
			t.Errorf("%q ticks at %v", expression, tick)
		}
	}
}

func TestRefusalsNameTheirCause(t *testing.T) {
	const nightly = "0 3 * * *"
	for spec, cause := range map[Spec]string{
		{}:                                         "is required",
		{Cron: nightly, Every: time.Hour}:          "remove one",
		{Every: time.Hour, Zone: "UTC"}:            "has no time zone",
		{Every: time.Millisecond}:                  "from 100ms",
		{Every: -time.Hour}:                        "from 100ms",
		{Every: time.Second + time.Microsecond}:    "whole milliseconds",
		{Cron: "0 3 * *"}:                          "found 4",
		{Cron: "61 * * * *"}:                       "above maximum (59)",
		{Cron: "70-5 * * * *"}:                     "above maximum (59)",
		{Cron: "*-5 * * * *"}:                      "no beginning",
		{Cron: ", * * * * *"}:                      "empty item",
		{Cron: "*/0 * * * *"}:                      "positive",
		{Cron: "0 0 * * someday"}:                  "someday",
		{Cron: "0 0 * january *"}:                  `"january" is neither`,
		{Cron: "H * * * *"}:                        "write a number",
		{Cron: "@reboot"}:                          "@reboot",
		{Cron: "@manual"}:                          "names no time",
		{Cron: "@every 5m"}:                        "an interval",
		{Cron: "TZ=UTC " + nightly}:                "separately",
		{Cron: strings.Repeat("1,", 200)}:          "longer than",
		{Cron: nightly, Zone: "Mars/Olympus"}:      "IANA",
		{Cron: nightly, Zone: "Europe"}:            "IANA",
		{Cron: nightly, Zone: "Local"}:             "IANA",
		{Cron: nightly, Zone: "localtime"}:         "IANA",
		{Cron: nightly, Zone: "Europe/./Berlin"}:   "IANA",
		{Cron: nightly, Zone: "posix/Asia/Tehran"}: "IANA",
	} {
		if _, err := Parse(spec, new(Zones).Load); err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("%+v: got %v, want %q", spec, err, cause)
		}
	}
}

func TestZoneInAnExpressionIsRefusedWithItsFlag(t *testing.T) {
	for _, text := range []string{
		"0 23 * * MON-FRI America/New_York", "0 0 23 * * * America/Argentina/Salta", "0 3 * * * utc", "0 3 * * 1 CET",
		"@daily Europe/Berlin", "CRON_TZ=Asia/Tokyo 0 3 * * *",
	} {
		stored, err := Respell(text)
		if err == nil {
			_, err = Parse(Spec{Cron: stored}, new(Zones).Load)
		}
		if err == nil || !strings.Contains(err.Error(), "--zone") {
			t.Errorf("%q: got %v, want an error that names --zone", text, err)
		}
	}
}

func FuzzCronEndsAndAdvances(f *testing.F) {
	for _, seed := range []string{"0 3 * * *", "*/5 22-2 L-3,15W * * fri#L", "@hourly", "0 0 30 2 *"} {
		f.Add(seed)
	}
	zones, after := new(Zones), time.Date(2027, 3, 28, 0, 0, 0, 0, time.UTC)
	f.Fuzz(func(t *testing.T, expression string) {
		table, err := Parse(Spec{Cron: expression, Zone: "Europe/Berlin"}, zones.Load)
		if err != nil {
			return
		}
		if tick, ok := table.Next(after); ok && !tick.After(after) {
			t.Errorf("%q ticks at %v", expression, tick)
		}
	})
}

func TestLastWeekdayOfAMonth(t *testing.T) {
	for _, expression := range []string{"0 0 * * 5L", "0 0 * * fri#L", " 0  0 * * 6L,5L "} {
		if got, _ := parse(t, Spec{Cron: expression}).Next(at(t, "2027-01-01T12:00:00Z")); !got.Equal(at(t, "2027-01-29T00:00:00Z")) {
			t.Errorf("%q ticks at %v", expression, got)
		}
	}
}
