// SPDX-License-Identifier: Apache-2.0

package streams

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"margay.dev/cmd/internal/exit"
)

// encodingKeys gives --key-schema to a command with a repeatable --key, because an encoded key begins with a
// zero byte, which no argument can hold. Each key stands for all its forms. It returns cmd.
func (a *app) encodingKeys(cmd *cobra.Command) *cobra.Command {
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if a.encoders.Keys == nil {
			return run(cmd, args)
		}
		if !cmd.Flags().Changed("key") {
			return exit.Misuse("--key-schema requires a whole key")
		}
		keys := cmd.Flag("key").Value.(pflag.SliceValue)
		var all []string
		for _, key := range keys.GetSlice() {
			forms, err := a.encoders.Keys.Forms(key)
			if err != nil {
				return err
			}
			all = append(all, forms...)
		}
		if err := keys.Replace(all); err != nil {
			return err
		}
		return run(cmd, args)
	}
	return a.encoders.KeysEncodable(cmd)
}
