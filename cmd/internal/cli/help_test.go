// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
)

func walk(cmd *cobra.Command, visit func(*cobra.Command)) {
	visit(cmd)
	for _, sub := range cmd.Commands() {
		walk(sub, visit)
	}
}

func examples(cmd *cobra.Command) []string {
	var all []string
	for line := range strings.Lines(cmd.Example) {
		if line = strings.TrimSpace(line); line != "" {
			all = append(all, line)
		}
	}
	return all
}

func newRoot() *cobra.Command {
	return newApp(&command.Process{Getenv: func(string) string { return "" }}).root()
}

// Each command's help has a one-line summary and two examples, and the examples parse.
func TestHelp(t *testing.T) {
	walk(newRoot(), func(cmd *cobra.Command) {
		path := cmd.CommandPath()
		if cmd.Short == "" || len(examples(cmd)) < 2 {
			t.Errorf("%s: summary %q and %d examples, want a summary and at least two examples", path, cmd.Short, len(examples(cmd)))
		}
		for _, line := range examples(cmd) {
			checkExample(t, path, line)
		}
	})
}

// shellWord matches a word, in which single quotes may enclose spaces.
var shellWord = regexp.MustCompile(`(?:'[^']*'|[^\s'])+`)

func checkExample(t *testing.T, path, line string) {
	t.Helper()
	command, _, _ := strings.Cut(line, " <")
	args := shellWord.FindAllString(command, -1)[1:]
	for i := range args {
		args[i] = strings.ReplaceAll(args[i], "'", "")
	}
	root := newRoot()
	cmd, rest, err := root.Find(args)
	if err == nil && path != "margay" && cmd.CommandPath() != path && cmd.Parent().CommandPath() != path {
		t.Errorf("%s: the example %q shows another command", path, line)
	}
	if err == nil {
		err = cmd.ParseFlags(rest)
	}
	if err == nil {
		err = cmd.ValidateArgs(cmd.Flags().Args())
	}
	if err != nil {
		t.Errorf("%s: the example %q does not parse: %v", path, line, err)
	}
}

func TestEveryCommandHasTheCommonFlags(t *testing.T) {
	walk(newRoot(), func(cmd *cobra.Command) {
		for _, name := range []string{"output", "context", "address", "token", "ca", "timeout"} {
			if cmd.Flag(name) == nil && cmd.InheritedFlags().Lookup(name) == nil {
				t.Errorf("%s has no --%s", cmd.CommandPath(), name)
			}
		}
	})
}

func TestAliases(t *testing.T) {
	for alias, path := range map[string]string{
		"stream ls": "margay stream list", "stream rm": "margay stream delete", "stream add": "margay stream create",
		"queue ls": "margay queue list", "queue rm": "margay queue delete", "queue add": "margay queue create",
		"group ls": "margay group list", "group rm": "margay group delete", "group add": "margay group create",
		"deadletter ls": "margay deadletter list",
		"cache ls":      "margay cache list", "cache rm": "margay cache delete", "cache add": "margay cache create",
		"context ls": "margay context list", "context rm": "margay context delete",
	} {
		cmd, _, err := newRoot().Find(strings.Fields(alias))
		if err != nil || cmd.CommandPath() != path {
			t.Errorf("%s is %s, %v; want %s", alias, cmd.CommandPath(), err, path)
		}
	}
}

func TestRootHelpGroupsEveryCommand(t *testing.T) {
	var help strings.Builder
	root := newRoot()
	root.SetOut(&help)
	root.SetArgs([]string{"--help"})
	if err := root.Execute(); err != nil {
		t.Fatal(err)
	}
	if strings.Contains(help.String(), "Additional Commands:") {
		t.Errorf("a command has no group; see helpGroups:\n%s", &help)
	}
}

func TestHelpShowsSwitchesWithoutValues(t *testing.T) {
	for _, args := range [][]string{{"--help"}, {"stream", "delete", "--help"}, {"help", "queue", "purge"}} {
		var help strings.Builder
		root := newRoot()
		root.SetOut(&help)
		root.SetArgs(args)
		if err := root.Execute(); err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(help.String(), "--help  ") || strings.Contains(help.String(), "[=true") {
			t.Errorf("margay %s:\n%s", strings.Join(args, " "), &help)
		}
	}
}

// A run builds only some families if its command needs no others.
func TestChosenCommandIsTheSameAsInTheWholeTree(t *testing.T) {
	unset := func(string) string { return "" }
	whole := newApp(&command.Process{Getenv: unset}).root()
	for _, want := range whole.Commands() {
		root := newApp(&command.Process{Getenv: unset, Args: []string{want.Name()}}).root()
		if got := child(root, want.Name()); got.UsageString() != want.UsageString() {
			t.Errorf("%s has the usage\n%s\nwant\n%s", want.Name(), got.UsageString(), want.UsageString())
		}
		if built := len(root.Commands()); want.Name() == "get" && built > len(whole.Commands())/3 {
			t.Errorf("get builds %d commands", built)
		}
	}
}
