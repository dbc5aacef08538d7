// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"github.com/spf13/cobra"

	"margay.dev/broker"
	"margay.dev/cmd/internal/output"
)

func (a *app) versionCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print version and build information",
		Example: `  margay version
  margay version --output json`,
		Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			v := a.Build()
			v.TimeZones = broker.ZoneRelease()
			switch a.Format() {
			case output.JSON:
				return a.JSON(v)
			case output.Raw:
				return a.Raw([]byte(v.Version))
			case output.Text: // handled below
			}
			commit := ""
			if v.Commit != "" {
				commit = " " + v.Commit
				if v.Modified {
					commit += "+changes"
				}
			}
			return a.Line("margay %s%s (%s, %s)", v.Version, commit, v.Go, v.Platform)
		},
	}
}
