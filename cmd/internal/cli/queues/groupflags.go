// SPDX-License-Identifier: Apache-2.0

package queues

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"margay.dev/client"
	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/exit"
	"margay.dev/wire/control"
)

// groupFlags are a group's settings as flags. An omitted flag keeps the default or current value.
type groupFlags struct {
	declared command.SettingFlags
	filter   control.KeyFilter
	noFilter bool
	throttle throttleFlags
}

func (f *groupFlags) define(cmd *cobra.Command, create bool) {
	for _, s := range control.GroupSettingList() {
		if s.Help != "" {
			f.declared.Define(cmd, s.Setting, create)
		}
	}
	flags := cmd.Flags()
	f.defineFilter(flags)
	f.throttle.define(flags, create)
	if !create {
		flags.BoolVar(&f.noFilter, "no-filter", false, "remove the filter that --key, --prefix and --pattern have set")
	}
}

// defineScope defines only the flags for which messages the group gets, and for how long.
func (f *groupFlags) defineScope(cmd *cobra.Command) {
	f.defineFilter(cmd.Flags())
	for _, s := range control.GroupSettingList() {
		if s.Name == "delete_after" {
			s.Zero = "" // a consumer cannot make its group permanent
			f.declared.Define(cmd, s.Setting, false)
		}
	}
}

func (f *groupFlags) defineFilter(flags *pflag.FlagSet) {
	flags.StringArrayVar(&f.filter.Keys, "key", nil, "only messages with this key; may be repeated")
	flags.StringArrayVar(&f.filter.Prefixes, "prefix", nil, "only messages whose key begins with this; may be repeated")
	flags.StringArrayVar(&f.filter.Patterns, "pattern", nil, "only messages whose key matches this topic pattern; may be repeated")
}

func (f *groupFlags) any(flags *pflag.FlagSet) bool {
	others := append([]string{"key", "prefix", "pattern", "no-filter", "no-throttle"}, throttleLimits...)
	return len(f.declared.CopyTo(new(control.GroupSettings))) > 0 || slices.ContainsFunc(others, flags.Changed)
}

// apply returns c with the settings that were given, and without From.
func (f *groupFlags) apply(flags *pflag.FlagSet, c client.GroupConfig) (client.GroupConfig, error) {
	var patch control.GroupSettings
	given, names := flags.Changed, f.declared.CopyTo(&patch)
	if given("order") && patch.Order != control.OrderKey && patch.Order != control.OrderNone {
		return c, exit.Misuse("--order %q: want key or none", patch.Order)
	}
	filters := given("key") || given("prefix") || given("pattern")
	if filters && f.noFilter {
		return c, exit.Misuse("--no-filter cannot be combined with --key, --prefix or --pattern")
	}
	if filters || f.noFilter {
		patch.Filter, names = &f.filter, append(names, "filter")
	}
	settings := c.Document()
	if err := settings.Patch(&patch, names); err != nil {
		return c, err
	}
	c = client.GroupConfigOf(settings)
	err := f.throttle.apply(flags, &c)
	return c, err
}

// groupPlace is where a group starts or resumes.
type groupPlace struct {
	control.Start
	typed    string
	oneShard bool // the place applies only to shard
	shard    uint32
}

// parseGroupPlace parses a place in a log with the given number of shards. Offsets are per shard, so an
// offset applies to one shard.
func (a *app) parseGroupPlace(s string, shard uint32, oneShard bool, shards int) (groupPlace, error) {
	start, err := a.ParseStart(s)
	switch {
	case err != nil:
		return groupPlace{}, exit.Misuse("%w", err)
	case oneShard && int64(shard) >= int64(shards):
		return groupPlace{}, connect.NoShard(shard, shards)
	case start.Kind == control.StartAtOffset && !oneShard && shards > 1:
		return groupPlace{}, exit.Misuse("offset %d: each of the %d shards has its own offsets; choose one with --shard", start.Offset, shards)
	}
	return groupPlace{start, s, oneShard, shard}, nil
}

func (p *groupPlace) place() (place client.Place) {
	switch p.Kind {
	case control.StartEarliest:
		place = client.PlaceEarliest()
	case control.StartLatest:
		place = client.PlaceLatest()
	case control.StartAtTime:
		place = client.PlaceTime(p.Time)
	case control.StartAtOffset:
		place = client.PlaceOffset(p.shard, p.Offset)
	}
	if p.oneShard {
		return place.InShard(p.shard)
	}
	return place
}

// settingsDiffer lists the settings in which a group differs from the requested ones.
func settingsDiffer(have, want control.GroupSettings) (differ []string) {
	for _, s := range control.GroupSettingList() {
		name := s.Flag()
		if s.Type == control.SettingObject { // several flags make it up
			name = "the " + name
		}
		if is, asked := s.Text(&have), s.Text(&want); is != asked {
			differ = append(differ, fmt.Sprintf("%s is %s, asked for %s", name, is, asked))
		}
	}
	return differ
}

func attemptsWord(n int) string {
	if n == client.Unlimited {
		return "any number"
	}
	return fmt.Sprint(n)
}

func deleteAfterWord(d time.Duration) string {
	if d == 0 || d == client.Permanent {
		return "never"
	}
	return control.Duration(d).String()
}

func backoffWord(delays []time.Duration) string {
	words := make([]string, len(delays))
	for i, d := range delays {
		words[i] = control.Duration(d).String()
	}
	return strings.Join(words, ",")
}

// asCounted is like place, but replaces latest with the ends at which messages were counted, if there are any. The
// consent to skip those does not cover later messages.
func (p *groupPlace) asCounted(ends map[uint32]uint64) client.Place {
	if p.Kind == control.StartLatest && len(ends) > 0 {
		return client.PlaceOffsets(ends)
	}
	return p.place()
}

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
