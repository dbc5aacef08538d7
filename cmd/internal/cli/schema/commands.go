// SPDX-License-Identifier: Apache-2.0

// Package schema implements `margay schema`, which registers, checks, lists and imports the
// subjects of a schema registry.
package schema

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
	return []*cobra.Command{a.schemaCommand()}
}
