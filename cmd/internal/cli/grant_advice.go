// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/exit"
	"margay.dev/wire/code"
)

// adviseGrant names the one right that a command needs, if the key has none on the log. The broker then
// refuses the lookup, which does not tell it what the command would have asked next.
func adviseGrant(cmd *cobra.Command, err error, r *exit.Report) {
	if !errors.Is(err, code.NoGrant) {
		return
	}
	var right string
	switch strings.TrimPrefix(cmd.CommandPath(), "margay ") {
	case "sub":
		right = "subscribe on the log"
	case "get", "watch":
		right = "read on a cache, or subscribe on a stream"
	case "consume", "work":
		right = "consume on the log"
	case "pub", "push", "call":
		right = "publish on the log"
	case "lock":
		right = "write and read on the cache"
	case "trim", "queue purge":
		right = "manage on the log"
	default:
		return
	}
	r.Do = "use a key that grants " + right
}
