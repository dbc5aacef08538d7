// SPDX-License-Identifier: Apache-2.0

package operate

import (
	"context"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/exit"
	"margay.dev/wire/control"
)

func (a *app) formatCommand() *cobra.Command {
	var yes bool
	raise := &cobra.Command{
		Use:   "raise VERSION",
		Short: "Raise the format version, which closes the way back to releases without it",
		Long: `The format version limits what a node or cluster stores. Raise it before an upgrade to a release that
runs only a later version. It never falls, and releases without the new version refuse the data, so take a
backup first.

Version 10 makes dedup ids faster, and stops an id from dropping a record with another key.

Every process must be up and support the version. So must every connected client and gateway, and every
listed standby. Otherwise the command names those that hold it back. It can be repeated. "margay status" shows the version.`,
		Example:     command.Examples("format raise", "10 --yes", "10 --yes --output json"),
		Args:        cobra.ExactArgs(1),
		Annotations: command.Writes(),
	}
	raise.Flags().BoolVar(&yes, "yes", false, "confirm that releases without the version will refuse the data")
	return command.Parent("format", "Raise the format version",
		a.Conn.OnCluster(raise, func(ctx context.Context, c connect.Call) error {
			version, err := strconv.Atoi(c.Name)
			if err != nil || version < int(control.FormatBase) {
				return exit.Misuse("%.40q is not a format version: want a number such as %d", c.Name, control.NewestFormat())
			}
			if !yes {
				return exit.Misuse("releases without format version %d will permanently refuse the data: take a backup, and add --yes", version)
			}
			status, err := c.Client.RaiseFormat(ctx, control.Format(version))
			if err != nil {
				return err
			}
			text := fmt.Sprintf("the format version is %d; the way back to releases without it is closed", status.Version)
			return a.PrintOutcome(status, strconv.Itoa(int(status.Version)), text)
		}))
}
