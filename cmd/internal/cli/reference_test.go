// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

var update = flag.Bool("update", false, "regenerate docs/reference/cli.md")

// The reference page lists every command, alias and flag. Scripts depend on those names, so a change
// that removes one from the page breaks compatibility.
func TestReferencePage(t *testing.T) {
	name := filepath.Join("..", "..", "..", "docs", "reference", "cli.md")
	want := referencePage(newRoot())
	if *update {
		if err := os.WriteFile(name, []byte(want), 0o644); err != nil { //nolint:gosec // a page
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	if string(got) != want {
		t.Errorf("%s is out of date: run go test ./internal/cli -run TestReferencePage -update in cmd", name)
	}
}

func referencePage(root *cobra.Command) string {
	var b strings.Builder
	b.WriteString("# The command line\n\n<!-- Generated from the commands: go test ./internal/cli -run TestReferencePage -update (in cmd). -->\n\n")
	b.WriteString("This page lists every command and flag. `margay COMMAND --help` explains each flag, with its default\nand examples.\n")
	fence(&b, root.Long)
	b.WriteString("\nFlags of every command:\n")
	fence(&b, strings.TrimRight(root.PersistentFlags().FlagUsages(), "\n"))
	b.WriteString("\n## Commands\n\n| Command | Purpose | Flags |\n| --- | --- | --- |\n")
	walk(root, func(cmd *cobra.Command) {
		if cmd == root || cmd.Hidden || cmd.Name() == "help" || cmd.Name() == "completion" {
			return
		}
		usage := "`" + strings.TrimSuffix(strings.TrimPrefix(cmd.UseLine(), "margay "), " [flags]") + "`"
		if len(cmd.Aliases) > 0 {
			usage += " (`" + strings.Join(cmd.Aliases, "`, `") + "`)"
		}
		fmt.Fprintf(&b, "| %s | %s | %s |\n", strings.ReplaceAll(usage, "|", `\|`), cmd.Short, flagNames(cmd))
	})
	return b.String()
}

// flagNames lists the flags that cmd does not inherit, each with its short form.
func flagNames(cmd *cobra.Command) string {
	var names []string
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if f.Hidden || f.Name == "help" {
			return
		}
		name := "`--" + f.Name + "`"
		if f.Shorthand != "" {
			name += "/`-" + f.Shorthand + "`"
		}
		names = append(names, name)
	})
	return strings.Join(names, " ")
}

func fence(b *strings.Builder, text string) {
	b.WriteString("\n```text\n")
	for line := range strings.SplitSeq(text, "\n") {
		b.WriteString(strings.TrimRight(line, " ") + "\n")
	}
	b.WriteString("```\n")
}
