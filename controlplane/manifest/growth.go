// SPDX-License-Identifier: Apache-2.0

package manifest

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"margay.dev/wire/control"
)

// This file finds what the groups of a queue lose if it gets more shards. [control.LossOfGrowth] names the losses
// of any log.

// LossesOfGrowth describes what a queue's groups lose if it gets a higher number of shards. Each text completes
// "this permanently ...".
func LossesOfGrowth(groups []control.GroupDocument, shards int) (losses []string) {
	var overtaken, slowed, exceeded []string
	for i := range groups {
		g := &groups[i]
		var t control.Throttle
		if g.Settings.Throttle != nil {
			t = *g.Settings.Throttle
		}
		backlog := g.Ready + g.Delayed
		byKey := g.Settings.Order == control.OrderKey || t.KeyMaxRunning > 0 || t.KeyRate.Count > 0
		if byKey && backlog+g.InFlight > 0 {
			overtaken = append(overtaken, g.Name)
		}
		if (t.MaxRunning > 0 || t.Rate.Count > 0) && backlog > 0 {
			slowed = append(slowed, g.Name)
		}
		if 0 < t.MaxRunning && t.MaxRunning < shards {
			exceeded = append(exceeded, g.Name)
		}
	}
	add := func(names []string, loss, remedy string) {
		if len(names) > maxNamed {
			names = append(names[:maxNamed], fmt.Sprintf("and %d more", len(names)-maxNamed))
		}
		if len(names) > 0 {
			losses = append(losses, fmt.Sprintf("%s (groups: %s; to avoid that, %s)", loss, strings.Join(names, ", "), remedy))
		}
	}
	add(overtaken, "lets a key's new messages run before its unsettled ones, and beyond its limits", "stop the publishers and drain the groups")
	add(slowed, "leaves a backlog in its shard, with only a part of the throttle", "drain the groups")
	add(exceeded, fmt.Sprintf("lets %d messages run at once, one in each shard", shards), "raise max_running")
	return losses
}

// addGrowth notes the queues that get more shards, and adds the losses of their groups.
func (p *Plan) addGrowth(ctx context.Context, f File) error {
	growing := map[string]bool{}
	for _, change := range p.catalogDiff.Changes {
		if _, to := sidesOf(change); change.Action == "update" && isLog(change.Kind) && to["shards"] != nil {
			growing[change.Name] = true
		}
	}
	p.growing = logsWhere(f.Manifest, func(l Log) bool {
		return growing[l.FullName()] && (l.Preset == control.PresetQueue || l.canHaveSchedules())
	})
	stored, err := p.cluster.listGroups(ctx, p.growing, false)
	if err != nil {
		return err
	}
	for i, l := range p.growing {
		for _, g := range l.Groups { // the same file may raise a limit
			at := slices.IndexFunc(stored[i], func(have control.GroupDocument) bool { return have.Name == g.Name })
			if at >= 0 && g.Throttle != nil {
				stored[i][at].Settings.Throttle = g.Throttle
			}
		}
		for _, loss := range LossesOfGrowth(stored[i], *l.Shards) {
			p.Diff.Losses = append(p.Diff.Losses, loss+" in "+l.FullName())
		}
	}
	return nil
}

// awaitAddedShards returns once the added shards are open. A shard responds to a query of groups only after it has
// adopted them.
func (p *Plan) awaitAddedShards(ctx context.Context) error {
	if _, err := p.cluster.listGroups(ctx, p.growing, false); err != nil {
		return fmt.Errorf("wait for the added shards: %w", err)
	}
	return nil
}
