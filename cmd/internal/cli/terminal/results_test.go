// SPDX-License-Identifier: Apache-2.0

package terminal_test

import (
	"strings"
	"testing"

	"margay.dev/cmd/internal/cli/terminal"
	"margay.dev/cmd/internal/output"
)

func TestNameAddsNoRowOrColumnToRawOutput(t *testing.T) {
	var out strings.Builder
	term := terminal.New(output.Streams{Out: &out, Err: &out})
	term.SetFormat(output.Raw)
	if err := terminal.PrintItems(term, []string{"a\tb\nc", "d e"}, "NAME N", func(name string) []any { return []any{name, 1} }); err != nil {
		t.Fatal(err)
	}
	if err := term.Close(); err != nil || out.String() != `"a\tb\nc"`+"\t1\nd e\t1\n" {
		t.Errorf("got %q, %v", out.String(), err)
	}
}
