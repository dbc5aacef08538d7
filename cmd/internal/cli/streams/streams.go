// SPDX-License-Identifier: Apache-2.0

// Package streams implements the commands that publish to streams, read them and trim them. Package
// logs has those that create, change and delete a stream.
package streams

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/family"
	"margay.dev/cmd/internal/cli/publish"
	"margay.dev/cmd/internal/cli/records"
	"margay.dev/cmd/internal/cli/registries"
	"margay.dev/cmd/internal/exit"
	"margay.dev/wire/control"
)

type app struct {
	*family.Base
	records  *records.Printer
	encoders *registries.Schemas
	source   *publish.Source
}

// Commands returns the package's top-level commands.
func Commands(base *family.Base, records *records.Printer, encoders *registries.Schemas, source *publish.Source) []*cobra.Command {
	a := &app{Base: base, records: records, encoders: encoders, source: source}
	return []*cobra.Command{
		a.streamCommand(),
		encoders.Encodable(a.pubCommand()),
		records.Decodable(a.encodingKeys(a.subCommand())),
		a.trimCommand(),
	}
}

func (a *app) streamCommand() *cobra.Command {
	return command.ParentOf(&cobra.Command{
		Use:   "stream",
		Short: "Create, list, change and delete streams",
		Long: `A stream is a log of records that subscribers read live or replay. Refer to it as NAME,
NAMESPACE/NAME or TENANT/NAMESPACE/NAME; omitted parts come from the context.
Names are ` + control.NameRule + `.`,
		Example: command.Examples("stream", "create orders --shards 4", "list"),
	}, a.streamCursorsCommand(), a.streamCursorDeleteCommand(), a.streamCursorSkipLostCommand())
}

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
