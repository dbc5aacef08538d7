// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"slices"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/access"
	"margay.dev/cmd/internal/cli/caches"
	"margay.dev/cmd/internal/cli/contextcmd"
	"margay.dev/cmd/internal/cli/debug"
	"margay.dev/cmd/internal/cli/family"
	"margay.dev/cmd/internal/cli/files"
	"margay.dev/cmd/internal/cli/kafka"
	"margay.dev/cmd/internal/cli/logs"
	"margay.dev/cmd/internal/cli/manifests"
	"margay.dev/cmd/internal/cli/operate"
	"margay.dev/cmd/internal/cli/outbox"
	"margay.dev/cmd/internal/cli/processors"
	"margay.dev/cmd/internal/cli/publish"
	"margay.dev/cmd/internal/cli/queues"
	"margay.dev/cmd/internal/cli/records"
	"margay.dev/cmd/internal/cli/registries"
	"margay.dev/cmd/internal/cli/rig"
	"margay.dev/cmd/internal/cli/schema"
	"margay.dev/cmd/internal/cli/server"
	"margay.dev/cmd/internal/cli/streams"
	"margay.dev/cmd/internal/cli/tier"
)

// recordFamily returns the commands of a family that reads and writes records.
type recordFamily func(*family.Base, *records.Printer, *registries.Schemas, *publish.Source) []*cobra.Command

// addFamilies adds the commands of each family to root, and passes each the shared parts that it uses.
//
// If first, the first argument, names a command for records, such as get, it adds no further families.
// Scripts run those in loops, and building all the others takes about a tenth of their time.
func (a *app) addFamilies(root *cobra.Command, first string) {
	base := a.Base
	opener := registries.NewOpener(a.Conn, a.Global, a.Process.Getenv)
	printer := records.NewPrinter(a.Terminal, opener)
	encoders := registries.NewSchemas(a.Terminal, opener)
	source := publish.NewSource(a.Terminal, encoders)

	for _, commands := range []recordFamily{caches.Commands, streams.Commands, queues.Commands} {
		root.AddCommand(commands(base, printer, encoders, source)...)
		// A command with subcommands may get more of them from another family.
		if slices.ContainsFunc(root.Commands(), func(cmd *cobra.Command) bool { return cmd.Name() == first && !cmd.HasSubCommands() }) {
			return
		}
	}
	root.AddCommand(logs.Commands(base)...)
	root.AddCommand(processors.Commands(base)...)
	root.AddCommand(outbox.Commands(base)...)
	root.AddCommand(schema.Commands(base, opener)...)
	root.AddCommand(kafka.Commands(base)...)
	root.AddCommand(access.Commands(base)...)
	root.AddCommand(manifests.Commands(base)...)
	root.AddCommand(contextcmd.Commands(base, opener)...)
	root.AddCommand(operate.Commands(base)...)
	root.AddCommand(tier.Commands(base)...)
	root.AddCommand(debug.Commands(base)...)
	root.AddCommand(files.Commands(base, printer, server.StoreOpener(base))...)
	root.AddCommand(server.Commands(base)...)
	root.AddCommand(rig.Commands(base)...)

	// These subcommands belong to another family than their parents, and families do not import each other.
	for preset, subcommands := range logs.Subcommands(base) {
		child(root, preset).AddCommand(subcommands...)
	}
	child(root, "node").AddCommand(server.RecoverCommand(base))
	child(root, "standby").AddCommand(operate.StandbyCommands(base)...)
}

// child returns the subcommand of that name. It panics if there is none, which any test would show.
func child(parent *cobra.Command, name string) *cobra.Command {
	all := parent.Commands()
	return all[slices.IndexFunc(all, func(cmd *cobra.Command) bool { return cmd.Name() == name })]
}
