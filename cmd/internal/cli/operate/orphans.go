// SPDX-License-Identifier: Apache-2.0

package operate

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/cli/terminal"
	"margay.dev/cmd/internal/exit"
	"margay.dev/wire/control"
)

func (a *app) orphansCommand() *cobra.Command {
	return a.Conn.OnCluster(&cobra.Command{
		Use:   "orphans",
		Short: "List shards that are on disk but not in the catalog",
		Long: `List shards that are on disk but not in the catalog, typically because the catalog was restored
from an older backup. They are kept but not served until you attach or drop them. Their files are
in DATA/shards/ID.`,
		Example: "  margay shard orphans\n  margay shard orphans --output json",
		Args:    cobra.NoArgs,
	}, func(ctx context.Context, c connect.Call) error {
		orphans, err := c.Client.Orphans(ctx)
		if err != nil {
			return err
		}
		return terminal.PrintItems(a.Terminal, orphans, "ID NODE SHARDS", func(o control.Orphan) []any {
			return []any{o.ID, o.Node, strings.Trim(fmt.Sprint(o.Shards), "[]")}
		})
	})
}

func (a *app) attachCommand() *cobra.Command {
	var preset, partitioner string
	var shards, firstShards int
	presets := []string{control.PresetStream, control.PresetCache, control.PresetQueue}
	cmd := &cobra.Command{
		Use:   "attach ID NAME",
		Short: "Add orphaned shards to the catalog under a name",
		Long: `Serve orphaned shards again, as a log with one replica and default settings.

Give the log's original kind and number of shards. A shard that never held a record has no
directory, so the number cannot be derived, and a wrong one sends keys to the wrong shards. If
shards were added to the log, also give --first-shards. Otherwise reads by key miss older records,
and a queue can get each schedule twice, or lose the messages of a shard that still lacks its groups.

Several shards also need the original --partitioner. The defaults are xxh64 for a cache, and murmur2
for other logs and for Kafka topics. The changelog says which default a log had before an upgrade.`,
		Example: "  margay shard attach 5f0c1e7a9b3d4c2e8a6f1b0d7c9e3a42 orders --as stream --shards 4 --partitioner murmur2\n" +
			"  margay shard attach 5f0c1e7a9b3d4c2e8a6f1b0d7c9e3a42 sessions --as cache --shards 1",
		Args:        cobra.ExactArgs(2),
		Annotations: command.Writes(),
		RunE: func(cmd *cobra.Command, args []string) error {
			if preset = strings.ToLower(preset); !slices.Contains(presets, preset) || shards < 1 {
				return exit.Misuse("--as stream|cache|queue and --shards are required")
			}
			return a.Conn.WithLog(args[1], func(c *control.Client, tenant, namespace, name string) error {
				spec := control.LogSpec{Name: name, Shards: &shards, Partitioner: command.Given(cmd.Flags(), "partitioner", partitioner)}
				d, err := c.AttachOrphan(cmd.Context(), args[0], control.Attachment{
					Preset: preset, Tenant: tenant, Namespace: namespace, Spec: spec, FirstShards: firstShards,
				})
				if err != nil {
					return err
				}
				return a.PrintOutcome(d, name, fmt.Sprintf("attached %s as %s %s", d.ID, preset, name))
			})
		},
	}
	cmd.Flags().StringVar(&preset, "as", "", "original kind of the log: stream, cache or queue")
	cmd.Flags().IntVar(&shards, "shards", 0, "number of shards that the log had")
	cmd.Flags().IntVar(&firstShards, "first-shards", 0, "for a log that had shards added: the number that it was created with")
	cmd.Flags().StringVar(&partitioner, "partitioner", "", "for several shards: the hash that the log had, murmur2 or xxh64")
	command.Complete(cmd, "as", presets...)
	command.Complete(cmd, "partitioner", control.PartitionerXXH64, control.PartitionerMurmur2)
	return cmd
}

func (a *app) dropCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "drop ID",
		Short: "Permanently delete orphaned shards",
		Example: "  margay shard drop 5f0c1e7a9b3d4c2e8a6f1b0d7c9e3a42 --yes\n" +
			"  margay shard drop 5f0c1e7a9b3d4c2e8a6f1b0d7c9e3a42 --yes --output json",
		Args:        cobra.ExactArgs(1),
		Annotations: command.Writes(),
		RunE: func(cmd *cobra.Command, args []string) error {
			id := args[0]
			return a.Conn.WithREST(func(c *control.Client) error {
				if err := c.DropOrphan(cmd.Context(), id); err != nil {
					return err
				}
				return a.PrintOutcome(map[string]any{"id": id, "dropped": true}, id, "dropped "+id)
			})
		},
	}
	return a.Irreversible(cmd, func(args []string) string { return "deletes the records of " + args[0] })
}
