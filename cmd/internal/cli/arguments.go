// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/exit"
)

// wrongCount matches cobra's errors for a wrong number of arguments, which have no type. It captures the
// lowest permitted number, if the error has one.
var wrongCount = regexp.MustCompile(`^(?:accepts|accepts between|requires at least|accepts at most \d+) ?(\d*)( and \d+)? arg\(s\)`)

// explainArguments replaces an error for a wrong number of arguments by one that names them. It quotes none
// of those that were given, because they may be secrets.
func explainArguments(cmd *cobra.Command, err error) error {
	match := wrongCount.FindStringSubmatch(err.Error())
	if match == nil {
		return err
	}
	least, _ := strconv.Atoi(match[1]) // zero if there is none
	given := cmd.Flags().NArg()
	names := strings.Fields(cmd.Use)[1:]
	usage := strings.Join(append([]string{cmd.CommandPath()}, names...), " ")
	switch {
	case given >= least:
		return fmt.Errorf("too many arguments (%d) for `%s`; put a value with spaces in quotes", given, usage)
	case least <= len(names):
		return fmt.Errorf("missing %s in `%s`", strings.Join(names[given:least], " "), usage)
	}
	return fmt.Errorf("too few arguments for `%s`", usage)
}

// checkTargetFlags refuses an empty flag that says where a command changes something. It probably comes from an
// unset variable, and its default would be another target, such as the current context.
func checkTargetFlags(cmd *cobra.Command) error {
	var names []string
	if cmd.Annotations[command.EffectAnnotation] != "" {
		names = []string{"address", "context", "namespace", "node", "registry", "token"}
	}
	switch cmd.CommandPath() {
	case "margay cluster down", "margay cluster wipe", "margay node recover": // they discard what is in a directory
		names = append(names, "config", "data", "dir")
	}
	for _, name := range names {
		if f := cmd.Flag(name); f != nil && f.Changed && f.Value.String() == "" {
			return exit.Misuse("--%s is empty: give it a value, or omit it for the default", name)
		}
	}
	// The REST client takes version 0 for no condition. In the commands for records, it stands for a missing key.
	ofResource := slices.Contains([]string{"delete", "revoke", "update"}, cmd.Name())
	if f := cmd.Flag("if-version"); ofResource && f != nil && f.Changed && f.Value.String() == "0" {
		return exit.Misuse("--if-version 0: versions start at 1; omit the flag to proceed at any version")
	}
	return nil
}
