// SPDX-License-Identifier: Apache-2.0

package command

import "github.com/spf13/pflag"

// Given returns a pointer to value if the flag was given, and otherwise nil.
func Given[T any](flags *pflag.FlagSet, name string, value T) *T {
	if !flags.Changed(name) {
		return nil
	}
	return &value
}

// MoveKeysHelp is the help of --move-keys, in every command that can add shards.
const MoveKeysHelp = "consent to more shards: a key's order does not hold across the change, and conditions, counters and " +
	"watches stop working"
