// SPDX-License-Identifier: Apache-2.0

package topicconfig

import (
	"slices"

	"margay.dev/wire/control"
)

// selected returns the settings of a log that a topic's configs select.
func selected() []control.LogSetting {
	names := []string{
		"keep", "ttl", "max_age", "max_bytes", "segment_bytes", "segment_age", "tombstone_retention", "compaction_lag",
		"append_timestamps", "kafka_configs", "import_source", "tiered", "local_max_age", "local_max_bytes",
	}
	return slices.DeleteFunc(control.LogSettings(), func(s control.LogSetting) bool { return !slices.Contains(names, s.Name) })
}

// Patch returns the request that turns old into next, which is a result of [Table.Apply]. It names
// only the settings that differ.
func Patch(old, next *control.Log) control.LogPatch {
	var p control.LogPatch
	for _, s := range selected() {
		if value := s.Get(next); value != s.Get(old) {
			s.Set(&p, value)
		}
	}
	if p.Keep != nil && next.Keep == control.KeepNewest { // an omitted 0 would become Margay's default
		p.TombstoneRetention = new(control.Duration(next.TombstoneRetention))
	}
	if p.Tiered != nil { // without an age the log would get Margay's default, and Kafka's is no limit
		p.LocalMaxAge = new(control.Duration(next.LocalMaxAge))
	}
	return p
}

// AddToSpec adds the settings of l that configs select to the request that creates it.
func AddToSpec(spec *control.LogSpec, l *control.Log) {
	p := Patch(&control.Log{}, l)
	p.Keep = spec.Keep // the topic's preset decides it
	for _, s := range selected() {
		s.Set(spec, s.Get(&p))
	}
}

// Current returns l with the version and the settings that the control plane reports.
func Current(l control.Log, d *control.LogDocument) control.Log {
	l.Version, l.FirstShards = d.Version, d.FirstShards
	for _, s := range control.LogSettings() {
		s.Set(&l, s.Get(d))
	}
	return l
}

// Stored reports whether the control plane's reply has all the settings of want that configs select.
func Stored(want *control.Log, reply *control.LogDocument) bool {
	have := Current(*want, reply)
	return Patch(&have, want) == control.LogPatch{}
}
