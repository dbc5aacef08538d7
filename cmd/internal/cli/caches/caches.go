// SPDX-License-Identifier: Apache-2.0

// Package caches implements the commands that read, write, watch and lock a cache's keys. Package
// logs has those that create, change and delete a cache.
package caches

import (
	"math"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/family"
	"margay.dev/cmd/internal/cli/publish"
	"margay.dev/cmd/internal/cli/records"
	"margay.dev/cmd/internal/cli/registries"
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

func (a *app) cacheCommand() *cobra.Command {
	return command.ParentOf(&cobra.Command{
		Use:   "cache",
		Short: "Create, list, change and delete caches, and list their keys",
		Long: `A cache is a log that keeps the newest record of each key. Refer to it as NAME, NAMESPACE/NAME or
TENANT/NAMESPACE/NAME; omitted parts come from the context. A name is unique among the streams,
caches and queues of its namespace.
Names are ` + control.NameRule + `.

To read and write keys, use margay put, get, del, incr, touch, watch and cache keys.`,
		Example: command.Examples("cache", "create sessions --ttl 30m", "list"),
	}, a.cacheKeysCommand())
}
