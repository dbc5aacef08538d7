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
		RunE: func(*cobra.Command, []string) error { return a.printVersion() },
	}
}

// addVersionFlag makes `margay --version` the same as `margay version`. Cobra's own flag would ignore --output.
func (a *app) addVersionFlag(root *cobra.Command) {
	wanted := root.Flags().Bool("version", false, "print version and build information")
	run := root.RunE
	root.RunE = func(cmd *cobra.Command, args []string) error {
		if *wanted && len(args) == 0 {
			return a.printVersion()
		}
		return run(cmd, args)
	}
}

func (a *app) printVersion() error {
	v := a.Process.Build()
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
}
