// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"slices"

	"margay.dev/wire"
	"margay.dev/wire/code"
)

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
