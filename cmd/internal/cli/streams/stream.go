// SPDX-License-Identifier: Apache-2.0

package streams

import (
	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/wire/control"
)

func (a *app) streamCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "stream",
		Short: "Create, list, change and delete streams",
		Long: `A stream is a log of records that subscribers read live or replay. Refer to it as NAME,
NAMESPACE/NAME or TENANT/NAMESPACE/NAME; omitted parts come from the context.
Names are ` + control.NameRule + `.`,
		Example: command.Examples("stream", "create orders --shards 4", "list"),
		Args:    cobra.ArbitraryArgs,
		RunE:    command.Group,
	}
	cmd.AddCommand(a.streamCursorsCommand(), a.streamCursorDeleteCommand(), a.streamCursorSkipLostCommand())
	return cmd
}
