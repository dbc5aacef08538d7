// SPDX-License-Identifier: Apache-2.0

// Package records serves the commands that read records. It selects them by key, decodes them with
// their schemas, and prints them as text, JSON or raw values.
package records

import (
	"margay.dev/cmd/internal/cli/registries"
	"margay.dev/cmd/internal/cli/terminal"
)

// Printer prints the records and cache entries of one run.
type Printer struct {
	term       *terminal.Terminal
	registries *registries.Opener
	decoder    *decoder // nil without --decode
}

// NewPrinter returns a Printer. It decodes only for a command that [Printer.Decodable] has prepared.
func NewPrinter(term *terminal.Terminal, registries *registries.Opener) *Printer {
	return &Printer{term: term, registries: registries}
}
