// SPDX-License-Identifier: Apache-2.0

package manifest

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// lowers reports whether a limit becomes stricter. Zero or less is no limit.
func lowers[T ~int | ~int64](from, to T) bool {
	return to > 0 && (from <= 0 || to < from)
}

// lossOfLogUpdate describes the effects of a log's new settings that a later change cannot undo. Both
// documents may omit the settings that stay. Adding shards has its own flag for consent.
func lossOfLogUpdate(from, to *control.LogDocument) string {
	var losses []string
	if to.Tiered && !from.Tiered {
		losses = append(losses, "ends gets, lists, watches, conditions and counters on the stream's keys")
	}
	if from.Keep == control.KeepAll && to.Keep == control.KeepNewest {
		losses = append(losses, "deletes every record but the newest of each key")
	}
	if from.Keep == control.KeepAll && to.Keep == control.KeepUnsettled {
		losses = append(losses, "deletes the records that every group has settled")
	}
	if lowers(from.MaxAge, to.MaxAge) {
		losses = append(losses, "deletes the records older than "+to.MaxAge.String())
	}
	// A document that omits these two settings may be of a log that deletes.
	refusesPushes := cmp.Or(to.Keep, from.Keep) == control.KeepUnsettled && cmp.Or(to.OnFull, from.OnFull) == control.OnFullRefuse
	if lowers(from.MaxBytes, to.MaxBytes) && !refusesPushes {
		losses = append(losses, "deletes the oldest records beyond "+exactSize(to.MaxBytes)+" in a shard, "+
			"unless it is a queue that refuses pushes instead")
	}
	if to.OnFull == control.OnFullDropOldest && from.OnFull != to.OnFull {
		losses = append(losses, "deletes the oldest records whenever space runs out")
	}
	if lowers(from.TTL, to.TTL) { // other records have their own TTL
		losses = append(losses, "deletes any records older than "+to.TTL.String()+" that Kafka clients have stored")
	}
	if to.TombstoneRetention < from.TombstoneRetention {
		losses = append(losses, "deletes the tombstones older than "+to.TombstoneRetention.String())
	}
	if to.CompactionLag < from.CompactionLag {
		losses = append(losses, "deletes the replaced records older than "+to.CompactionLag.String())
	}
	if to.Replicas < from.Replicas {
		losses = append(losses, "deletes copies, so that each shard has "+count(to.Replicas, "replica"))
	}
	if to.Unmatched == control.UnmatchedDrop && from.Unmatched != to.Unmatched {
		losses = append(losses, "drops each new message that no group selects")
	}
	if flushesLater(from, to) {
		losses = append(losses, "loses the acknowledged records that are not yet flushed whenever the power fails")
	}
	if to.Ack == control.AckLeader && from.Ack != to.Ack {
		losses = append(losses, "loses the acknowledged records that only the leader has whenever it fails")
	}
	return strings.Join(losses, ", and ")
}

// flushesLater reports whether an acknowledged record can stay unflushed for longer.
func flushesLater(from, to *control.LogDocument) bool {
	switch {
	case to.Fsync == control.FsyncAlways, from.Fsync == control.FsyncNever:
		return false
	case to.Fsync != from.Fsync:
		return true
	case from.FsyncInterval == nil, to.FsyncInterval == nil:
		return false
	}
	return *to.FsyncInterval > *from.FsyncInterval
}

// lossOfGroupUpdate is like [lossOfLogUpdate] for the group with the given name.
func lossOfGroupUpdate(name string, from, to *control.GroupSettings) string {
	life := func(s *control.GroupSettings) control.Duration { return *cmp.Or(s.DeleteAfter, new(control.Duration)) }
	var losses []string
	if lowers(life(from), life(to)) {
		losses = append(losses, "deletes the group "+name+" with its waiting messages and its dead letters "+
			"once it has had no consumer for "+life(to).String())
	}
	if mayNarrow((*batch.KeyFilter)(from.Filter), (*batch.KeyFilter)(to.Filter)) {
		losses = append(losses, "skips any waiting messages of the group "+name+" that its new filter does not select")
	}
	return strings.Join(losses, ", and ")
}

// mayNarrow reports whether a filter may miss a key that its predecessor selects.
func mayNarrow(from, to *batch.KeyFilter) bool {
	switch {
	case to.Len() == 0: // it selects every key
		return false
	case from.Len() == 0:
		return true
	}
	return lacksAny(to.Keys, from.Keys) || lacksAny(to.Prefixes, from.Prefixes) || lacksAny(to.Patterns, from.Patterns)
}

func lacksAny(list, items []string) bool {
	return slices.ContainsFunc(items, func(item string) bool { return !slices.Contains(list, item) })
}

func exactSize(n int64) string {
	best := control.FormatBytes(n)
	for unit, prefix := int64(1e6), "MGT"; prefix != ""; unit, prefix = unit*1000, prefix[1:] {
		s := strconv.FormatFloat(float64(n)/float64(unit), 'f', -1, 64) + prefix[:1] + "B"
		if n >= unit && n%(unit/100) == 0 && len(s) < len(best) {
			best = s
		}
	}
	return best
}

func count(n int, thing string) string {
	if n == 1 {
		return "1 " + thing
	}
	return strconv.Itoa(n) + " " + thing + "s"
}
