// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// measuredCluster is a [clusterState] with the result of one round of measurements.
type measuredCluster struct {
	*clusterState
	known *measured
	round uint64
}

// usageSum sums the figures of some shards.
type usageSum struct {
	shards, measured, current, withKeys          int
	bytes, liveBytes, records, keys, depth, dead int64
	unmatched, dropped, skipped                  int64
	rates                                        [4]float64
	scattered, tiered, sparse                    bool
	depthIsUpperBound, unmatchedIsEstimate       bool
	remoteBytes, backlogBytes                    int64
	oldest                                       time.Time
	cause                                        string // why the first shard that is not current did not report
	conditions                                   []control.LogCondition
}

func (t *usageSum) addConditions(u *brokerapi.ShardUsage) {
	for _, c := range u.Conditions {
		i := slices.IndexFunc(t.conditions, func(x control.LogCondition) bool { return x.Name == c.Name })
		if i < 0 {
			i = len(t.conditions)
			t.conditions = append(t.conditions, control.LogCondition{Name: c.Name, Reason: c.Reason})
		}
		t.conditions[i].Shards = append(t.conditions[i].Shards, u.Shard.Shard)
	}
}

// addLog adds a log to t. It calls each, which may be nil, for the shards that have figures.
func (s *measuredCluster) addLog(t *usageSum, id batch.LogID, each func(*brokerapi.ShardUsage)) {
	first := s.known.shards[control.ShardRef{Log: id}].ShardUsage
	for shard := range s.ShardsOf(id) {
		t.shards++
		u, ok := s.known.shards[shard.Ref()]
		if u.round >= s.round {
			t.current++
		} else if t.cause == "" {
			t.cause = s.whyUnmeasured(shard)
		}
		if !ok {
			continue
		}
		if t.measured++; t.oldest.IsZero() || u.received.Before(t.oldest) {
			t.oldest = u.received
		}
		t.bytes, t.liveBytes = t.bytes+u.Bytes, t.liveBytes+u.LiveBytes
		t.records, t.depth, t.dead = t.records+u.Records(), t.depth+u.Depth, t.dead+u.Dead
		t.unmatched += u.Unmatched
		t.dropped += u.Dropped
		t.depthIsUpperBound = t.depthIsUpperBound || u.Unrouted || u.Expiring || u.Sparse
		t.unmatchedIsEstimate = t.unmatchedIsEstimate || u.Recounting
		t.skipped = max(t.skipped, u.Skipped) // a sum would pass 2^53 after a restore of six shards
		t.sparse = t.sparse || u.Sparse
		t.scattered = t.scattered || u.Scattered
		t.remoteBytes, t.backlogBytes = t.remoteBytes+u.RemoteBytes, t.backlogBytes+u.BacklogBytes
		if u.Keys != nil {
			t.keys, t.withKeys = t.keys+*u.Keys, t.withKeys+1
		}
		t.addConditions(u.ShardUsage)
		if each != nil {
			each(u.WithUnopened(first))
		}
	}
	l := s.Logs[id]
	t.tiered = t.tiered || l.Tiered
	name := l.FullName()
	for _, r := range s.known.brokers {
		if r.round >= s.round {
			for i, rate := range r.Rates[name] {
				t.rates[i] += rate
			}
		}
	}
}

func (s *measuredCluster) whyUnmeasured(shard store.Shard) string {
	d := s.shard(shard)
	leader, up := s.live[d.Leader]
	switch {
	case d.State != control.ShardOnline && d.State != control.ShardUnderReplicated:
		return fmt.Sprintf("shard %d of %s is %s", d.Shard, d.Log, d.State)
	case up && !leader.Measures:
		return fmt.Sprintf("the leader of shard %d of %s runs a release that does not report usage", d.Shard, d.Log)
	}
	return fmt.Sprintf("the leader of shard %d of %s did not respond in time", d.Shard, d.Log)
}

func (t *usageSum) measurement() control.Measurement {
	m := control.Measurement{State: control.UsageStale, MeasuredAt: t.oldest.UTC(), Reason: t.cause}
	switch {
	case t.current == t.shards:
		m.State = control.UsageCurrent
	case t.measured == 0:
		m.State = control.UsageUnknown
	case t.measured < t.shards:
		m.State = control.UsagePartial
	}
	if missing := t.shards - t.current; missing > 1 {
		m.Reason = fmt.Sprintf("%d of %d shards did not report: %s", missing, t.shards, t.cause)
	}
	return m
}

func (t *usageSum) logUsage(preset string) *control.LogUsage {
	u := &control.LogUsage{Measurement: t.measurement()}
	if u.State == control.UsageUnknown {
		return u
	}
	u.Bytes, u.LiveBytes, u.Records = new(t.bytes), new(t.liveBytes), new(t.records)
	u.Scattered = t.scattered
	u.Conditions = t.conditions
	u.SkippedOffsets = t.skipped
	u.RecordsIsUpperBound = t.sparse
	if t.tiered || t.remoteBytes > 0 { // a restored catalog may not know that the log is tiered
		u.RemoteBytes, u.BacklogBytes = new(t.remoteBytes), new(t.backlogBytes)
	}
	if preset == control.PresetCache && t.withKeys == t.measured && !t.scattered { // or a key counts in several shards
		u.Keys = new(t.keys)
	}
	if preset == control.PresetQueue {
		u.Depth, u.Dead = new(t.depth), new(t.dead)
		u.Unmatched = t.unmatched
		u.Dropped = t.dropped
		u.DepthIsUpperBound = t.depthIsUpperBound
		u.UnmatchedIsEstimate = t.unmatchedIsEstimate
	}
	if t.current > 0 || t.shards == 0 {
		u.Rates = &control.LogRates{BytesIn: t.rates[0], RecordsIn: t.rates[1], BytesOut: t.rates[2], RecordsOut: t.rates[3]}
	}
	return u
}

// MeasureLogs is like [Coordinator.FindLogs], and adds each log's usage.
func (c *Coordinator) MeasureLogs(ctx context.Context, q catalog.Query, w catalog.Window) (logs []control.LogSummary, total int) {
	selected, total := c.selectLogs(ctx, q, w)
	c.measure(ctx, selected, func(s *measuredCluster) {
		for l := range s.remaining(selected) {
			logs = append(logs, s.measuredSummary(l))
		}
	})
	return logs, total
}

// measuredSummary describes a log with its usage.
func (s *measuredCluster) measuredSummary(l brokerapi.OrderedLog) control.LogSummary {
	var t usageSum
	s.addLog(&t, l.ID, nil)
	d := s.summary(l)
	d.Usage = t.logUsage(d.Preset)
	return d
}

// MeasureConsumers returns the groups and durable subscriptions of the selected logs, in no particular
// order. Incomplete names the logs that may have more, in order.
func (c *Coordinator) MeasureConsumers(ctx context.Context, q catalog.Query) (all []control.ConsumerLag, incomplete []string) {
	selected, _ := c.selectLogs(ctx, q, catalog.Window{})
	c.measure(ctx, selected, func(s *measuredCluster) { all, incomplete = s.allConsumers(selected) })
	return all, incomplete
}

func (s *measuredCluster) allConsumers(selected []brokerapi.OrderedLog) (all []control.ConsumerLag, incomplete []string) {
	for l := range s.remaining(selected) {
		found, complete := s.consumers(l.ID, control.ConsumerLag{Log: l.Name, Preset: s.Logs[l.ID].Preset})
		all = append(all, found...)
		if !complete {
			incomplete = append(incomplete, l.Name)
		}
	}
	return all, incomplete
}

// consumers sums each consumer over the shards of a log, starting from a copy of blank.
func (s *measuredCluster) consumers(id batch.LogID, blank control.ConsumerLag) (all []control.ConsumerLag, complete bool) {
	var t usageSum
	index, truncated := map[[2]string]int{}, false
	s.addLog(&t, id, func(u *brokerapi.ShardUsage) {
		truncated = truncated || u.Truncated
		for _, x := range u.Consumers {
			i, ok := index[[2]string{x.Kind, x.Name}]
			if !ok {
				i, index[[2]string{x.Kind, x.Name}] = len(all), len(all)
				blank.Kind, blank.Name = x.Kind, x.Name
				all = append(all, blank)
			}
			sum := &all[i]
			sum.Lag, sum.InFlight, sum.Delayed, sum.Dead = sum.Lag+x.Lag, sum.InFlight+x.InFlight, sum.Delayed+x.Delayed, sum.Dead+x.Dead
			sum.Active, sum.Paused = sum.Active || x.Active, sum.Paused || x.Paused
			sum.Lost += x.Lost
			sum.Throttled = sum.Throttled || x.Throttled
			sum.LagIsUpperBound = sum.LagIsUpperBound || x.Unrouted || x.Expiring || x.Sparse
			sum.DelayedIsLowerBound = sum.DelayedIsLowerBound || x.Uncounted
			if x.Updated.After(sum.Updated) {
				sum.Updated = x.Updated
			}
		}
	})
	m := t.measurement()
	if truncated {
		m.State, m.Reason = control.UsagePartial, cmp.Or(m.Reason, "a broker has too many consumers to report them all")
	}
	for i := range all {
		all[i].Measurement = m
	}
	return all, m.State == control.UsageCurrent
}

// MeasureQuota returns the usage of a log, or of a tenant if target has no name. It does not set the
// limits.
func (c *Coordinator) MeasureQuota(ctx context.Context, target catalog.Name) (out control.QuotaUsage) {
	q := catalog.Query{Class: catalog.WithSystem, Prefix: target.Tenant + "/"}
	if target.Name != "" {
		q.Log = target.String()
	}
	selected, _ := c.selectLogs(ctx, q, catalog.Window{})
	c.measure(ctx, selected, func(s *measuredCluster) {
		var t usageSum
		var logs int64
		for l := range s.remaining(selected) {
			s.addLog(&t, l.ID, nil)
			logs++
		}
		u := t.logUsage("")
		out.Measurement, out.Used.StoredBytes = u.Measurement, u.LiveBytes
		if r, used := u.Rates, &out.Used; r != nil {
			roundUp := func(rate float64) *int64 { return new(int64(math.Ceil(rate))) }
			used.BytesIn, used.RecordsIn = roundUp(r.BytesIn), roundUp(r.RecordsIn)
			used.BytesOut, used.RecordsOut = roundUp(r.BytesOut), roundUp(r.RecordsOut)
		}
		if target.Name == "" {
			out.Used.Logs, out.Used.Connections = &logs, s.connections(target.Tenant)
		}
	})
	return out
}

// connections counts a tenant's connections. It returns nil if a broker that is up did not report.
func (s *measuredCluster) connections(tenant string) *int64 {
	if len(s.live) == 0 {
		return nil
	}
	var n int64
	for node := range s.live {
		if !s.known.hasReported(node, s.round) {
			return nil
		}
		n += s.known.brokers[node].Connections[tenant]
	}
	return &n
}
