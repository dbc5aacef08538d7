// SPDX-License-Identifier: Apache-2.0

package operate

import (
	"context"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
)

func (a *app) catalogCommand() *cobra.Command {
	confirm := &cobra.Command{
		Use:   "confirm",
		Short: "End the warning that the catalog was lost or rolled back",
		Long: `If a cluster's catalog is lost or rolled back, the brokers restore its logs, but not its API keys,
roles, providers or quotas. The status is then degraded. Restore what is missing, for example with
'margay apply' and 'margay key create', and then run this command.`,
		Example:     command.Examples("catalog confirm", "", "--output json"),
		Args:        cobra.NoArgs,
		Annotations: command.Writes(),
	}
	return command.Parent("catalog", "Confirm a catalog that the brokers have restored",
		a.Conn.OnCluster(confirm, func(ctx context.Context, c connect.Call) error {
			if err := c.Client.ConfirmCatalog(ctx); err != nil {
				return err
			}
			return a.PrintOutcome(map[string]bool{"confirmed": true}, "confirmed", "the catalog is confirmed")
		}))
}
