// SPDX-License-Identifier: Apache-2.0

package leader

import (
	"context"
	"time"

	"margay.dev/broker/group"
	"margay.dev/broker/shard"
	"margay.dev/internal/brokerapi"
	"margay.dev/storage"
	"margay.dev/wire"
	"margay.dev/wire/control"
)

// Usage measures the shard and its consumers, except whether a cursor is held, and the conditions. It waits
// for the shard's loop only if the shard is a queue, was added, or has consumers. It fails if the lease has lapsed.
func (s *Shard) Usage(ctx context.Context) (brokerapi.ShardUsage, error) {
	v := s.View()
	u := brokerapi.ShardUsage{Shard: s.Ref, Earliest: v.Start.Offset, Latest: v.Ceiling, Scattered: v.Placement.Scattered()}
	if log := s.log.Load(); log != nil {
		u.Bytes = segmentBytes(log)
	}
	holes := s.Holes()
	u.Skipped = int64(u.Latest - min(u.Earliest, u.Latest) - holes.Outside(u.Earliest, u.Latest))
	u.Sparse = v.MayHaveUnlistedSkips(u.Earliest)
	if v.Tiered() {
		u.RemoteBytes, u.BacklogBytes = v.Manifest.Bytes, s.backlog(&v).Bytes
	}
	if s.cfg.KeepNewest && v.Keys != nil {
		u.Keys = new(int64(v.Keys.LenWithout(wire.ProcessorPrefix)))
	}
	u.Processor = s.Processor()
	var err error
	if u.LiveBytes, err = s.LiveBytes(ctx); err != nil {
		return u, err
	}
	firstShards := s.describer.Settings.Load().FirstShards
	added := firstShards > 0 && int(s.Ref.Shard) >= firstShards
	if !s.cfg.KeepUnsettled && v.Cursors+v.Groups == 0 && !added && !s.NeedsExamination() {
		if lapsed := s.CheckLease(); lapsed != nil {
			return u, lapsed
		}
		return u, nil
	}
	err = s.Ask(ctx, func(c *shard.Core) {
		c.CountAt(s.Now(), func() {
			readers := s.newLagCount(c, holes)
			u.Consumers = append(readers.ofCursors(s.Now()), groupsOf(c)...)
			if added {
				u.Unopened = new(readers.unopened())
				u.Adopts = s.cfg.KeepUnsettled
			}
			u.Progress = true
			if s.cfg.KeepUnsettled {
				addQueueFigures(&u, c)
			}
		})
		maxUnsettled := shard.UnknownBytes
		if !v.Tiered() && c.View().Mark == v.Mark { // LiveBytes has just counted them
			maxUnsettled = u.LiveBytes
		}
		s.examine(c, maxUnsettled)
	})
	if err != nil {
		return brokerapi.ShardUsage{}, err // the loop may still write to u
	}
	return u, nil
}

// addQueueFigures sets the figures of a queue in u, which must have its consumers.
func addQueueFigures(u *brokerapi.ShardUsage, c *shard.Core) {
	u.Depth = int64(c.Depth())
	u.Unmatched = int64(c.Unmatched())
	u.Dropped = int64(c.Dropped())
	u.Recounting = !c.UnmatchedExact()
	for _, x := range u.Consumers {
		u.Dead += x.Dead
		u.Unrouted = u.Unrouted || x.Unrouted
		u.Expiring = u.Expiring || x.Expiring
	}
}

func groupsOf(c *shard.Core) (all []brokerapi.ConsumerUsage) {
	v := c.View()
	for _, g := range c.GroupInfos() {
		u := brokerapi.ConsumerUsage{
			Name: g.Name, Kind: control.ConsumerGroup, Lag: int64(g.Ready + g.InFlight + g.Delayed), Active: len(g.Consumers) > 0,
			InFlight: int64(g.InFlight), Delayed: int64(g.Delayed), Dead: int64(g.Dead), Paused: g.Settings.Paused,
			Unrouted: g.Unrouted, Expiring: g.Expiring, Uncounted: g.Uncounted, Sparse: g.Sparse,
		}
		u.Generation = v.Generation
		u.Filtered = g.Settings.Filter != nil
		addProgress(&u, &g, c.OldestClaim(g.Name))
		all = append(all, u)
	}
	return all
}

// addProgress sets the figures by which the control plane tells whether a group is stuck.
func addProgress(u *brokerapi.ConsumerUsage, g *group.Info, oldestClaim uint64) {
	u.Done = g.Totals.Acked
	u.Failed = g.Totals.Attempts
	u.DeadTotal = g.Totals.Dead
	u.AtDeadLimit = g.Held == group.HeldDead
	u.KeysFillMemory = g.Held == group.HeldKeys
	u.Retrying = g.Retrying
	awaitsRetry := g.Settings.OrderByKey && g.Delayed > 0 && g.InFlight == 0
	u.Throttled = g.Throttled
	u.HeldBack = g.Throttled || awaitsRetry
	if oldestClaim != 0 {
		u.OldestClaim = oldestClaim
		u.AckWait = time.Duration(g.Settings.AckWait) * time.Microsecond
	}
}

func segmentBytes(log storage.Log) (n int64) {
	for _, seg := range log.Segments() {
		n += seg.Bytes
	}
	return n
}
