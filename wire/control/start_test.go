// SPDX-License-Identifier: Apache-2.0

package control_test

import (
	"math"
	"testing"
	"time"

	"margay.dev/wire/control"
)

func TestParseStart(t *testing.T) {
	now := time.Date(2026, 5, 4, 12, 0, 0, 0, time.UTC)
	for in, want := range map[string]control.Start{
		"latest":                    {Kind: control.StartLatest},
		"earliest":                  {Kind: control.StartEarliest},
		"0":                         {Kind: control.StartAtOffset},
		"42":                        {Kind: control.StartAtOffset, Offset: 42},
		"18446744073709551615":      {Kind: control.StartAtOffset, Offset: math.MaxUint64},
		"-15m":                      {Kind: control.StartAtTime, Time: now.Add(-15 * time.Minute)},
		"-1d":                       {Kind: control.StartAtTime, Time: now.Add(-24 * time.Hour)},
		"2026-01-31T12:00:00Z":      {Kind: control.StartAtTime, Time: time.Date(2026, 1, 31, 12, 0, 0, 0, time.UTC)},
		"2026-01-31T12:00:00.5Z":    {Kind: control.StartAtTime, Time: time.Date(2026, 1, 31, 12, 0, 0, 5e8, time.UTC)},
		"2026-01-31T12:00:00+02:00": {Kind: control.StartAtTime, Time: time.Date(2026, 1, 31, 10, 0, 0, 0, time.UTC)},
	} {
		got, err := control.ParseStart(in, now)
		if err != nil || got.Kind != want.Kind || got.Offset != want.Offset || !got.Time.Equal(want.Time) {
			t.Errorf("ParseStart(%q) = %+v, %v; want %+v", in, got, err, want)
		}
	}
	for _, in := range []string{"", "-", "-5", "first", "18446744073709551616", "01/02/2026", "2026-02-30", "2026-01-31 10:00 EST", "15m", "--15m", "+4", "1_000"} {
		if got, err := control.ParseStart(in, now); err == nil {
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
		got, assumed, err := control.ParseTime(in, local)
		if err != nil || got.UTC().Format(time.DateTime) != want.utc || assumed != want.assumed {
			t.Errorf("ParseTime(%q) = %v, %v, %v; want %v", in, got, assumed, err, want)
		}
	}
}
