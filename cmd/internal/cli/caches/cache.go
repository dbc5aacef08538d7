// SPDX-License-Identifier: Apache-2.0

package caches

import (
	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/wire/control"
)

func (a *app) cacheCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "cache",
		Short: "Create, list, change and delete caches, and list their keys",
		Long: `A cache is a log that keeps the newest record of each key. Refer to it as NAME, NAMESPACE/NAME or
TENANT/NAMESPACE/NAME; omitted parts come from the context. A name is unique among the streams,
caches and queues of its namespace.
Names are ` + control.NameRule + `.

To read and write keys, use margay put, get, del, incr, touch, watch and cache keys.`,
		Example: command.Examples("cache", "create sessions --ttl 30m", "list"),
		Args:    cobra.ArbitraryArgs,
		RunE:    command.Group,
	}
	cmd.AddCommand(a.cacheKeysCommand())
	return cmd
}
