// SPDX-License-Identifier: Apache-2.0

// Package publish serves the commands that write records: pub, put, push and call. It turns flags,
// arguments and standard input into records, and reports their acknowledgements.
package publish

import (
	"margay.dev/cmd/internal/cli/registries"
	"margay.dev/cmd/internal/cli/terminal"
)

// Source reads the values that one run writes.
type Source struct {
	term     *terminal.Terminal
	encoders *registries.Schemas
}

// NewSource returns a Source that reads the standard input of term, and encodes with encoders.
func NewSource(term *terminal.Terminal, encoders *registries.Schemas) *Source {
	return &Source{term: term, encoders: encoders}
}
