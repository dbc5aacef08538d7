// SPDX-License-Identifier: Apache-2.0

package topicconfig

import (
	"time"

	"margay.dev/wire/control"
)

// Patch returns the request that turns old into next, which is a result of [Table.Apply]. It names
// only the settings that differ.
func Patch(old, next *control.Log) control.LogPatch {
	type span = control.Duration
	p := control.LogPatch{
		Keep:               differing(old.Keep, next.Keep),
		TTL:                differing(span(old.TTL), span(next.TTL)),
		MaxAge:             differing(span(old.MaxAge), span(next.MaxAge)),
		MaxBytes:           differing(old.MaxBytes, next.MaxBytes),
		SegmentBytes:       differing(old.SegmentBytes, next.SegmentBytes),
		SegmentAge:         differing(span(old.SegmentAge), span(next.SegmentAge)),
		TombstoneRetention: differing(span(old.TombstoneRetention), span(next.TombstoneRetention)),
		CompactionLag:      differing(span(old.CompactionLag), span(next.CompactionLag)),
		AppendTimestamps:   differing(old.AppendTimestamps, next.AppendTimestamps),
		KafkaConfigs:       differing(old.KafkaConfigs, next.KafkaConfigs),
		ImportSource:       differing(old.ImportSource, next.ImportSource),
		Tiered:             differing(old.Tiered, next.Tiered),
		LocalMaxAge:        differing(span(old.LocalMaxAge), span(next.LocalMaxAge)),
		LocalMaxBytes:      differing(old.LocalMaxBytes, next.LocalMaxBytes),
	}
	if p.Keep != nil && next.Keep == control.KeepNewest { // an omitted 0 would become Margay's default
		p.TombstoneRetention = new(span(next.TombstoneRetention))
	}
	if p.Tiered != nil { // without an age the log would get Margay's default, and Kafka's is no limit
		p.LocalMaxAge = new(span(next.LocalMaxAge))
	}
	return p
}

func differing[T comparable](old, next T) *T {
	if old == next {
		return nil
	}
	return &next
}

// AddToSpec adds the settings of l that configs select to the request that creates it.
func AddToSpec(spec *control.LogSpec, l *control.Log) {
	p := Patch(&control.Log{}, l)
	spec.TTL, spec.MaxAge, spec.MaxBytes = p.TTL, p.MaxAge, p.MaxBytes
	spec.SegmentBytes, spec.SegmentAge = p.SegmentBytes, p.SegmentAge
	spec.TombstoneRetention, spec.CompactionLag = p.TombstoneRetention, p.CompactionLag
	spec.AppendTimestamps, spec.KafkaConfigs = p.AppendTimestamps, p.KafkaConfigs
	spec.ImportSource = p.ImportSource
	spec.Tiered, spec.LocalMaxAge, spec.LocalMaxBytes = p.Tiered, p.LocalMaxAge, p.LocalMaxBytes
}

// Current returns l with the version and the changeable settings that the control plane reports.
func Current(l control.Log, d *control.LogDocument) control.Log {
	l.Version, l.Replicas, l.Ack, l.MinAck = d.Version, d.Replicas, d.Ack, d.MinAck
	l.Shards, l.FirstShards, l.Partitioner = d.Shards, d.FirstShards, d.Partitioner
	l.Fsync, l.FsyncInterval = d.Fsync, 0
	if d.FsyncInterval != nil {
		l.FsyncInterval = time.Duration(*d.FsyncInterval)
	}
	l.Keep, l.MaxKeys, l.OnFull = d.Keep, d.MaxKeys, d.OnFull
	l.TTL, l.MaxAge, l.MaxBytes = time.Duration(d.TTL), time.Duration(d.MaxAge), d.MaxBytes
	l.SegmentBytes, l.SegmentAge = d.SegmentBytes, time.Duration(d.SegmentAge)
	l.TombstoneRetention, l.CompactionLag = time.Duration(d.TombstoneRetention), time.Duration(d.CompactionLag)
	l.AppendTimestamps, l.KafkaConfigs = d.AppendTimestamps, d.KafkaConfigs
	l.ImportSource = d.ImportSource
	l.Tiered, l.LocalMaxAge, l.LocalMaxBytes = d.Tiered, time.Duration(d.LocalMaxAge), d.LocalMaxBytes
	return l
}

// Stored reports whether the control plane's reply has all the settings of want that configs select.
func Stored(want *control.Log, reply *control.LogDocument) bool {
	have := Current(*want, reply)
	return Patch(&have, want) == control.LogPatch{}
}
