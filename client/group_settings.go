// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strconv"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// Change is like [Group.Update], but applies only the settings in which to differs from from. Pass the
// [GroupInfo.Config] that you have read, and a copy with your changes. Concurrent changes of other settings
// are then kept. The throttle counts as one setting. If from was read from the broker, you may edit
// the [Throttle] that the copy shares with it. Filter and Backoff are shared too, and need new values.
func (g *Group) Change(ctx context.Context, from, to GroupConfig) error {
	before, _ := from.settings() // a later release may permit values that this one does not
	settings, err := to.settings()
	if err != nil {
		return err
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
		return nil, err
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
