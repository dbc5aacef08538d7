// SPDX-License-Identifier: Apache-2.0

package clusterstate

import (
	"maps"
	"slices"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

// Reports holds the latest report of each replica that has one. Heartbeats repeat all of them, so a
// lost heartbeat loses nothing. It also decides which changes cannot wait for the next periodic
// heartbeat. The zero value is empty. It is not safe for concurrent use.
type Reports struct {
	byShard map[control.ShardRef]brokerapi.Heartbeat
}

// Set replaces a shard's report, and reports whether a heartbeat should be sent without delay.
func (x *Reports) Set(ref control.ShardRef, r *brokerapi.Heartbeat) (urgent bool) {
	if isEmptyHeartbeat(r) {
		x.Delete(ref) // thousands of healthy shards cost a heartbeat nothing
		return false
	}
	if x.byShard == nil {
		x.byShard = map[control.ShardRef]brokerapi.Heartbeat{}
	}
	old := x.byShard[ref]
	x.byShard[ref] = *r
	return !sameDecisions(&old, r)
}

// Delete removes a shard's report.
func (x *Reports) Delete(ref control.ShardRef) { delete(x.byShard, ref) }

// AppendTo adds all reports to hb, in order of shard.
func (x *Reports) AppendTo(hb *brokerapi.Heartbeat) {
	for _, ref := range slices.SortedFunc(maps.Keys(x.byShard), brokerapi.CompareShards) {
		r := x.byShard[ref]
		hb.Votes = append(hb.Votes, r.Votes...)
		hb.Losses = append(hb.Losses, r.Losses...)
		hb.Degraded = append(hb.Degraded, r.Degraded...)
		hb.Damaged = append(hb.Damaged, r.Damaged...)
		hb.Progress = append(hb.Progress, r.Progress...)
		hb.Deleted = append(hb.Deleted, r.Deleted...)
	}
}

// isEmptyHeartbeat reports whether a shard's report adds nothing to a heartbeat.
func isEmptyHeartbeat(r *brokerapi.Heartbeat) bool {
	return len(r.Votes)+len(r.Losses)+len(r.Degraded)+len(r.Damaged)+len(r.Progress)+len(r.Deleted) == 0
}

// sameDecisions reports whether the control plane would act alike on two reports. Lag and progress
// figures are left out, because they change with every batch.
func sameDecisions(a, b *brokerapi.Heartbeat) bool {
	return slices.Equal(a.Votes, b.Votes) &&
		slices.Equal(a.Losses, b.Losses) &&
		slices.Equal(a.Deleted, b.Deleted) &&
		slices.EqualFunc(a.Damaged, b.Damaged, sameRepair) &&
		slices.EqualFunc(a.Progress, b.Progress, sameStep)
}

// sameStep reports whether two reports differ in their figures at most.
func sameStep(a, b brokerapi.Progress) bool {
	return a.SetVersion == b.SetVersion && a.Adopted == b.Adopted && a.CaughtUp == b.CaughtUp && a.Unchecked == b.Unchecked
}

func sameRepair(a, b brokerapi.Loss) bool { return a.Repairing == b.Repairing }
