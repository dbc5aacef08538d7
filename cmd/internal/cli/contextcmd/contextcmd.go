// SPDX-License-Identifier: Apache-2.0

// Package contextcmd implements `margay context`, which manages the saved addresses and credentials
// of clusters. Package contexts stores them.
package contextcmd

import (
	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/family"
	"margay.dev/cmd/internal/cli/registries"
)

type app struct {
	*family.Base
	registries *registries.Opener
}

// Commands returns the package's top-level commands.
func Commands(base *family.Base, registries *registries.Opener) []*cobra.Command {
	a := &app{Base: base, registries: registries}
	return []*cobra.Command{a.contextCommand()}
}
