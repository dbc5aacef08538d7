// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/wire/control"
)

func caches() collection {
	return collection{
		preset: control.PresetCache, name: "sessions",
		created:    [2]string{"sessions --shards 4 --ttl 30m", "flags --max-keys 10000"},
		changed:    "--ttl 1h",
		boundNames: []string{"MAX KEYS", "TTL"},
		bounds:     func(d *control.LogDocument) []string { return []string{maxKeys(d), ttl(d)} },
	}
}

func (a *app) cacheCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "cache",
		Short: "Create, list, change and delete caches, and list their keys",
		Long: `A cache is a log that keeps the newest record of each key. Refer to it as NAME, NAMESPACE/NAME or
TENANT/NAMESPACE/NAME; omitted parts come from the context. A name is unique among the streams,
caches and queues of its namespace.
Names are ` + control.NameRule + `.

To read and write keys, use margay put, get, del, incr, touch, watch and cache keys.`,
		Example: caches().examples("create sessions --ttl 30m", "list"),
		Args:    cobra.ArbitraryArgs,
		RunE:    command.Group,
	}
	cmd.AddCommand(a.collectionCommands(caches())...)
	cmd.AddCommand(a.cacheKeysCommand())
	return cmd
}
