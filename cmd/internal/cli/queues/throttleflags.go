// SPDX-License-Identifier: Apache-2.0

package queues

import (
	"slices"

	"github.com/spf13/pflag"

	"margay.dev/client"
	"margay.dev/cmd/internal/exit"
	"margay.dev/wire/control"
)

const throttleHelp = `A throttle limits how many messages all of the group's consumers hold at once (--max-running), and how
fast they get them (--rate). These limits are divided among the shards. The flags that begin with --key-
set the same limits for each key.`

var throttleLimits = []string{"max-running", "rate", "burst", "key-max-running", "key-rate", "key-burst"}

// throttleFlags are the limits of a group's throttle as flags. An omitted flag keeps its limit.
type throttleFlags struct {
	limits client.Throttle
	remove bool
}

func (f *throttleFlags) define(flags *pflag.FlagSet, create bool) {
	l := &f.limits
	flags.IntVar(&l.MaxRunning, "max-running", 0, "messages that all consumers together may hold at once: at least the number of shards, or 0 for no limit")
	flags.Var((*rateFlag)(&l.Rate), "rate", "deliveries in a period, evenly spaced, such as 100/1m or 20/s; 0 means no limit")
	flags.IntVar(&l.Burst, "burst", 0, "with --rate: deliveries at once after a pause (default 1)")
	flags.IntVar(&l.KeyMaxRunning, "key-max-running", 0, "like --max-running, for each key")
	flags.Var((*rateFlag)(&l.KeyRate), "key-rate", "like --rate, for each key")
	flags.IntVar(&l.KeyBurst, "key-burst", 0, "like --burst, for each key")
	if !create {
		flags.BoolVar(&f.remove, "no-throttle", false, "remove all limits of the throttle")
	}
}

// apply changes the limits that were given.
func (f *throttleFlags) apply(flags *pflag.FlagSet, c *client.GroupConfig) error {
	given := flags.Changed
	first := slices.IndexFunc(throttleLimits, given)
	switch {
	case f.remove && first >= 0:
		return exit.Misuse("--no-throttle cannot be combined with --%s", throttleLimits[first])
	case f.remove:
		c.Throttle = &client.Throttle{}
		return nil
	case first < 0:
		return nil
	}
	var t client.Throttle // a copy, because the caller compares it with the group's
	if c.Throttle != nil {
		t = *c.Throttle
	}
	setIf(given("max-running"), &t.MaxRunning, f.limits.MaxRunning)
	setIf(given("rate"), &t.Rate, f.limits.Rate)
	setIf(given("key-max-running"), &t.KeyMaxRunning, f.limits.KeyMaxRunning)
	setIf(given("key-rate"), &t.KeyRate, f.limits.KeyRate)
	// A removed rate takes its burst along. A burst that is given without a rate is still refused.
	setIf(given("burst") || t.Rate.Count == 0, &t.Burst, f.limits.Burst)
	setIf(given("key-burst") || t.KeyRate.Count == 0, &t.KeyBurst, f.limits.KeyBurst)
	c.Throttle = &t
	return nil
}

func setIf[T any](given bool, field *T, value T) {
	if given {
		*field = value
	}
}

// rateFlag is a flag that holds a rate.
type rateFlag control.Rate

func (r *rateFlag) String() string { return control.Rate(*r).String() }

func (r *rateFlag) Type() string { return "rate" }

func (r *rateFlag) Set(s string) error { return (*control.Rate)(r).UnmarshalText([]byte(s)) }
