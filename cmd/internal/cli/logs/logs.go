// SPDX-License-Identifier: Apache-2.0

// Package logs implements the commands that streams, caches and queues have in common: they create,
// list, show, change, delete and measure logs.
package logs

import (
	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/family"
	"margay.dev/wire/control"
)

type app struct{ *family.Base }

// Commands returns the package's top-level commands.
func Commands(base *family.Base) []*cobra.Command {
	a := &app{Base: base}
	return []*cobra.Command{
		a.usageCommand(),
		a.lagCommand(),
		a.keyPlacementCommand(),
	}
}

// Subcommands returns create, list, info, update and delete for each preset. A preset's name is also that of
// their parent command.
func Subcommands(base *family.Base) map[string][]*cobra.Command {
	a := &app{Base: base}
	byPreset := map[string][]*cobra.Command{}
	for _, k := range collections() {
		byPreset[k.preset] = a.collectionCommands(k)
	}
	return byPreset
}

func streams() collection {
	return collection{
		preset: control.PresetStream, name: "orders",
		created:    [2]string{"orders --shards 4 --max-age 7d", "metrics --fsync interval --max-bytes 10GiB"},
		changed:    "--max-age 30d",
		oneShard:   "on two cores, one replicated shard takes about 250,000 small records a second, and more shards help only on more brokers or cores",
		boundNames: []string{"MAX AGE", "MAX BYTES"},
		bounds: func(d *control.LogDocument) []string {
			return []string{limit(d.MaxAge), limitBytes(d.MaxBytes)}
		},
	}
}

func caches() collection {
	return collection{
		preset: control.PresetCache, name: "sessions",
		created: [2]string{"sessions --shards 4 --ttl 30m", "flags --max-keys 10000"},
		changed: "--ttl 1h",
		oneShard: "one shard holds about ten million short keys in a broker's default 1 GiB of index, and on two cores takes " +
			"about 30,000 replicated puts a second",
		garbage:    "replaced, deleted and expired values",
		boundNames: []string{"MAX KEYS", "TTL"},
		bounds:     func(d *control.LogDocument) []string { return []string{maxKeys(d), ttl(d)} },
	}
}

func queues() collection {
	return collection{
		preset: control.PresetQueue, name: "emails",
		created: [2]string{"emails --shards 4", "jobs --max-bytes 10GiB"},
		garbage: "settled messages",
		oneShard: "on two cores, one replicated shard takes about 250,000 small messages a second or delivers 270,000, " +
			"and more shards help only on more brokers or cores",
		changed:    "--max-age 30d",
		boundNames: []string{"MAX AGE", "MAX BYTES"},
		bounds: func(d *control.LogDocument) []string {
			return []string{limit(d.MaxAge), limitBytes(d.MaxBytes)}
		},
	}
}

func collections() []collection { return []collection{streams(), caches(), queues()} }
