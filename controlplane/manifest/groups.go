// SPDX-License-Identifier: Apache-2.0

package manifest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// groupRequests is the number of logs whose groups are read at once. Each request costs the server
// a connection to a broker.
const groupRequests = 8

// listGroups lists the groups of each log, and stops at the first failure. If mayBeNew is set, a log that
// does not exist has no groups.
func (c Cluster) listGroups(ctx context.Context, logs []Log, mayBeNew bool) ([][]control.GroupDocument, error) {
	groups := make([][]control.GroupDocument, len(logs))
	workers, ctx := errgroup.WithContext(ctx)
	workers.SetLimit(groupRequests)
	for i, l := range logs {
		workers.Go(func() (err error) {
			groups[i], err = c.groupsOf(ctx, l)
			if mayBeNew && errors.Is(err, code.NotFound) {
				return nil
			}
			return err
		})
	}
	return groups, workers.Wait()
}

func (c Cluster) groupsOf(ctx context.Context, l Log) ([]control.GroupDocument, error) {
	for retries := 0; ; retries++ {
		groups, err := c.Groups(l).List(ctx)
		if err == nil {
			return groups, nil
		}
		busy := errors.Is(err, code.Unavailable) || errors.Is(err, code.Timeout)
		if !busy || retries == c.Retries {
			return nil, fmt.Errorf("list the groups of %s: %w", l.FullName(), err)
		}
	}
}

// exportGroups adds the groups to the logs of m.
func (c Cluster) exportGroups(ctx context.Context, m control.Manifest) error {
	logs := logsWhere(m, func(l Log) bool { return l.Storage == nil || *l.Storage != control.StorageMemory })
	stored, err := c.listGroups(ctx, logs, false)
	if err != nil {
		return err
	}
	for i, groups := range stored {
		for _, g := range groups {
			logs[i].Groups = append(logs[i].Groups, control.GroupManifest{Name: g.Name, GroupSettings: g.Settings})
		}
	}
	return nil
}

// GroupChange is the creation or update of a group.
type GroupChange struct {
	control.DiffEntry
	Log   Log
	Group control.GroupManifest
	// NewFilter is set if the change sets, replaces or removes a filter.
	NewFilter bool
	// loss describes the messages that the change can delete or skip, and is empty if there are none.
	loss string
}

// addGroups adds the changes that the file's groups need.
func (p *Plan) addGroups(ctx context.Context, f File) error {
	logs := logsWhere(f.Manifest, func(l Log) bool { return len(l.Groups) > 0 })
	stored, err := p.cluster.listGroups(ctx, logs, true)
	if err != nil {
		return err
	}
	for i, l := range logs {
		hasPermanent := slices.ContainsFunc(stored[i], func(g control.GroupDocument) bool { return isPermanent(&g.Settings) })
		for _, g := range l.Groups {
			if err := checkMaxRunning(l, stored[i], g); err != nil {
				return err
			}
			x := diffGroup(l, stored[i], g)
			if err := checkStart(&x, time.Now()); err != nil {
				return err
			}
			if x.Action == "create" && !hasPermanent && isPermanent(&g.GroupSettings) {
				hasPermanent = true
				x.loss = p.lossOfFirstGroup(&x)
			}
			if x.Action != "" {
				p.addGroup(&x)
			}
		}
	}
	return nil
}

func (p *Plan) addGroup(x *GroupChange) {
	p.Groups, p.Diff.Changes = append(p.Groups, *x), append(p.Diff.Changes, x.DiffEntry)
	if x.loss != "" {
		p.Diff.Losses = append(p.Diff.Losses, x.loss)
	}
	if x.NewFilter {
		for _, text := range x.Group.Filter.WildcardWarnings() {
			p.Diff.Warnings = append(p.Diff.Warnings, fmt.Sprintf("group %s: %s", x.Name, text))
		}
	}
}

func isPermanent(s *control.GroupSettings) bool { return s.DeleteAfter == nil || *s.DeleteAfter <= 0 }

// lossOfFirstGroup describes what a log's first permanent group can skip, or returns "". The control plane's
// counts may be outdated, so every queue that exists counts as having messages.
func (p *Plan) lossOfFirstGroup(x *GroupChange) string {
	startsLate := x.Group.From != "" && x.Group.From != "earliest"
	if x.NewFilter || !startsLate || x.Log.Preset != control.PresetQueue || p.Creates(x.Log) {
		return ""
	}
	return fmt.Sprintf("skips any waiting messages before %s in the group %s, which the queue may then delete", x.Group.From, x.Name)
}

// checkMaxRunning refuses a new max_running that is below the log's number of shards. The brokers would refuse it
// too, but only after the catalog's changes have been applied.
func checkMaxRunning(l Log, stored []control.GroupDocument, g control.GroupManifest) error {
	if g.Throttle == nil || g.Throttle.MaxRunning == 0 {
		return nil
	}
	shards := 0
	for i := range stored {
		have := &stored[i]
		if t := have.Settings.Throttle; have.Name == g.Name && t != nil && t.MaxRunning == g.Throttle.MaxRunning {
			return nil // a stream may outgrow its limit
		}
		shards = len(have.Shards)
	}
	if l.Shards != nil {
		shards = *l.Shards
	}
	if g.Throttle.MaxRunning >= shards {
		return nil
	}
	return code.New(code.BadRequest, "group %q of %s: throttle's max_running of %d is divided among %d shards, so it must be at least %[4]d",
		g.Name, l.FullName(), g.Throttle.MaxRunning, shards)
}

// checkStart refuses a new group whose start time is outside the range of the brokers' stream.CheckTime. Like
// [checkMaxRunning], it does so before the catalog changes.
func checkStart(x *GroupChange, now time.Time) error {
	from, err := time.Parse(time.RFC3339, x.Group.From)
	startsAtTime := x.Action == "create" && err == nil
	if startsAtTime && (from.UTC().Year() < 2000 || from.Sub(now) > 24*time.Hour) {
		return &Error{Invalid, fmt.Errorf("group %s: from %s: want a time between the year 2000 and a day from now", x.Name, x.Group.From)}
	}
	return nil
}

// diffGroup compares a group with the stored ones. Without a difference, the result has no action.
func diffGroup(l Log, stored []control.GroupDocument, g control.GroupManifest) GroupChange {
	x := GroupChange{Kind: "group", Name: l.FullName() + "/" + g.Name, Log: l, Group: g}
	want := g.Effective()
	x.Group.DeleteAfter, x.Group.Throttle = want.DeleteAfter, want.Throttle
	at := slices.IndexFunc(stored, func(have control.GroupDocument) bool { return have.Name == g.Name })
	if at < 0 {
		x.Action, x.NewFilter = "create", want.Filter != nil
		given := g.GroupSettings
		given.DeleteAfter, given.Throttle = want.DeleteAfter, want.Throttle
		x.Fields = newSettings(control.GroupSettings{}, given)
		if g.From != "" {
			x.Fields = append(x.Fields, fmt.Sprintf("from: none -> %q", g.From))
		}
		return x
	}
	have := stored[at].Settings
	if x.Fields = changedSettings(have, want); len(x.Fields) > 0 {
		x.Action = "update"
	}
	x.NewFilter = !(*batch.KeyFilter)(have.Filter).Equal((*batch.KeyFilter)(want.Filter))
	x.loss = control.LossOfGroupUpdate(x.Name, &have, &want)
	// An update keeps these three settings if it omits them, so their removal needs empty values.
	if want.Filter == nil && have.Filter != nil {
		x.Group.Filter = &control.KeyFilter{}
	}
	if want.DeleteAfter == nil && have.DeleteAfter != nil {
		x.Group.DeleteAfter = new(control.Duration)
	}
	if want.Throttle == nil && have.Throttle != nil {
		x.Group.Throttle = &control.Throttle{}
	}
	return x
}

func (p *Plan) applyGroups(ctx context.Context) (err error) {
	for _, x := range p.Groups {
		if groups := p.cluster.Groups(x.Log); x.Action == "create" {
			_, err = groups.Create(ctx, control.GroupSpec{Name: x.Group.Name, From: x.Group.From, Settings: x.Group.GroupSettings})
		} else {
			err = groups.Update(ctx, x.Group.Name, x.Group.GroupSettings)
		}
		if err != nil {
			return fmt.Errorf("%s group %s: %w", x.Action, x.Name, err)
		}
		p.changed = true
	}
	return nil
}
