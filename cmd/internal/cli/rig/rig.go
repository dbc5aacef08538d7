// SPDX-License-Identifier: Apache-2.0

// Package rig implements the commands that test Margay: the demo, benchmarks, local clusters and
// chaos runs.
package rig

import (
	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/family"
)

type app struct{ *family.Base }

// Commands returns the package's top-level commands.
func Commands(base *family.Base) []*cobra.Command {
	a := &app{Base: base}
	return []*cobra.Command{
		a.demoCommand(),
		a.benchCommand(),
		a.clusterCommand(),
	}
}
