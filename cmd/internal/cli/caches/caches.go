// SPDX-License-Identifier: Apache-2.0

// Package caches implements the commands that read, write, watch and lock a cache's keys. Package
// logs has those that create, change and delete a cache.
package caches

import (
	"math"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/family"
	"margay.dev/cmd/internal/cli/publish"
	"margay.dev/cmd/internal/cli/records"
	"margay.dev/cmd/internal/cli/registries"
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
		a.cacheCommand(),
		encoders.Encodable(a.putCommand()),
		records.Decodable(encoders.KeysEncodable(a.getCommand())),
		a.namingKeys(a.delCommand(), math.MaxInt),
		a.namingKeys(a.incrCommand(), 1),
		a.namingKeys(a.touchCommand(), 1),
		records.Decodable(a.namingKeys(a.watchCommand(), 0)),
		a.lockCommand(),
	}
}
