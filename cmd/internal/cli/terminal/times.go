// SPDX-License-Identifier: Apache-2.0

package terminal

import (
	"time"

	"margay.dev/wire/control"
)

// ParseStart parses a position in a log, and reports a time zone that had to be assumed.
func (term *Terminal) ParseStart(s string) (control.Start, error) {
	start, err := control.ParseStart(s, time.Now())
	if start.ZoneAssumed {
		term.WarnZone(s, start.Time)
	}
	return start, err
}

// WarnZone reports the time zone that was assumed for a typed time.
func (term *Terminal) WarnZone(typed string, t time.Time) {
	term.Warn("%q has no time zone; assuming %s (%s)", typed, t.Format("MST"), t.Format(time.RFC3339))
}
