// SPDX-License-Identifier: Apache-2.0

package control

import (
	"fmt"
	"math"
	"math/big"
	"regexp"
	"strconv"
	"strings"
	"time"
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
	if m == nil || len(s) > maxQuantity || (m[2] == "" && strings.Contains(m[1], ".")) {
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
	if !ok || (n == 0 && strings.ContainsAny(m[1], "123456789")) { // zero often means "no limit"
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

// ExactSize formats a size exactly, in the binary or decimal unit that is shortest to write.
func ExactSize(n int64) string {
	best := FormatBytes(n)
	for unit, prefix := int64(1e6), "MGT"; prefix != ""; unit, prefix = unit*1000, prefix[1:] {
		s := strconv.FormatFloat(float64(n)/float64(unit), 'f', -1, 64) + prefix[:1] + "B"
		if n >= unit && n%(unit/100) == 0 && len(s) < len(best) {
			best = s
		}
	}
	return best
}
