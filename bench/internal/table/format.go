// SPDX-License-Identifier: Apache-2.0

package table

import (
	"fmt"
	"math"
	"strconv"

	"margay.dev/cluster/load"
)

// Format formats a value with three significant digits and its unit.
func Format(v float64, unit string) string {
	switch unit {
	case "":
		switch {
		case v >= 1e6:
			return digits(v/1e6) + " M"
		case v >= 1e3:
			return digits(v/1e3) + " k"
		}
		return digits(v)
	case "B":
		for _, u := range []struct {
			size float64
			name string
		}{{1 << 30, "GiB"}, {1 << 20, "MiB"}, {1 << 10, "KiB"}} {
			if v >= u.size {
				return digits(v/u.size) + " " + u.name
			}
		}
		return digits(v) + " B"
	case "times":
		return Ratio(v)
	case "µs":
		return Format(v/1e6, "s")
	case "s":
		if v < 1 {
			return digits(v*1e3) + " ms"
		}
	case "MB/s":
		return digits(v) + " MB/s"
	}
	switch {
	case v >= 1e6:
		return digits(v/1e6) + " M" + unit
	case v >= 1e3:
		return digits(v/1e3) + " k" + unit
	}
	return digits(v) + " " + unit
}

// digits formats v with three significant digits, or all digits of its integer part.
func digits(v float64) string {
	if v == 0 || math.IsNaN(v) || math.IsInf(v, 0) {
		return fmt.Sprint(v)
	}
	decimals := max(0, 2-int(math.Floor(math.Log10(math.Abs(v)))))
	return strconv.FormatFloat(v, 'f', min(decimals, 4), 64)
}

// Ratio formats a ratio.
func Ratio(v float64) string { return digits(v) + "x" }

// Count formats an integer with commas between thousands.
func Count(n int) string { return load.Thousands(int64(n)) }

// Plural formats a count with the singular or plural noun.
func Plural(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return Count(n) + " " + many
}
