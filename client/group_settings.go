// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
	"slices"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// Unlimited, as [GroupConfig.MaxAttempts], allows any number of attempts.
const Unlimited = -1

// GroupConfig holds a group's settings. Zero fields take their defaults.
type GroupConfig struct {
	// AckWait is the time allowed to settle a message or extend its claim, from 100 ms to 12 h. The
	// default is 30 s.
	AckWait time.Duration
	// MaxAttempts is the number of failed attempts after which a message becomes a dead letter, or
	// [Unlimited]. The default is 10.
	MaxAttempts int
	// Backoff lists the delays before each redelivery; the last one repeats. It may hold 16 values
	// from 1 ms to 24 h. The default is 100 ms, 1 s, 5 s, 30 s, 1 min.
	Backoff []time.Duration
	// OrderByKey delivers each key's messages one at a time, in order. A message awaiting
	// redelivery blocks later ones with its key. Records without a key are not ordered.
	OrderByKey bool
	// FairKeys serves keys round-robin.
	FairKeys bool
	// DeadLetterExpired turns expired messages into dead letters instead of settling them.
	DeadLetterExpired bool
	// PriorityAge is the wait after which lower priorities share a quarter of the deliveries, up to
	// 24 h. The default is 1 min.
	PriorityAge time.Duration
	// MaxDeadLetters is the number of dead letters at which delivery stops, from 1 to 100,000. The
	// default is 10,000.
	MaxDeadLetters int
	// From is where a new group starts. The default is the earliest message.
	From Place
	// Filter selects the group's messages by key. If it is nil, a new group gets every message, and an
	// existing one keeps its filter. An empty one removes the filter.
	//
	// A changed filter applies from the group's position: its first waiting message, or the end of the log,
	// but after all that it has claimed or settled. A seek applies it to earlier messages too. A queue
	// applies its setting unmatched to the messages that no group selects.
	Filter *KeyFilter
	// DeleteAfter makes the group temporary: it is deleted, as by [Group.Delete], after this long without a
	// consumer, from 1 s to 365 days. Time in which it is paused, or no consumer could join, does not count. If
	// DeleteAfter is zero, a new group is permanent, and an existing one keeps its setting. [Permanent] removes it.
	DeleteAfter time.Duration `json:",omitempty"`
	// Throttle limits how many messages the group's consumers hold at once, and how fast they get them. If it is
	// nil, a new group has none, and an existing one keeps its throttle. An empty one removes the throttle. A
	// change applies from the next delivery, and ends no claim.
	Throttle *Throttle `json:",omitempty"`

	// storedThrottle is what Throttle was when it was read from the broker, or last applied by [Group.Change]. Copies
	// share Throttle, so only this shows an edit in place. It is nil unless a throttle was read.
	storedThrottle *Throttle
}

// Document returns the settings in the form of the REST API and of manifests. Zero fields stay omitted.
func (c *GroupConfig) Document() control.GroupSettings {
	s := control.GroupSettings{
		AckWait: control.Duration(c.AckWait), Backoff: []control.Duration{}, Order: control.OrderNone, FairKeys: c.FairKeys,
		PriorityAge: control.Duration(c.PriorityAge), DeadLetterExpired: c.DeadLetterExpired, MaxDeadLetters: c.MaxDeadLetters,
		Filter: (*control.KeyFilter)(c.Filter), Throttle: (*control.Throttle)(c.Throttle),
		MaxAttempts: optional(c.MaxAttempts, Unlimited),
		DeleteAfter: optional(control.Duration(c.DeleteAfter), control.Duration(Permanent)),
	}
	if c.OrderByKey {
		s.Order = control.OrderKey
	}
	for _, d := range c.Backoff {
		s.Backoff = append(s.Backoff, control.Duration(d))
	}
	return s
}

// optional converts a field in which zero means omitted, and none stands for an explicit zero.
func optional[T ~int | ~int64](value, none T) *T {
	switch value {
	case 0:
		return nil
	case none:
		return new(T)
	}
	return &value
}

// GroupConfigOf is the reverse of [GroupConfig.Document]. Validate settings from outside the program first: a
// max_attempts of -1 would become [Unlimited].
func GroupConfigOf(s control.GroupSettings) GroupConfig {
	c := GroupConfig{
		AckWait: time.Duration(s.AckWait), OrderByKey: s.Order == control.OrderKey, FairKeys: s.FairKeys,
		PriorityAge: time.Duration(s.PriorityAge), DeadLetterExpired: s.DeadLetterExpired, MaxDeadLetters: s.MaxDeadLetters,
		Filter: (*KeyFilter)(s.Filter), Throttle: (*Throttle)(s.Throttle),
	}
	if s.MaxAttempts != nil {
		c.MaxAttempts = cmp.Or(*s.MaxAttempts, Unlimited)
	}
	if s.DeleteAfter != nil {
		c.DeleteAfter = cmp.Or(time.Duration(*s.DeleteAfter), Permanent)
	}
	for _, d := range s.Backoff {
		c.Backoff = append(c.Backoff, time.Duration(d))
	}
	return c
}

// settings validates the configuration and converts it to its wire form.
func (c *GroupConfig) settings() (batch.GroupSettings, *Error) {
	s, err := new(c.Document()).Stored()
	if err != nil {
		return s, code.New(code.BadRequest, "%w", err)
	}
	return s, nil
}

// configOf converts wire settings to a configuration with all defaults filled in.
func configOf(s *batch.GroupSettings) GroupConfig {
	c := GroupConfigOf(control.NewGroupSettings(s).WithoutRemovals())
	if c.Throttle != nil {
		c.storedThrottle = new(*c.Throttle)
	}
	return c
}

// Change keeps every setting in which to equals from, and applies the others as [Group.Set] would. Pass the
// [GroupInfo.Config] that you have read, and a copy with your changes. Concurrent changes of other settings
// are then kept. The throttle counts as one setting. If from was read from the broker, you may edit
// the [Throttle] that the copy shares with it. Filter and Backoff are shared too, and need new values.
func (g *Group) Change(ctx context.Context, from, to GroupConfig) error {
	before, _ := from.settings() // a later release may permit values that this one does not
	settings, err := to.settings()
	if err != nil {
		return err.InLog(g.q.name)
	}
	if settings.Filter.Equal(before.Filter) {
		settings.Filter = nil
	}
	if to.DeleteAfter == from.DeleteAfter {
		settings.DeleteAfter = nil
	}
	was := from.Throttle
	shared := to.Throttle == from.Throttle && to.Throttle != nil && from.storedThrottle != nil
	if shared {
		was = from.storedThrottle
	}
	if to.Throttle.String() == was.String() {
		settings.Throttle = nil
	}
	update := wire.GroupCommand{Op: wire.GroupUpdate, HasSettings: true, Settings: settings, Keep: settings.EqualFields(before)}
	if err := g.configure(ctx, &update); err != nil {
		return err
	}
	if shared && settings.Throttle != nil { // otherwise an edit back to the first value would look like none
		*from.storedThrottle = *to.Throttle
	}
	return nil
}

// configure runs an update, pause or resume in every shard. Concurrent calls may reach the shards in
// different orders, so each then copies the first shard's value to those that differ, until it has
// read the same value from all. The call that writes last reads after every write, so the shards
// agree once all calls have succeeded.
func (g *Group) configure(ctx context.Context, f *wire.GroupCommand) *Error {
	ctx, cancel := withDefaultTimeout(ctx, DefaultRequestTimeout)
	defer cancel()
	for shards := []uint32(nil); ; {
		_, err := g.runOnShards(ctx, f, shards...)
		if err != nil && shards != nil { // only a correction has failed
			return partlyApplied(err)
		}
		if err != nil {
			return err
		}
		ctx = control.WithIdempotencyKey(ctx, "") //nolint:fatcontext // shards must not take a correction for a repeat
		if f, shards, err = g.correction(ctx, f.Op); err != nil {
			err.Class = Unknown // the command was applied, but the shards may differ
			return err
		}
		if len(shards) == 0 {
			return nil
		}
	}
}

// correction returns the shards that differ from the first in the settings that op changes, and the
// command that corrects them.
func (g *Group) correction(ctx context.Context, op wire.GroupOp) (_ *wire.GroupCommand, differ []uint32, _ *Error) {
	c, err := g.begin(ctx, op, nil)
	if err != nil {
		return nil, nil, err
	}
	defer c.cancel()
	if c.r.shardCount() == 1 {
		return nil, nil, nil
	}
	wants := make([]*wire.GroupCommand, c.r.shardCount())
	if err := together(len(wants), func(i int) *Error {
		have, err := c.state(uint32(i))
		if err == nil {
			wants[i] = commandFor(op, have.Settings)
		}
		return err
	}); err != nil {
		return nil, nil, err
	}
	for i, want := range wants {
		if !reflect.DeepEqual(want, wants[0]) {
			differ = append(differ, uint32(i))
		}
	}
	filtered := slices.ContainsFunc(wants, func(want *wire.GroupCommand) bool { return want.Settings.Filter != nil })
	if filtered && wants[0].Settings.Filter == nil {
		wants[0].Settings.Filter = &batch.KeyFilter{} // without it, the others would keep their filters
	}
	temporary := slices.ContainsFunc(wants, func(want *wire.GroupCommand) bool { return want.Settings.Temporary() })
	if temporary && !wants[0].Settings.Temporary() {
		wants[0].Settings.DeleteAfter = new(uint64) // without it, the others would stay temporary
	}
	throttled := slices.ContainsFunc(wants, func(want *wire.GroupCommand) bool { return want.Settings.Throttle != nil })
	if throttled && wants[0].Settings.Throttle == nil {
		wants[0].Settings.Throttle = &batch.Throttle{} // without it, the others would keep their throttles
	}
	return wants[0], differ, nil
}

// commandFor returns the command that sets the part of s that op changes.
func commandFor(op wire.GroupOp, s batch.GroupSettings) *wire.GroupCommand {
	switch {
	case op == wire.GroupUpdate:
		s.Paused = false
		s.Filter = presentFilter(&s) // an added shard does not know of a removed one
		return &wire.GroupCommand{Op: op, HasSettings: true, Settings: s}
	case s.Paused:
		return &wire.GroupCommand{Op: wire.GroupPause}
	}
	return &wire.GroupCommand{Op: wire.GroupResume}
}

// state reads the group's state in one shard.
func (c *command) state(shard uint32) (*wire.GroupInfo, *Error) {
	return c.g.q.groupState(c.ctx, c.r.info.Log, shard, c.g.name)
}

func (q *Queue) groupState(ctx context.Context, log batch.LogID, shard uint32, group string) (*wire.GroupInfo, *Error) {
	var page wire.GroupInfos
	if err := q.c.caller.call(ctx, &wire.GroupQuery{Log: log, Shard: shard, Group: group, Limit: 1}, &page); err != nil {
		return nil, err.InLog(q.name)
	}
	if len(page.Infos) == 0 {
		return nil, code.New(code.NotFound, "queue %s has no group %s in shard %d", q.name, group, shard)
	}
	return &page.Infos[0], nil
}

// differences describes each setting in which c differs from want, unless it is zero in given. It uses the
// names of the REST API, whose callers read it too. c and want must have their defaults filled in.
func (c *GroupConfig) differences(want GroupConfig, given *GroupConfig) (list []string) {
	have, wanted, asked, zero := c.Document(), want.Document(), given.Document(), new(GroupConfig).Document()
	for _, s := range control.GroupSettingList() {
		isGiven := !reflect.DeepEqual(s.Get(&asked), s.Get(&zero))
		if isGiven && s.Text(&have) != s.Text(&wanted) {
			list = append(list, fmt.Sprintf("%s is %s, asked for %s", s.Name, s.Text(&have), s.Text(&wanted)))
		}
	}
	return list
}

// createMissing creates the group after a join failed with notFound. If a forced promotion may have
// lost the group, the id and settings come from a shard that still has it. Otherwise, or if there is
// no such shard, the settings are the defaults.
func (g *Group) createMissing(ctx context.Context, notFound *Error) *Error {
	if notFound.Generation == 0 {
		return g.create(ctx, &GroupConfig{})
	}
	all, err := g.q.infos(ctx, "", false, nil)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(all, func(x *GroupInfo) bool { return x.Name == g.name })
	if i < 0 {
		g.q.c.cfg.logger.Warn("creating a group with default settings after a forced promotion", "queue", g.q.name, "group", g.name)
		return g.create(ctx, &GroupConfig{})
	}
	f := wire.GroupCommand{Op: wire.GroupCreate, GroupID: all[i].ID, HasSettings: true, Position: PlaceEarliest().at}
	if f.Settings, err = all[i].Config.settings(); err != nil {
		return code.New(code.Protocol, "restore group %s of %s: %w", g.name, g.q.name, err)
	}
	f.Settings.Paused = all[i].Paused
	_, err = g.runOnShards(ctx, &f)
	return err
}

// KeyFilter selects the messages of a group: those whose key matches any of its parts. A message without a
// key matches no part. A filter without parts selects every message.
//
// A filter has at most 64 parts, with 4 KiB of UTF-8 text in all. No part may be empty.
type KeyFilter struct {
	Keys     []string // whole keys
	Prefixes []string // beginnings of keys
	Patterns []string // topic patterns, such as "orders/eu/#"; see [Keys] for the syntax
}

// MatchKeys returns the filter of some topic patterns, for [GroupConfig.Filter].
func MatchKeys(pattern string, more ...string) *KeyFilter {
	return &KeyFilter{Patterns: append([]string{pattern}, more...)}
}

// String lists the filter's parts in a fixed order. The receiver may be nil.
func (f *KeyFilter) String() string { return (*batch.KeyFilter)(f).String() }

// presentFilter returns the filter of some settings, or nil. A broker reports a removed one as empty.
func presentFilter(s *batch.GroupSettings) *batch.KeyFilter {
	if s.Filter.Len() == 0 {
		return nil
	}
	return s.Filter
}

// Throttle limits a group's deliveries over all its consumers. The broker withholds the other messages, which
// costs them no attempt. A zero field sets no limit.
//
// The group's limits are divided among the shards, so they are reached only if every shard has messages. The
// limits for each key hold in each shard, so they are exact until added shards move keys. They do not apply to
// messages without a key.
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
