// SPDX-License-Identifier: Apache-2.0

package queues

import (
	"cmp"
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
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// The delivery orders of a group.
const (
	orderNone = "none"
	orderKey  = "key"
)

// groupFlags are a group's settings as flags. An omitted flag keeps the default or current value.
type groupFlags struct {
	ackWait     command.Duration
	maxAttempts int
	backoff     durations
	order       string
	fairKeys    bool
	priorityAge command.Duration
	deadExpired bool
	maxDead     int
	filter      client.KeyFilter
	noFilter    bool
	deleteAfter command.Duration
	throttle    throttleFlags
}

var groupSettings = []string{
	"ack-wait", "max-attempts", "backoff", "order", "fair-keys", "priority-age", "dead-letter-expired", "max-dead-letters",
	"key", "prefix", "pattern", "no-filter", "delete-after", "no-throttle",
}

func (f *groupFlags) define(cmd *cobra.Command, create bool) {
	if create {
		d := batch.DefaultGroupSettings()
		f.ackWait, f.priorityAge = micros(d.AckWait), micros(d.PriorityAge)
		f.maxAttempts, f.maxDead, f.order = int(d.MaxAttempts), int(d.MaxDead), orderNone
		for _, us := range d.Backoff {
			f.backoff = append(f.backoff, time.Duration(micros(us)))
		}
	}
	flags := cmd.Flags()
	flags.Var(&f.ackWait, "ack-wait", "time allowed to settle a message or extend its claim before the attempt fails: 100ms to 12h")
	flags.IntVar(&f.maxAttempts, "max-attempts", f.maxAttempts, "failed attempts after which a message becomes a dead letter; 0 means unlimited")
	flags.Var(&f.backoff, "backoff", "delays before successive redeliveries, such as 1s,10s,1m; the last one repeats")
	flags.StringVar(&f.order, "order", f.order, "key: deliver each key's messages one at a time, in order; none: no ordering")
	flags.BoolVar(&f.fairKeys, "fair-keys", false, "deliver round-robin across keys")
	flags.Var(&f.priorityAge, "priority-age", "wait after which lower priorities share a quarter of the deliveries")
	flags.BoolVar(&f.deadExpired, "dead-letter-expired", false, "turn messages into dead letters when their TTL expires")
	flags.IntVar(&f.maxDead, "max-dead-letters", f.maxDead, "dead letters per shard at which the group stops delivering: 1 to 100000")
	f.defineScope(flags)
	f.throttle.define(flags, create)
	if !create {
		flags.BoolVar(&f.noFilter, "no-filter", false, "remove the filter that --key, --prefix and --pattern have set")
		flags.Lookup("delete-after").Usage += "; 0s makes it permanent"
	}
	command.Complete(cmd, "order", orderKey, orderNone)
}

// defineScope defines the flags for which messages the group gets, and for how long.
func (f *groupFlags) defineScope(flags *pflag.FlagSet) {
	flags.StringArrayVar(&f.filter.Keys, "key", nil, "only messages with this key; may be repeated")
	flags.StringArrayVar(&f.filter.Prefixes, "prefix", nil, "only messages whose key begins with this; may be repeated")
	flags.StringArrayVar(&f.filter.Patterns, "pattern", nil, "only messages whose key matches this topic pattern; may be repeated")
	flags.Var(&f.deleteAfter, "delete-after", "delete the group and its backlog after this long without a consumer: 1s to 365d")
}

func micros(us uint64) command.Duration {
	return command.Duration(time.Duration(us) * time.Microsecond)
} //nolint:gosec // of the defaults

func (f *groupFlags) any(flags *pflag.FlagSet) bool {
	return slices.ContainsFunc(groupSettings, flags.Changed) || slices.ContainsFunc(throttleLimits, flags.Changed)
}

// apply changes the settings that were given.
func (f *groupFlags) apply(flags *pflag.FlagSet, c *client.GroupConfig) error {
	given := flags.Changed
	if given("ack-wait") {
		c.AckWait = time.Duration(f.ackWait)
	}
	if given("max-attempts") {
		if c.MaxAttempts = f.maxAttempts; c.MaxAttempts == 0 {
			c.MaxAttempts = client.Unlimited
		}
	}
	if given("backoff") {
		c.Backoff = f.backoff
	}
	if given("order") {
		if f.order != orderKey && f.order != orderNone {
			return exit.Misuse("--order %q: want key or none", f.order)
		}
		c.OrderByKey = f.order == orderKey
	}
	if given("fair-keys") {
		c.FairKeys = f.fairKeys
	}
	if given("priority-age") {
		c.PriorityAge = time.Duration(f.priorityAge)
	}
	if given("dead-letter-expired") {
		c.DeadLetterExpired = f.deadExpired
	}
	if given("max-dead-letters") {
		c.MaxDeadLetters = f.maxDead
	}
	if given("delete-after") {
		c.DeleteAfter = cmp.Or(time.Duration(f.deleteAfter), client.Permanent)
	}
	filters := given("key") || given("prefix") || given("pattern")
	if filters && f.noFilter {
		return exit.Misuse("--no-filter cannot be combined with --key, --prefix or --pattern")
	}
	if err := (*control.KeyFilter)(&f.filter).CheckWildcards(); err != nil {
		return code.New(code.BadRequest, "%w", err) // as the client refuses other invalid patterns
	}
	if filters || f.noFilter {
		c.Filter = &f.filter
	}
	return f.throttle.apply(flags, c)
}

// durations is a flag that holds a list of durations.
type durations []time.Duration

func (d *durations) String() string {
	words := make([]string, len(*d))
	for i, x := range *d {
		words[i] = control.Duration(x).String()
	}
	return strings.Join(words, ",")
}

func (d *durations) Type() string { return "durations" }

func (d *durations) Set(s string) error {
	var all durations
	for word := range strings.SplitSeq(s, ",") {
		x, err := control.ParseDuration(strings.TrimSpace(word))
		if err != nil {
			return err
		}
		all = append(all, x)
	}
	*d = all
	return nil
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
func settingsDiffer(have, want *client.GroupConfig) []string {
	var differ []string
	diff := func(flag string, h, w any) {
		if h, w := fmt.Sprint(h), fmt.Sprint(w); h != w {
			differ = append(differ, fmt.Sprintf("%s is %s, asked for %s", flag, h, w))
		}
	}
	diff("ack-wait", control.Duration(have.AckWait), control.Duration(want.AckWait))
	diff("max-attempts", attemptsWord(have.MaxAttempts), attemptsWord(want.MaxAttempts))
	diff("backoff", backoffWord(have.Backoff), backoffWord(want.Backoff))
	diff("order", orderWord(have.OrderByKey), orderWord(want.OrderByKey))
	diff("fair-keys", have.FairKeys, want.FairKeys)
	diff("priority-age", control.Duration(have.PriorityAge), control.Duration(want.PriorityAge))
	diff("dead-letter-expired", have.DeadLetterExpired, want.DeadLetterExpired)
	diff("max-dead-letters", have.MaxDeadLetters, want.MaxDeadLetters)
	diff("delete-after", deleteAfterWord(have.DeleteAfter), deleteAfterWord(want.DeleteAfter))
	diff("the filter", have.Filter, want.Filter)
	diff("the throttle", have.Throttle, want.Throttle)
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

func backoffWord(d durations) string { return d.String() }

func orderWord(byKey bool) string {
	if byKey {
		return orderKey
	}
	return orderNone
}

// asCounted is like place, but replaces latest with the ends at which messages were counted, if there are any. The
// consent to skip those does not cover later messages.
func (p *groupPlace) asCounted(ends map[uint32]uint64) client.Place {
	if p.Kind == control.StartLatest && len(ends) > 0 {
		return client.PlaceOffsets(ends)
	}
	return p.place()
}
