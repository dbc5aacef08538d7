// SPDX-License-Identifier: Apache-2.0

// Package manifests implements `margay export` and `margay apply`. Package manifest has their logic.
package manifests

import (
	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/family"
)

type app struct{ *family.Base }

// Commands returns the package's top-level commands.
func Commands(base *family.Base) []*cobra.Command {
	a := &app{Base: base}
	return []*cobra.Command{
		a.exportCommand(),
		a.applyCommand(),
	}
}
