// SPDX-License-Identifier: Apache-2.0

package client

import (
	"fmt"
	"math"
	"time"

	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// Throttle limits a group's deliveries over all its consumers. The broker withholds the other messages, which
// costs them no attempt. A zero field sets no limit.
//
// The group's limits are divided among the shards, so they are reached only if every shard has messages. The
// limits for each key are exact, and do not apply to messages without a key.
type Throttle struct {
	// MaxRunning is the number of messages that the consumers may hold at once. It must be at least the number of
	// shards, and at most 1,000,000. With it, a group that has a backlog pauses after a change of leader, for up
	// to 9/8 of [GroupConfig.AckWait] and at most a minute.
	MaxRunning int `json:",omitempty"`
	// Rate is the number of deliveries in a period, including redeliveries. They are evenly spaced, from 1 µs to
	// 1 h apart.
	Rate Rate `json:",omitzero"`
	// Burst is the number of deliveries at once after a pause, up to 1,000,000. It needs Rate. The default is 1.
	Burst int `json:",omitempty"`
	// KeyMaxRunning is like MaxRunning, for each key.
	KeyMaxRunning int `json:",omitempty"`
	// KeyRate is like Rate, for each key.
	KeyRate Rate `json:",omitzero"`
	// KeyBurst is like Burst, for each key.
	KeyBurst int `json:",omitempty"`
}

// Rate is a number of deliveries in a period, such as Rate{Count: 100, Per: time.Minute}.
type Rate = control.Rate

// String lists the limits by their names in the REST API, or returns "none". The receiver may be nil.
func (t *Throttle) String() string { return (*control.Throttle)(t).String() }

// Validate reports all limits that are out of bounds. It cannot check MaxRunning against the number of shards. The
// receiver may be nil.
func (t *Throttle) Validate() error {
	_, err := (&GroupConfig{Throttle: t}).settings()
	return orNil(err)
}

// wireForm converts a throttle, which may be nil. It reports the values that the wire form cannot hold, and
// leaves the bounds to [batch.Throttle.Validate].
func (t *Throttle) wireForm() (_ *batch.Throttle, faults []string) {
	if t == nil {
		return nil, nil
	}
	count := func(name string, n int) uint32 {
		if n < 0 || int64(n) > math.MaxUint32 {
			faults = append(faults, fmt.Sprintf("throttle's %s of %d is out of range: use 0 for no limit", name, n))
			return 0
		}
		return uint32(n)
	}
	limits := func(prefix string, running int, rate Rate, burst int) batch.ThrottleLimits {
		if rate.Per < 0 {
			faults = append(faults, fmt.Sprintf("throttle's %srate has the negative period %v", prefix, rate.Per))
		}
		period := max(rate.Per, 0)
		us := period / time.Microsecond
		if period%time.Microsecond != 0 { // a shorter period would exceed the rate
			us++
		}
		return batch.ThrottleLimits{
			MaxRunning: count(prefix+"max_running", running), Rate: count(prefix+"rate", rate.Count), Period: uint64(us),
			Burst: count(prefix+"burst", burst),
		}
	}
	out := &batch.Throttle{
		Group: limits("", t.MaxRunning, t.Rate, t.Burst),
		Key:   limits("key_", t.KeyMaxRunning, t.KeyRate, t.KeyBurst),
	}
	return out, faults
}

// throttleOf converts a group's throttle. It returns nil if the group has none.
func throttleOf(t *batch.Throttle) *Throttle {
	if t.IsZero() {
		return nil
	}
	rate := func(l batch.ThrottleLimits) Rate { return Rate{Count: int(l.Rate), Per: micros(l.Period)} }
	return &Throttle{
		MaxRunning: int(t.Group.MaxRunning), Rate: rate(t.Group), Burst: int(t.Group.Burst),
		KeyMaxRunning: int(t.Key.MaxRunning), KeyRate: rate(t.Key), KeyBurst: int(t.Key.Burst),
	}
}
