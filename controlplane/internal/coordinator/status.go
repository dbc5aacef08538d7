// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

// maxUnwell bounds the shards that a status names, and its warnings.
const maxUnwell = 100

// ShardStates returns the states of a shard, worst first.
func ShardStates() []string {
	return []string{
		control.ShardUnavailable, control.ShardElecting, control.ShardOpening, control.ShardUnderReplicated, control.ShardOnline,
	}
}

// Status describes the whole cluster. The verdict also covers the given checks of the instance.
func (c *Coordinator) Status(ctx context.Context, checks ...control.StatusCheck) control.Status {
	out := control.Status{StartedAt: c.started.UTC(), Time: time.Now().UTC(), Verdict: control.Healthy}
	behind := c.behind(ctx)
	c.withClusterState(ctx, func(s *clusterState) {
		checks = slices.Concat(checks, s.confirmationCheck())
		out.Cluster, out.Nodes, out.Shards = s.Meta.Cluster, s.nodes(), s.shardSummary()
		out.Format = formatView{st: s.State, live: s.live, own: c.Formats}.status()
		checks = slices.Concat(checks, s.memberChecks(behind), storeCheck(s.live))
		for _, r := range s.live {
			if r.Status != nil {
				addStatus(&out, r.Status)
				out.Warnings = append(out.Warnings, r.Status.Warnings...)
			}
		}
		if !s.Joined() { // a joined node's instance runs in its broker's process
			out.Instances = instanceStatuses(s.live, time.Now())
			out.Warnings = append(out.Warnings, instanceWarnings(out.Instances)...)
		}
		out.Warnings = slices.Concat(out.Warnings, c.disks.warnings(), s.leaderRackWarnings())
		if out.Tier != nil {
			out.Tier.Partial = s.missesTieredShard()
		}
	})
	slices.SortFunc(out.Warnings, func(a, b control.StatusWarning) int {
		return cmp.Or(cmp.Compare(a.Log, b.Log), cmp.Compare(a.Reason, b.Reason))
	})
	out.Warnings = slices.Compact(out.Warnings) // each broker reports the objects of unknown logs
	out.Warnings = brokerapi.LimitWarnings(out.Warnings)
	var faults []string
	for _, n := range out.Nodes {
		out.Addresses = append(out.Addresses, n.Address)
		if n.Reason != "" {
			faults = append(faults, n.Name+": "+n.Reason)
		}
	}
	if len(out.Nodes) == 0 {
		faults = append(faults, "no broker has registered")
	}
	shards := func(states ...string) (faults []string) {
		for _, state := range states {
			if n := out.Shards.States[state]; n > 0 {
				faults = append(faults, fmt.Sprintf("%d %s", n, state))
			}
		}
		return faults
	}
	out.Checks = slices.Concat(checks, []control.StatusCheck{
		check("brokers", len(out.Nodes) > 0, "", faults),
		check("shards_open", false, "shards: ", shards(control.ShardUnavailable, control.ShardElecting, control.ShardOpening)),
		check("shards_replicated", true, "shards: ", shards(control.ShardUnderReplicated)),
	})
	for _, c := range out.Checks {
		switch {
		case c.OK:
		case !c.Advisory:
			out.Verdict = control.Unhealthy
		case out.Verdict == control.Healthy:
			out.Verdict = control.Degraded
		}
	}
	return out
}

func check(name string, advisory bool, prefix string, faults []string) control.StatusCheck {
	c := control.StatusCheck{Name: name, OK: len(faults) == 0, Advisory: advisory}
	if !c.OK {
		c.Reason = prefix + strings.Join(faults, "; ")
	}
	return c
}

func (s *clusterState) shardSummary() control.StatusShards {
	out := control.StatusShards{States: map[string]int{control.ShardOnline: 0}}
	for _, shard := range s.Shards {
		d := s.shard(shard)
		if out.States[d.State]++; d.State != control.ShardOnline {
			out.Unwell = append(out.Unwell, control.StatusShard{Log: d.Log, Shard: d.Shard, State: d.State, Reason: d.Reason})
		}
	}
	slices.SortFunc(out.Unwell, func(a, b control.StatusShard) int {
		return cmp.Or(compareStates(a.State, b.State), cmp.Compare(a.Log, b.Log), cmp.Compare(a.Shard, b.Shard))
	})
	if len(out.Unwell) > maxUnwell {
		out.Unwell, out.More = out.Unwell[:maxUnwell], len(out.Unwell)-maxUnwell
	}
	return out
}

// missesTieredShard reports whether the brokers' figures for the store leave out a shard.
func (s *clusterState) missesTieredShard() bool {
	for _, shard := range s.Shards {
		if !s.Logs[shard.Log].Tiered {
			continue
		}
		d := s.shard(shard)
		served := d.State == control.ShardOnline || d.State == control.ShardUnderReplicated
		if !served || !s.view.Live(d.Leader) {
			return true
		}
	}
	return false
}

// addStatus adds a broker's usage and counters to the cluster's.
func addStatus(sum, s *control.Status) {
	sum.Shards.Unknown += s.Shards.Unknown
	sum.Disk.FreeBytes += s.Disk.FreeBytes
	sum.Disk.ReserveBytes += s.Disk.ReserveBytes
	sum.Disk.Full = sum.Disk.Full || s.Disk.Full
	sum.Disk.LostEntries += s.Disk.LostEntries
	sum.Disk.LostBytes += s.Disk.LostBytes
	sum.Memory.ResidentBytes += s.Memory.ResidentBytes
	sum.Memory.HeapBytes += s.Memory.HeapBytes
	sum.Memory.LimitBytes += s.Memory.LimitBytes
	sum.Files.Used += s.Files.Used
	sum.Files.Limit += s.Files.Limit
	sum.InFlight.Used += s.InFlight.Used
	sum.InFlight.Limit += s.InFlight.Limit
	sum.Connections += s.Connections
	sum.Subscriptions += s.Subscriptions
	sum.QueuedBytes += s.QueuedBytes
	if s.Tier != nil {
		sum.Tier = cmp.Or(sum.Tier, &control.StatusTier{Store: s.Tier.Store})
		sum.Tier.RemoteBytes += s.Tier.RemoteBytes
		sum.Tier.BacklogBytes += s.Tier.BacklogBytes
		sum.Tier.BacklogAge = max(sum.Tier.BacklogAge, s.Tier.BacklogAge)
	}

	t, u := &sum.Totals, &s.Totals
	t.Publishes += u.Publishes
	t.RecordsIn += u.RecordsIn
	t.BytesIn += u.BytesIn
	t.NotStored += u.NotStored
	t.AckSeconds += u.AckSeconds
	t.Acks += u.Acks
	t.RecordsOut += u.RecordsOut
	t.BytesOut += u.BytesOut
	t.LostRecords += u.LostRecords
	t.Errors += u.Errors
	t.GivenUp += u.GivenUp
	t.Flushes += u.Flushes
	t.Consumed += u.Consumed
	t.CacheReads += u.CacheReads
	t.CPUSeconds += u.CPUSeconds
}

// warningLeaderRack is the [control.StatusWarning.Name] for a leader rack that has no brokers.
const warningLeaderRack = "leader_rack"

// leaderRackWarnings returns a warning for each leader rack without brokers, which is probably a typo.
func (s *clusterState) leaderRackWarnings() (warnings []control.StatusWarning) {
	used := map[string]bool{}
	for _, n := range s.Nodes {
		used[n.Rack] = used[n.Rack] || !n.Draining
	}
	for _, rack := range s.leaderRacks.Racks() {
		if !used[rack] {
			reason := fmt.Sprintf("no broker in rack %q accepts shards, so its logs are led from other racks: "+
				"add a broker with that --rack, or correct --leader-rack (cluster.leader_rack on joined nodes)", rack)
			warnings = append(warnings, control.StatusWarning{Name: warningLeaderRack, Reason: reason})
		}
	}
	return warnings
}
