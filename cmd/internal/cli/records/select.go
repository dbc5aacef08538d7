// SPDX-License-Identifier: Apache-2.0

package records

import (
	"github.com/spf13/cobra"

	"margay.dev/client"
	"margay.dev/cmd/internal/exit"
)

// SelectFlags select keys. If none is set, all keys are selected.
type SelectFlags struct{ Key, prefix, pattern string }

// Selectors returns the selector of the flag that was given, if any. Several are a usage error.
func (f *SelectFlags) Selectors(given func(flag string) bool) ([]client.Selector, error) {
	var all []client.Selector
	if given("key") {
		all = append(all, client.Key(f.Key))
	}
	if given("prefix") {
		all = append(all, client.Prefix(f.prefix))
	}
	if given("pattern") {
		all = append(all, client.Pattern(f.pattern))
	}
	if len(all) > 1 {
		return nil, exit.Misuse("use only one of --key, --prefix and --pattern")
	}
	return all, nil
}

// Define adds --prefix and --pattern, and --key if one is true.
func (f *SelectFlags) Define(cmd *cobra.Command, one bool) {
	if one {
		cmd.Flags().StringVar(&f.Key, "key", "", "only this key")
	}
	cmd.Flags().StringVar(&f.prefix, "prefix", "", "only keys with this prefix")
	cmd.Flags().StringVar(&f.pattern, "pattern", "", `only keys that match this topic pattern: "+" matches one level, a final "#" all the rest`)
}
