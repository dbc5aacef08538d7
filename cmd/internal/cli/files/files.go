// SPDX-License-Identifier: Apache-2.0

// Package files implements `margay log`, which inspects, verifies, repairs and replays a node's log
// files.
package files

import (
	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/family"
	"margay.dev/cmd/internal/cli/records"
	"margay.dev/storage/tier"
)

type app struct {
	*family.Base
	records   *records.Printer
	openStore StoreOpener
}

// Commands returns the package's top-level commands.
func Commands(base *family.Base, records *records.Printer, openStore StoreOpener) []*cobra.Command {
	a := &app{Base: base, records: records, openStore: openStore}
	return []*cobra.Command{a.logCommand()}
}

// StoreOpener returns the object store that a node's configuration file or the environment names. If neither
// names one, it returns nil.
type StoreOpener func(cmd *cobra.Command, configFile string) (tier.Store, error)
