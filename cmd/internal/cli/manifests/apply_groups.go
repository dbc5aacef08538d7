// SPDX-License-Identifier: Apache-2.0

package manifests

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"margay.dev/cmd/internal/cli/loss"
	"margay.dev/cmd/internal/cli/warn"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/manifest"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

const (
	// groupRequests is the number of logs whose groups are read at once. Each request costs the server
	// a connection to a broker.
	groupRequests = 8
	// groupAttempts is how often a request is sent if a busy broker does not respond in time.
	groupAttempts = 3
)

// listGroups lists the groups of each log, and stops at the first failure. If mayBeNew is set, a log that
// does not exist has no groups.
func listGroups(ctx context.Context, c *control.Client, logs []manifest.PlacedLog, mayBeNew bool) ([][]control.GroupDocument, error) {
	groups := make([][]control.GroupDocument, len(logs))
	workers, ctx := errgroup.WithContext(ctx)
	workers.SetLimit(groupRequests)
	for i, l := range logs {
		workers.Go(func() (err error) {
			groups[i], err = groupsOf(ctx, c, l)
			if mayBeNew && errors.Is(err, code.NotFound) {
				return nil
			}
			return err
		})
	}
	return groups, workers.Wait()
}

func groupsOf(ctx context.Context, c *control.Client, l manifest.PlacedLog) ([]control.GroupDocument, error) {
	for attempt := 1; ; attempt++ {
		groups, err := c.Groups(l.Tenant, l.Namespace, l.Name).List(ctx)
		if err == nil {
			return groups, nil
		}
		if attempt == groupAttempts || exit.CodeOf(err, exit.Reads) != exit.Unreachable {
			return nil, fmt.Errorf("list the groups of %s: %w", l.FullName(), err)
		}
	}
}

// exportGroups adds the groups to the file's logs.
func exportGroups(ctx context.Context, c *control.Client, f manifest.File) error {
	logs := slices.DeleteFunc(slices.Collect(f.Logs()), func(l manifest.PlacedLog) bool {
		return l.Storage != nil && *l.Storage == control.StorageMemory
	})
	stored, err := listGroups(ctx, c, logs, false)
	if err != nil {
		return err
	}
	for i, groups := range stored {
		for _, g := range groups {
			logs[i].Groups = append(logs[i].Groups, manifest.Group{Name: g.Name, GroupSettings: g.Settings})
		}
	}
	return nil
}

// groupChange is the creation or update of a group.
type groupChange struct {
	control.DiffEntry
	log   manifest.PlacedLog
	group manifest.Group
	// newFilter is set if the change sets, replaces or removes a filter.
	newFilter bool
	// loss describes the messages that the change can delete or skip, and is empty if there are none.
	loss string
}

// diffGroups returns the changes that the file's groups need, in addition to those of its catalog.
func diffGroups(ctx context.Context, c *control.Client, f manifest.File) (changes []groupChange, err error) {
	logs := slices.DeleteFunc(slices.Collect(f.Logs()), func(l manifest.PlacedLog) bool { return len(l.Groups) == 0 })
	stored, err := listGroups(ctx, c, logs, true)
	if err != nil {
		return nil, err
	}
	for i, l := range logs {
		hasPermanent := slices.ContainsFunc(stored[i], func(g control.GroupDocument) bool { return lossSettings(&g.Settings).DeleteAfter <= 0 })
		for _, g := range l.Groups {
			if err := checkMaxRunning(l, stored[i], g); err != nil {
				return nil, err
			}
			x := diffGroup(l, stored[i], g)
			if x.Action == "create" && !hasPermanent && lossSettings(&g.GroupSettings).DeleteAfter <= 0 {
				hasPermanent = true
				if x.loss, err = lossOfFirstGroup(ctx, c, &x); err != nil {
					return nil, err
				}
			}
			if x.Action != "" {
				changes = append(changes, x)
			}
		}
	}
	return changes, nil
}

// lossOfFirstGroup describes what a log's first permanent group can skip, or returns "". The control plane's
// counts may be outdated, so every queue that exists counts as having messages.
func lossOfFirstGroup(ctx context.Context, c *control.Client, x *groupChange) (string, error) {
	if x.newFilter || x.group.From == "" || x.group.From == "earliest" {
		return "", nil
	}
	_, err := c.Logs(control.PresetQueue).Get(ctx, x.log.Tenant, x.log.Namespace, x.log.Name)
	if errors.Is(err, code.NotFound) { // it is new, or no queue
		return "", nil
	}
	return fmt.Sprintf("skips any waiting messages before %s in the group %s, which the queue may then delete", x.group.From, x.Name), err
}

// checkMaxRunning refuses a new max_running that is below the log's number of shards. The brokers would refuse it
// too, but only after the catalog's changes have been applied.
func checkMaxRunning(l manifest.PlacedLog, stored []control.GroupDocument, g manifest.Group) error {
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

// diffGroup compares a group with the stored ones. Without a difference, the result has no action.
func diffGroup(l manifest.PlacedLog, stored []control.GroupDocument, g manifest.Group) groupChange {
	x := groupChange{Kind: "group", Name: l.FullName() + "/" + g.Name, log: l, group: g}
	want := g.Effective()
	x.group.DeleteAfter, x.group.Throttle = want.DeleteAfter, want.Throttle
	at := slices.IndexFunc(stored, func(have control.GroupDocument) bool { return have.Name == g.Name })
	if at < 0 {
		x.Action, x.newFilter = "create", want.Filter != nil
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
	x.newFilter = !(*batch.KeyFilter)(have.Filter).Equal((*batch.KeyFilter)(want.Filter))
	x.loss = loss.OfGroupUpdate(x.Name, lossSettings(&have), lossSettings(&want))
	// An update keeps these three settings if it omits them, so their removal needs empty values.
	if want.Filter == nil && have.Filter != nil {
		x.group.Filter = &control.KeyFilter{}
	}
	if want.DeleteAfter == nil && have.DeleteAfter != nil {
		x.group.DeleteAfter = new(control.Duration)
	}
	if want.Throttle == nil && have.Throttle != nil {
		x.group.Throttle = &control.Throttle{}
	}
	return x
}

func lossSettings(s *control.GroupSettings) loss.Group {
	g := loss.Group{Filter: (*batch.KeyFilter)(s.Filter)}
	if s.DeleteAfter != nil {
		g.DeleteAfter = time.Duration(*s.DeleteAfter)
	}
	return g
}

// warnOfFilters gives the warnings of `group create` and `group update` for the new filters.
func (a *app) warnOfFilters(changes []groupChange) {
	for i := range changes {
		x := &changes[i]
		if !x.newFilter {
			continue
		}
		warn.OfWildcards(a.Terminal, x.Name, x.group.Filter)
		if x.Action == "update" {
			warn.OfNewFilter(a.Terminal, x.log.FullName(), x.group.Name)
		}
	}
}

// changedSettings describes each setting that differs, as the catalog's diff does.
func changedSettings[S any](have, want S) (changes []string) {
	before, after := jsonFields(have), jsonFields(want)
	all := maps.Clone(before)
	maps.Copy(all, after)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if was, is := cmp.Or(string(before[name]), "none"), cmp.Or(string(after[name]), "none"); was != is {
			changes = append(changes, fmt.Sprintf("%s: %s -> %s", name, was, is))
		}
	}
	return changes
}

// newSettings describes the settings of something new, except those that blank has too.
func newSettings[S any](blank, want S) (changes []string) {
	unset, fields := jsonFields(blank), jsonFields(want)
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		if string(fields[name]) != string(unset[name]) {
			changes = append(changes, fmt.Sprintf("%s: none -> %s", name, fields[name]))
		}
	}
	return changes
}

func jsonFields(settings any) (fields map[string]json.RawMessage) {
	text, _ := json.Marshal(settings) // plain data
	_ = json.Unmarshal(text, &fields)
	return fields
}

func applyGroups(ctx context.Context, c *control.Client, changes []groupChange) error {
	for _, x := range changes {
		var err error
		if groups := c.Groups(x.log.Tenant, x.log.Namespace, x.log.Name); x.Action == "create" {
			_, err = groups.Create(ctx, control.GroupSpec{Name: x.group.Name, From: x.group.From, Settings: x.group.GroupSettings})
		} else {
			err = groups.Update(ctx, x.group.Name, x.group.GroupSettings)
		}
		if err != nil {
			return appliedInPart(fmt.Errorf("%s group %s: %w", x.Action, x.Name, err))
		}
	}
	return nil
}

func appliedInPart(err error) error {
	return &exit.Error{Err: err, Code: exit.Unknown, Data: "the manifest was applied in part", Do: "remove the cause, and apply the manifest again"}
}
