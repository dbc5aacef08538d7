// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"fmt"
	"maps"
	"math"
	"reflect"
	"slices"
	"strconv"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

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
	if len(c.r.lanes) == 1 {
		return nil, nil, nil
	}
	wants := make([]*wire.GroupCommand, len(c.r.lanes))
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
	wanted, asked, zero := want.named(), given.named(), new(GroupConfig).named()
	for i, have := range c.named() {
		isRemoval := (have.name == "filter" && given.Filter != nil) || (have.name == "throttle" && given.Throttle != nil)
		isGiven := asked[i] != zero[i] || isRemoval
		if isGiven && have.value != wanted[i].value {
			list = append(list, fmt.Sprintf("%s is %s, asked for %s", have.name, have.value, wanted[i].value))
		}
	}
	return list
}

type namedSetting struct{ name, value string }

func (c *GroupConfig) named() []namedSetting {
	attempts, order := strconv.Itoa(c.MaxAttempts), "none"
	if c.MaxAttempts == Unlimited {
		attempts = "unlimited"
	}
	if c.OrderByKey {
		order = "key"
	}
	backoff := make([]string, len(c.Backoff))
	for i, d := range c.Backoff {
		backoff[i] = control.Duration(d).String()
	}
	return []namedSetting{
		{"ack_wait", control.Duration(c.AckWait).String()},
		{"max_attempts", attempts},
		{"backoff", fmt.Sprint(backoff)},
		{"order", order},
		{"fair_keys", strconv.FormatBool(c.FairKeys)},
		{"priority_age", control.Duration(c.PriorityAge).String()},
		{"dead_letter_expired", strconv.FormatBool(c.DeadLetterExpired)},
		{"max_dead_letters", strconv.Itoa(c.MaxDeadLetters)},
		{"filter", c.Filter.String()},
		{"delete_after", control.Duration(c.DeleteAfter).String()},
		{"throttle", c.Throttle.String()},
	}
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

// Place is a position at which a group starts or resumes. The zero value means the default.
type Place struct {
	shards  []uint32 // none: all of them
	at      wire.Position
	offsets map[uint32]uint64 // by shard; they take the place of at
}

// in returns the position in a shard, which has no kind if the place does not cover the shard.
func (p Place) in(shard uint32) wire.Position {
	if offset, has := p.offsets[shard]; has {
		return wire.Position{Kind: wire.PositionOffset, Offset: offset}
	}
	if len(p.shards) > 0 && !slices.Contains(p.shards, shard) {
		return wire.Position{}
	}
	return p.at
}

// lacksPosition reports whether the place has no position in one of the shards.
func (p Place) lacksPosition(shards []uint32) bool {
	return slices.ContainsFunc(shards, func(shard uint32) bool { return p.in(shard).Kind == wire.PositionNone })
}

// PlaceEarliest returns the position of the oldest retained message.
func PlaceEarliest() Place { return Place{at: wire.Position{Kind: wire.PositionEarliest}} }

// PlaceLatest returns the position after the newest message.
func PlaceLatest() Place { return Place{at: wire.Position{Kind: wire.PositionLatest}} }

// PlaceOffset returns the position of one message in one shard. Other shards are unaffected.
func PlaceOffset(shard uint32, offset uint64) Place {
	return Place{shards: []uint32{shard}, at: wire.Position{Kind: wire.PositionOffset, Offset: offset}}
}

// PlaceOffsets is like [PlaceOffset] for several shards. A new group needs an offset for each shard that its queue was
// created with. With the ends at which messages were counted, it skips no later message, unlike [PlaceLatest].
func PlaceOffsets(byShard map[uint32]uint64) Place {
	return Place{shards: slices.Sorted(maps.Keys(byShard)), offsets: maps.Clone(byShard)}
}

// PlaceTime returns the position of the first message appended at or after t, by the broker's
// clock.
func PlaceTime(t time.Time) Place {
	return Place{at: wire.Position{Kind: wire.PositionTime, Time: t.UnixMicro()}}
}

// InShard limits a position to one shard, for [Group.Seek]. Other shards are unaffected.
func (p Place) InShard(shard uint32) Place {
	p.shards = []uint32{shard}
	return p
}
