// SPDX-License-Identifier: Apache-2.0

package control

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"margay.dev/wire/code"
)

// StartKind selects the field of a [Start] that applies.
type StartKind uint8

// The four ways to begin reading.
const (
	StartLatest StartKind = iota
	StartEarliest
	StartAtOffset
	StartAtTime
)

// Start is where a reader begins.
type Start struct {
	Kind   StartKind
	Offset uint64
	Time   time.Time
	// ZoneAssumed is true if Time was written without a time zone.
	ZoneAssumed bool
}

// ParseStart reads the value of --from: "earliest", "latest", an offset (a whole number), a time
// (see [ParseTime]), or a negative duration such as "-15m" that counts back from now.
//
// A number is always an offset, never a Unix time. The two cannot be distinguished, and a wrong
// guess would silently start at the wrong position.
func ParseStart(s string, now time.Time) (Start, error) {
	s = strings.TrimSpace(s)
	switch strings.ToLower(s) {
	case "latest":
		return Start{Kind: StartLatest}, nil
	case "earliest":
		return Start{Kind: StartEarliest}, nil
	}
	if allDigits(s) {
		n, err := strconv.ParseUint(s, 10, 64)
		if err != nil {
			return Start{}, fmt.Errorf("start %q: larger than any offset", s)
		}
		return Start{Kind: StartAtOffset, Offset: n}, nil
	}
	if back, ok := strings.CutPrefix(s, "-"); ok {
		d, err := ParseDuration(back)
		if err != nil {
			return Start{}, fmt.Errorf("start %q: want a duration after the minus, such as -15m or -7d", s)
		}
		return Start{Kind: StartAtTime, Time: now.Add(-d)}, nil
	}
	t, assumed, err := ParseTime(s, now.Location())
	if err != nil {
		return Start{}, fmt.Errorf("start %q: want earliest, latest, an offset, a time such as 2026-01-31, '2026-01-31 12:00' or 2026-01-31T12:00:00Z, or -15m", s)
	}
	return Start{Kind: StartAtTime, Time: t, ZoneAssumed: assumed}, nil
}

// ParseTime parses a date, year first, with an optional time of day and an optional offset, "Z" or
// "UTC". If s has no zone, ParseTime uses local and reports that it assumed one.
func ParseTime(s string, local *time.Location) (t time.Time, zoneAssumed bool, err error) {
	text := strings.ToUpper(strings.Join(strings.Fields(s), " "))
	text = strings.NewReplacer("UTC", "Z", "GMT", "Z", "T", " ", "/", "-").Replace(text)
	for _, clock := range []string{" 15:04:05", " 15:04", ""} {
		for _, zone := range []string{"", "Z07:00", " Z07:00", "Z0700", " Z0700", "Z07"} {
			if clock == "" && strings.HasPrefix(zone, "Z") {
				continue // "2026-01-31-10:00" more likely means ten o'clock than an offset
			}
			if t, err := time.ParseInLocation("2006-1-2"+clock+zone, text, local); err == nil {
				return t, zone == "", nil
			}
		}
	}
	return t, false, fmt.Errorf("time %q: want the form 2026-12-24, '2026-12-24 18:00' or 2026-12-24T18:00:00Z", s)
}

func allDigits(s string) bool {
	return s != "" && strings.Trim(s, "0123456789") == ""
}

// maxClockSkew is how far a caller's clock may be ahead of a server's, if it sends the present time.
const maxClockSkew = time.Minute

// CheckPast refuses a time in the future as the position of a trim, a seek or a reset. Such a time is probably
// in the wrong zone, and it would delete or skip every record.
func CheckPast(position, now time.Time) error {
	if ahead := position.Sub(now); ahead > maxClockSkew {
		return code.New(code.BadRequest, "time %s is in the future by %v: check its zone, or use latest to cover all records",
			position.UTC().Format(time.RFC3339), ahead.Round(time.Second))
	}
	return nil
}
