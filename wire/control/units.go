// SPDX-License-Identifier: Apache-2.0

package control

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/big"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
)

// Duration is a [time.Duration] whose text form also allows days: "7d", "1d12h", "100ms".
type Duration time.Duration

// day has no daylight saving: a retention of 1d is 24 hours.
const day = 24 * time.Hour

// durationTerm matches one number and its unit at the start of a duration.
var durationTerm = regexp.MustCompile(`^(\d+\.?\d*|\.\d+)[\s\pZ]*(\pL+)[\s\pZ]*`)

var durationUnits = map[string]time.Duration{
	"ns": 1, "us": time.Microsecond, "µs": time.Microsecond, "μs": time.Microsecond, "ms": time.Millisecond,
	"s": time.Second, "sec": time.Second, "secs": time.Second, "second": time.Second, "seconds": time.Second,
	"m": time.Minute, "min": time.Minute, "mins": time.Minute, "minute": time.Minute, "minutes": time.Minute,
	"h": time.Hour, "hr": time.Hour, "hrs": time.Hour, "hour": time.Hour, "hours": time.Hour,
	"d": day, "day": day, "days": day, "w": 7 * day, "week": 7 * day, "weeks": 7 * day,
}

// maxQuantity bounds the length of a duration or size, in bytes.
const maxQuantity = 200

// ParseDuration parses a non-negative duration such as "100ms", "1d12h", "1.5d", "1w" or "7 days".
// Units may be in either case, except that "M" is refused because it may mean months.
func ParseDuration(s string) (time.Duration, error) {
	fail := func(why string) (time.Duration, error) {
		return 0, fmt.Errorf("duration %.40q: %s, for example 30s, 12h or 7d", s, why)
	}
	if strings.Contains(s, "-") {
		return fail("must not be negative")
	}
	if len(s) > maxQuantity {
		return fail("too long")
	}
	var total time.Duration
	for rest := strings.TrimSpace(s); ; {
		term, err := time.ParseDuration(rest)
		if err == nil {
			rest = ""
		} else {
			m := durationTerm.FindStringSubmatch(rest)
			if m == nil {
				return fail("not a number with a unit")
			}
			if m[2] == "M" {
				return fail("M is ambiguous; write m for minutes, or a number of days")
			}
			unit, ok := durationUnits[strings.ToLower(m[2])]
			if !ok {
				return fail("the unit must be ms, s, m, h, d or w")
			}
			n, ok := scale(m[1], int64(unit))
			if !ok {
				return fail("too long")
			}
			term, rest = time.Duration(n), rest[len(m[0]):]
		}
		if total > math.MaxInt64-term {
			return fail("too long")
		}
		if total += term; rest == "" {
			return total, nil
		}
	}
}

// scale multiplies a decimal number by unit, rounding down. It reports false on overflow.
func scale(decimal string, unit int64) (int64, bool) {
	r, ok := new(big.Rat).SetString(decimal)
	if !ok {
		return 0, false
	}
	n := new(big.Int).Mul(r.Num(), big.NewInt(unit))
	n.Quo(n, r.Denom())
	return n.Int64(), n.IsInt64()
}

// String formats d for [ParseDuration], omitting units that are zero.
func (d Duration) String() string {
	t := time.Duration(d)
	if t == 0 {
		return "0s"
	}
	if t < 0 {
		return t.String() // appears only in error messages
	}
	var b strings.Builder
	if t >= day {
		b.WriteString(strconv.FormatInt(int64(t/day), 10))
		b.WriteByte('d')
		t %= day
	}
	if t == 0 {
		return b.String()
	}
	s := t.String()
	if strings.HasSuffix(s, "m0s") {
		s = strings.TrimSuffix(s, "0s")
	}
	if strings.HasSuffix(s, "h0m") {
		s = strings.TrimSuffix(s, "0m")
	}
	b.WriteString(s)
	return b.String()
}

// MarshalText encodes d as a string in JSON and YAML.
func (d Duration) MarshalText() ([]byte, error) { return []byte(d.String()), nil }

// UnmarshalText parses b with [ParseDuration].
func (d *Duration) UnmarshalText(b []byte) error {
	v, err := ParseDuration(string(b))
	if err != nil {
		return err
	}
	*d = Duration(v)
	return nil
}

// sizePattern matches a size in lower case: the number, the prefix, and "i" for a binary prefix.
var sizePattern = regexp.MustCompile(`^\+?(\d+(?:_\d+)*(?:\.\d+)?|\.\d+)[\s\pZ]*(?:([kmgt])(i?))?b?$`)

// ParseBytes parses a size such as "4096", "64MiB", "1.5gb" or "10G". KB, MB, GB and TB are powers
// of 1000; KiB, MiB, GiB and TiB are powers of 1024. Case is ignored and the B is optional.
// A fraction needs a prefix, and is rounded down to whole bytes.
func ParseBytes(s string) (int64, error) {
	m := sizePattern.FindStringSubmatch(strings.ToLower(strings.TrimSpace(s)))
	if m == nil || len(s) > maxQuantity || m[2] == "" && strings.Contains(m[1], ".") {
		return 0, fmt.Errorf("size %.40q: want a whole number of bytes or a number with a unit, for example 1048576, 1.5GB or 10GiB", s)
	}
	base, unit := int64(1000), int64(1)
	if m[3] != "" {
		base = 1024
	}
	for range strings.Index(" kmgt", m[2]) {
		unit *= base
	}
	n, ok := scale(strings.ReplaceAll(m[1], "_", ""), unit)
	if !ok || n == 0 && strings.ContainsAny(m[1], "123456789") { // zero often means "no limit"
		return 0, fmt.Errorf("size %.40q: out of range", s)
	}
	return n, nil
}

// FormatBytes formats a size in the largest binary unit that represents it exactly.
func FormatBytes(n int64) string {
	for i, suffix := range []string{"TiB", "GiB", "MiB", "KiB"} {
		if unit := int64(1) << (40 - 10*i); n >= unit && n%unit == 0 {
			return strconv.FormatInt(n/unit, 10) + suffix
		}
	}
	return strconv.FormatInt(n, 10)
}

// Throttle limits a group's deliveries over all its consumers. A zero field sets no limit.
type Throttle struct {
	MaxRunning    int  `json:"max_running,omitempty" minimum:"0" doc:"Messages that the group's consumers may hold at once. It is divided among the shards, so it must be at least their number"`
	Rate          Rate `json:"rate,omitzero" doc:"Deliveries in a period, evenly spaced and at most an hour apart, such as 100/1m. It is divided among the shards"`
	Burst         int  `json:"burst,omitempty" minimum:"0" doc:"Deliveries at once after a pause: default 1. It needs rate"`
	KeyMaxRunning int  `json:"key_max_running,omitempty" minimum:"0" doc:"Like max_running, for each key"`
	KeyRate       Rate `json:"key_rate,omitzero" doc:"Like rate, for each key"`
	KeyBurst      int  `json:"key_burst,omitempty" minimum:"0" doc:"Like burst, for each key"`
}

// UnmarshalJSON refuses unknown fields, because a misspelt limit would leave the group without it. Its errors
// name the field.
func (t *Throttle) UnmarshalJSON(text []byte) error {
	var given map[string]json.RawMessage
	if err := json.Unmarshal(text, &given); err != nil {
		return fmt.Errorf(`throttle %.40s: want an object, such as {"max_running": 4}`, text)
	}
	fields := map[string]any{
		"max_running": &t.MaxRunning, "rate": &t.Rate, "burst": &t.Burst,
		"key_max_running": &t.KeyMaxRunning, "key_rate": &t.KeyRate, "key_burst": &t.KeyBurst,
	}
	for _, name := range slices.Sorted(maps.Keys(given)) {
		field, known := fields[name]
		if !known {
			return fmt.Errorf("throttle has no limit %.40q", name)
		}
		err := json.Unmarshal(given[name], field)
		if _, wrongType := errors.AsType[*json.UnmarshalTypeError](err); wrongType {
			return fmt.Errorf(`throttle's %s cannot be %.40s: a rate is a text such as "20/s", and the others are whole numbers`, name, given[name])
		}
		if err != nil {
			return fmt.Errorf("throttle's %s: %w", name, err)
		}
	}
	return nil
}

// String lists the limits, such as "max_running 4, rate 100/1m", or returns "none". Throttles with the same
// text have the same effect. The receiver may be nil.
func (t *Throttle) String() string {
	if t == nil {
		return "none"
	}
	var parts []string
	add := func(prefix string, running int, rate Rate, burst int) {
		if running != 0 {
			parts = append(parts, fmt.Sprintf("%smax_running %d", prefix, running))
		}
		if rate != (Rate{}) {
			parts = append(parts, fmt.Sprintf("%srate %v", prefix, rate))
		}
		if burst != 0 && burst != 1 {
			parts = append(parts, fmt.Sprintf("%sburst %d", prefix, burst))
		}
	}
	add("", t.MaxRunning, t.Rate, t.Burst)
	add("key_", t.KeyMaxRunning, t.KeyRate, t.KeyBurst)
	if len(parts) == 0 {
		return "none"
	}
	return strings.Join(parts, ", ")
}

// Rate is a number of events in a period. Its text form is "100/1m". The zero value stands for no limit.
type Rate struct {
	Count int
	Per   time.Duration
}

// rateText matches a rate: its count, which may have separators between thousands, and its period.
var rateText = regexp.MustCompile(`^\+?(\d+|[1-9]\d{0,2}(?:_\d{3})+)[\s\pZ]*(?:/|(?i:per)[\s\pZ])[\s\pZ]*(.+)$`)

// ParseRate parses a rate such as "100/1m", "20/s" or "5 per minute". The period is that of [ParseDuration], and
// its number may be omitted. "0", "none" and the empty string are the zero Rate.
func ParseRate(s string) (Rate, error) {
	text := strings.TrimSpace(s)
	if text == "" || text == "0" || strings.EqualFold(text, "none") {
		return Rate{}, nil
	}
	const want = "want a whole number and a period, such as 100/1m or 20/s"
	m := rateText.FindStringSubmatch(text)
	if m == nil {
		return Rate{}, fmt.Errorf("rate %.40q: %s", s, want)
	}
	count, err := strconv.ParseInt(strings.ReplaceAll(m[1], "_", ""), 10, 32)
	if err != nil {
		return Rate{}, fmt.Errorf("rate %.40q: the number is too large", s)
	}
	period := m[2]
	if unicode.IsLetter([]rune(period)[0]) {
		period = "1" + period
	}
	per, err := ParseDuration(period)
	if err != nil {
		return Rate{}, fmt.Errorf("rate %.40q: %w", s, err)
	}
	if count == 0 || per == 0 { // "0/s" means a pause to some, and no limit to others
		return Rate{}, fmt.Errorf("rate %.40q: neither the number nor the period may be zero", s)
	}
	return Rate{Count: int(count), Per: per}, nil
}

// String formats r for [ParseRate].
func (r Rate) String() string {
	if r == (Rate{}) {
		return "0"
	}
	return fmt.Sprintf("%d/%v", r.Count, Duration(r.Per))
}

// MarshalText encodes r as a string in JSON and YAML.
func (r Rate) MarshalText() ([]byte, error) { return []byte(r.String()), nil }

// UnmarshalText parses b with [ParseRate].
func (r *Rate) UnmarshalText(b []byte) error {
	v, err := ParseRate(string(b))
	if err != nil {
		return err
	}
	*r = v
	return nil
}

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
