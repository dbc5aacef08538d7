// SPDX-License-Identifier: Apache-2.0

package human

import (
	"time"

	"margay.dev/wire/control"
)

// TimeOr formats t, or returns absent if it is zero.
func TimeOr(t time.Time, absent string) string {
	if t.IsZero() {
		return absent
	}
	return t.Format(time.RFC3339)
}

// UTC converts t to UTC, but leaves the zero time unchanged.
func UTC(t time.Time) time.Time {
	if t.IsZero() {
		return t
	}
	return t.UTC()
}

// LifeLeft formats the remaining time, rounded up so that it never shows as zero.
func LifeLeft(d time.Duration) string {
	unit := time.Second
	if d <= time.Second {
		unit = time.Millisecond
	}
	return control.Duration(max((d + unit - 1).Truncate(unit), unit)).String()
}
