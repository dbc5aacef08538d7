// SPDX-License-Identifier: Apache-2.0

package batch

import (
	"errors"
	"fmt"
	"strings"
	"time"
)

// The bounds of a [Throttle].
const (
	maxThrottleCount  = 1_000_000 // for MaxRunning and Burst, and for deliveries in a second
	minThrottlePeriod = time.Millisecond
	maxThrottlePeriod = 365 * 24 * time.Hour
	// maxThrottleInterval bounds the time between two deliveries. A rate is not stored, so a slower one would
	// not survive the restarts in its interval.
	maxThrottleInterval = time.Hour
)

// Throttle limits how many of a group's messages are claimed at once, and how fast they are delivered. The zero
// value limits nothing.
type Throttle struct {
	Group ThrottleLimits // for the whole group, over all shards
	Key   ThrottleLimits // for each key
}

// ThrottleLimits are the limits of a group or of a key. A zero field sets no limit.
type ThrottleLimits struct {
	MaxRunning uint32 // claims at once
	Rate       uint32 // deliveries in each Period, evenly spaced
	Period     uint64 // microseconds; zero exactly if Rate is
	Burst      uint32 // deliveries at once after a pause; zero means 1
}

// IsZero reports whether the throttle is nil or limits nothing.
func (t *Throttle) IsZero() bool { return t == nil || *t == Throttle{} }

// Validate reports all limits that are out of bounds, by their names in the REST API. t may be nil.
func (t *Throttle) Validate() error {
	if t == nil {
		return nil
	}
	faults := append(t.Group.faults(""), t.Key.faults("key_")...)
	if len(faults) == 0 {
		return nil
	}
	return errors.New(strings.Join(faults, "; "))
}

func (l ThrottleLimits) faults(prefix string) (faults []string) {
	add := func(format string, args ...any) {
		faults = append(faults, "throttle's "+prefix+fmt.Sprintf(format, args...))
	}
	if l.MaxRunning > maxThrottleCount {
		add("max_running of %d must be at most %d", l.MaxRunning, maxThrottleCount)
	}
	switch {
	case l.Rate == 0 && l.Period == 0: // no rate
	case l.Rate == 0:
		add("rate must permit at least 1 delivery in its period of %s", inMicros(l.Period))
	case l.Period < uint64(minThrottlePeriod.Microseconds()) || l.Period > uint64(maxThrottlePeriod.Microseconds()):
		add("rate has a period of %s, which must be between 1ms and 365 days", inMicros(l.Period))
	case l.Period < uint64(l.Rate):
		add("rate of %d in %s must be at most %d a second", l.Rate, inMicros(l.Period), maxThrottleCount)
	case l.Period > uint64(l.Rate)*uint64(maxThrottleInterval.Microseconds()):
		add("rate of %d in %s must be at least 1 an hour", l.Rate, inMicros(l.Period))
	}
	switch {
	case l.Burst > maxThrottleCount:
		add("burst of %d must be at most %d", l.Burst, maxThrottleCount)
	case l.Burst != 0 && l.Rate == 0:
		add("burst of %d needs a %srate", l.Burst, prefix)
	}
	return faults
}

func (t *Throttle) values() [8]uint64 {
	return [8]uint64{
		uint64(t.Group.MaxRunning), uint64(t.Group.Rate), t.Group.Period, uint64(t.Group.Burst),
		uint64(t.Key.MaxRunning), uint64(t.Key.Rate), t.Key.Period, uint64(t.Key.Burst),
	}
}

func (t *Throttle) appendTo(dst []byte) []byte {
	for _, v := range t.values() {
		dst = appendUvarint(dst, v)
	}
	return dst
}

func (t *Throttle) size() (n int) {
	for _, v := range t.values() {
		n += uvarintSize(v)
	}
	return n
}

func parseThrottleLimits(c *cursor) ThrottleLimits {
	return ThrottleLimits{MaxRunning: c.u32(), Rate: c.u32(), Period: c.uvarint(), Burst: c.u32()}
}
