// SPDX-License-Identifier: Apache-2.0

package control

import (
	"encoding/json"
	"math"
	"strings"
	"testing"
	"time"
)

func TestRatesAsPeopleWriteThem(t *testing.T) {
	for text, want := range map[string]string{
		"100/1m": "100/1m", "20/s": "20/1s", " 20 / second ": "20/1s", "5 per minute": "5/1m", "5 Per 2 Hours": "5/2h",
		"1_000/1.5h": "1000/1h30m", "24/d": "24/1d", "3\u00a0/\u00a0100ms": "3/100ms", "0": "0", "": "0", "None": "0",
	} {
		r, err := ParseRate(text)
		again, _ := ParseRate(r.String())
		if err != nil || r.String() != want || again != r {
			t.Errorf("%q: got %v, want %s: %v", text, r, want, err)
		}
	}
	for _, text := range []string{
		"20", "/s", "20/", "20/ ", "0/s", "20/0s", "-1/s", "1/-1s", "0.5/s", "1,000/m", "1.000/m", "1/M", "1/month", "20/60", "1/s/s", "9999999999/s",
	} {
		if r, err := ParseRate(text); err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("%q: got %v and %v, want an error that quotes it", text, r, err)
		}
	}
}

func TestThrottleErrorsNameTheLimit(t *testing.T) {
	for text, names := range map[string]string{
		`{"key_rate":"fast"}`: "key_rate", `{"rate":20}`: "throttle's rate", `{"burst":1.5}`: "burst", `{"max_run":1}`: "max_run",
		`{"MAX_RUNNING":1}`: "MAX_RUNNING", `4`: "want an object",
	} {
		if err := json.Unmarshal([]byte(text), &Throttle{}); err == nil || !strings.Contains(err.Error(), names) {
			t.Errorf("%s: got %v, want an error with %q", text, err, names)
		}
	}
}

func TestParseStart(t *testing.T) {
	now := time.Date(2026, 5, 4, 12, 0, 0, 0, time.UTC)
	for in, want := range map[string]Start{
		"latest":                    {Kind: StartLatest},
		"earliest":                  {Kind: StartEarliest},
		"0":                         {Kind: StartAtOffset},
		"42":                        {Kind: StartAtOffset, Offset: 42},
		"18446744073709551615":      {Kind: StartAtOffset, Offset: math.MaxUint64},
		"-15m":                      {Kind: StartAtTime, Time: now.Add(-15 * time.Minute)},
		"-1d":                       {Kind: StartAtTime, Time: now.Add(-24 * time.Hour)},
		"2026-01-31T12:00:00Z":      {Kind: StartAtTime, Time: time.Date(2026, 1, 31, 12, 0, 0, 0, time.UTC)},
		"2026-01-31T12:00:00.5Z":    {Kind: StartAtTime, Time: time.Date(2026, 1, 31, 12, 0, 0, 5e8, time.UTC)},
		"2026-01-31T12:00:00+02:00": {Kind: StartAtTime, Time: time.Date(2026, 1, 31, 10, 0, 0, 0, time.UTC)},
	} {
		got, err := ParseStart(in, now)
		if err != nil || got.Kind != want.Kind || got.Offset != want.Offset || !got.Time.Equal(want.Time) {
			t.Errorf("ParseStart(%q) = %+v, %v; want %+v", in, got, err, want)
		}
	}
	for _, in := range []string{"", "-", "-5", "first", "18446744073709551616", "01/02/2026", "2026-02-30", "2026-01-31 10:00 EST", "15m", "--15m", "+4", "1_000"} {
		if got, err := ParseStart(in, now); err == nil {
			t.Errorf("ParseStart(%q) = %+v, want an error", in, got)
		}
	}
}

func TestParseTime(t *testing.T) {
	local := time.FixedZone("", 3600)
	for in, want := range map[string]struct {
		utc     string
		assumed bool
	}{
		"2026-12-24":                {"2026-12-23 23:00:00", true},
		"2026-12-24 10:00":          {"2026-12-24 09:00:00", true},
		"2026/1/2 9:00:05":          {"2026-01-02 08:00:05", true},
		"2026-12-24t10:00z":         {"2026-12-24 10:00:00", false},
		"2026-12-24 10:00 UTC":      {"2026-12-24 10:00:00", false},
		"2026-12-24 10:00:00 -0500": {"2026-12-24 15:00:00", false},
		"2026-12-24 10:00:00+02":    {"2026-12-24 08:00:00", false},
	} {
		got, assumed, err := ParseTime(in, local)
		if err != nil || got.UTC().Format(time.DateTime) != want.utc || assumed != want.assumed {
			t.Errorf("ParseTime(%q) = %v, %v, %v; want %v", in, got, assumed, err, want)
		}
	}
}
