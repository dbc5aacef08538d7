// SPDX-License-Identifier: Apache-2.0

package logs

import "margay.dev/wire/control"

func streams() collection {
	return collection{
		preset: control.PresetStream, name: "orders",
		created:    [2]string{"orders --shards 4 --max-age 7d", "metrics --fsync interval --max-bytes 10GiB"},
		changed:    "--max-age 30d",
		boundNames: []string{"MAX AGE", "MAX BYTES"},
		bounds: func(d *control.LogDocument) []string {
			return []string{limit(d.MaxAge), limitBytes(d.MaxBytes)}
		},
	}
}

func caches() collection {
	return collection{
		preset: control.PresetCache, name: "sessions",
		created:    [2]string{"sessions --shards 4 --ttl 30m", "flags --max-keys 10000"},
		changed:    "--ttl 1h",
		garbage:    "replaced, deleted and expired values",
		boundNames: []string{"MAX KEYS", "TTL"},
		bounds:     func(d *control.LogDocument) []string { return []string{maxKeys(d), ttl(d)} },
	}
}

func queues() collection {
	return collection{
		preset: control.PresetQueue, name: "emails",
		created:    [2]string{"emails --shards 4", "jobs --max-bytes 10GiB"},
		garbage:    "settled messages",
		changed:    "--max-age 30d",
		boundNames: []string{"MAX AGE", "MAX BYTES"},
		bounds: func(d *control.LogDocument) []string {
			return []string{limit(d.MaxAge), limitBytes(d.MaxBytes)}
		},
	}
}

func collections() []collection { return []collection{streams(), caches(), queues()} }
