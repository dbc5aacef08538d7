// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

var update = flag.Bool("update", false, "regenerate docs/reference/cli.md")

// The reference page has the rules that all commands share, and lists the top-level commands by task.
func TestReferencePage(t *testing.T) {
	_ = os.Getenv("MARGAY_TEST_RUN") // prevents caching: Go does not see files outside the module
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
	b.WriteString("`margay COMMAND --help` gives a command's subcommands, flags, defaults and examples.\n")
	fence(&b, root.Long)
	b.WriteString("\nFlags of every command:\n")
	fence(&b, strings.TrimRight(root.PersistentFlags().FlagUsages(), "\n"))
	b.WriteString("\n## Commands\n\n")
	for _, g := range helpGroups {
		fmt.Fprintf(&b, "- **%s** `%s`\n", g.title, strings.Join(strings.Fields(g.commands), "`, `"))
	}
	return b.String()
}

func isListed(cmd *cobra.Command) bool {
	return !cmd.Hidden && cmd.Name() != "help" && cmd.Name() != "completion"
}

// Scripts depend on the names of commands, aliases and flags. testdata/names.txt lists them all, and
// -update does not rewrite it, so a name cannot disappear unnoticed.
func TestNamesStayValid(t *testing.T) {
	text, err := os.ReadFile(filepath.Join("testdata", "names.txt"))
	if err != nil {
		t.Fatal(err)
	}
	pinned := map[string][]string{}
	for line := range strings.Lines(string(text)) {
		if !strings.HasPrefix(line, "#") {
			path, names, _ := strings.Cut(line, ":")
			pinned[path] = strings.Fields(names)
		}
	}
	walk(newRoot(), func(cmd *cobra.Command) {
		path := cmd.CommandPath()
		want, ok := pinned[path]
		delete(pinned, path)
		if !ok && !isListed(cmd) {
			return
		}
		got := aliasesAndFlags(cmd)
		slices.Sort(want)
		if !ok || !slices.Equal(got, want) {
			t.Errorf("%s has %q, but testdata/names.txt lists %q: add new names there, and remove none", path, got, want)
		}
	})
	for path := range pinned {
		t.Errorf("%s no longer exists", path)
	}
}

// aliasesAndFlags returns the aliases of cmd and the visible flags that it does not inherit, sorted.
func aliasesAndFlags(cmd *cobra.Command) []string {
	names := slices.Clone(cmd.Aliases)
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if f.Hidden || f.Name == "help" {
			return
		}
		names = append(names, "--"+f.Name)
		if f.Shorthand != "" {
			names = append(names, "-"+f.Shorthand)
		}
	})
	slices.Sort(names)
	return names
}

func fence(b *strings.Builder, text string) {
	b.WriteString("\n```text\n")
	for line := range strings.SplitSeq(text, "\n") {
		b.WriteString(strings.TrimRight(line, " ") + "\n")
	}
	b.WriteString("```\n")
}
