// SPDX-License-Identifier: Apache-2.0

package logs

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/exit"
	"margay.dev/controlplane/manifest"
	"margay.dev/wire/control"
)

// This file has the parts of the command update that add shards.

// defineShards adds the flags that raise the number of shards. s is that setting.
func (k collection) defineShards(cmd *cobra.Command, set *command.SettingFlags, s control.Setting, moveKeys *bool) {
	s.Help = "higher number of shards (partitions); the new ones start empty; needs --move-keys; " + k.oneShard
	cmd.Flags().BoolVar(moveKeys, "move-keys", false, command.MoveKeysHelp)
	if k.preset == control.PresetCache { // it has the flags so that the server's refusal can name the remedy
		s.Help = "refused: a cache gets more shards only by a copy, which docs/guide/caches.md#more-shards describes"
		cmd.Flags().Lookup("move-keys").Hidden = true
	}
	set.Define(cmd, s, false)
}

// lossesOfGrowth describes what the groups of a queue lose by a patch. d is the log before it.
func (l *logChange) lossesOfGrowth(ctx context.Context, d *control.LogDocument, p *control.LogPatch) ([]string, error) {
	// The server refuses the other numbers, so the user need not confirm them first.
	grows := p.MoveKeys && p.Shards != nil && d.Shards < *p.Shards && *p.Shards <= control.MaxShards
	isQueue := l.kind.preset == control.PresetQueue || d.Keep == control.KeepUnsettled
	if !grows || !isQueue || d.Storage != control.StorageDisk {
		return nil, nil
	}
	groups, err := l.client.Groups(l.tenant, l.namespace, l.name).List(ctx)
	if err != nil {
		return nil, &exit.Error{Err: fmt.Errorf("list the groups that more shards affect: %w", err), Data: "nothing was changed"}
	}
	return manifest.LossesOfGrowth(groups, *p.Shards), nil
}

// awaitAddedShards returns once every shard of a log is open. d is the log after the change.
func (l *logChange) awaitAddedShards(ctx context.Context, d *control.LogDocument) error {
	if d.FirstShards == 0 || d.Keep != control.KeepUnsettled { // only such a log has shards that adopt groups
		return nil
	}
	// A shard responds to a query of groups only after it has adopted them.
	if _, err := l.client.Groups(l.tenant, l.namespace, l.name).List(ctx); err != nil {
		return &exit.Error{
			Err:  fmt.Errorf("wait for the added shards: %w", err),
			Code: exit.Unknown,
			Data: "the shards were added, and each opens by itself once it has read the groups of shard 0",
			Do:   "see `margay status`, and repeat the command to wait again",
		}
	}
	return nil
}
