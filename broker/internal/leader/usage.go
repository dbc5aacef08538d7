// SPDX-License-Identifier: Apache-2.0

package leader

import (
	"cmp"
	"context"
	"slices"
	"time"

	"margay.dev/broker/group"
	"margay.dev/broker/internal/repair"
	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/wire/control"
	"margay.dev/wire/control/brokerapi"
)

// Usage measures the shard and its consumers, except whether a cursor is held. It waits for the
// shard's loop only if the shard is a queue or has consumers. It fails if the lease has lapsed.
func (s *Shard) Usage(ctx context.Context) (brokerapi.ShardUsage, error) {
	v := s.View()
	u := brokerapi.ShardUsage{Shard: s.Ref, Earliest: v.Start.Offset, Latest: v.Ceiling, Scattered: v.Placement.Scattered()}
	if log := s.log.Load(); log != nil {
		u.Bytes = segmentBytes(log)
	}
	gaps := s.gaps(&v)
	u.Skipped = int64(offsetsWithin(gaps, u.Earliest, u.Latest))
	if v.Tiered() {
		u.RemoteBytes, u.BacklogBytes = v.Manifest.Bytes, s.backlog(&v).Bytes
	}
	if s.cfg.KeepNewest && v.Keys != nil {
		u.Keys = new(int64(v.Keys.Len()))
	}
	var err error
	if u.LiveBytes, err = s.LiveBytes(ctx); err != nil {
		return u, err
	}
	if !s.cfg.KeepUnsettled && v.Cursors+v.Groups == 0 {
		if lapsed := s.CheckLease(); lapsed != nil {
			return u, lapsed
		}
		return u, nil
	}
	err = s.Ask(ctx, func(c *shard.Core) {
		u.Consumers = consumersOf(c, gaps)
		if s.cfg.KeepUnsettled {
			u.Depth, u.Unmatched = int64(c.Depth()), int64(c.Unmatched())
			for _, x := range u.Consumers {
				u.Dead += x.Dead
				u.Unrouted = u.Unrouted || x.Unrouted
			}
		}
	})
	if err != nil {
		return brokerapi.ShardUsage{}, err // the loop may still write to u
	}
	return u, nil
}

// gaps returns the ranges of offsets that have no records, ordered by their start. They may overlap.
func (s *Shard) gaps(v *shard.View) (gaps []group.Span) {
	if log := s.log.Load(); log != nil {
		gaps = repair.DeletedOffsets(log.Log)
	}
	if v.Tiered() {
		for h := range v.Manifest.Holes() {
			gaps = append(gaps, group.Span{From: h.From.Offset, To: h.To.Offset})
		}
	}
	slices.SortFunc(gaps, func(a, b group.Span) int { return cmp.Compare(a.From, b.From) })
	return gaps
}

// offsetsWithin counts the offsets of [from, to) that are in the result of [Shard.gaps].
func offsetsWithin(gaps []group.Span, from, to uint64) (n uint64) {
	for _, g := range gaps {
		begin, end := max(g.From, from), min(g.To, to)
		if begin < end {
			n += end - begin
			from = end
		}
	}
	return n
}

func consumersOf(c *shard.Core, gaps []group.Span) (all []brokerapi.ConsumerUsage) {
	v := c.View()
	for _, x := range c.Cursors() {
		next := min(v.Ceiling, max(x.Offset, v.Start.Offset))
		all = append(all, brokerapi.ConsumerUsage{
			Name: x.Name, Kind: control.ConsumerSubscription, Updated: time.UnixMicro(x.Updated).UTC(),
			Lag: int64(v.Ceiling - next - offsetsWithin(gaps, next, v.Ceiling)),
		})
	}
	for _, g := range c.GroupInfos() {
		all = append(all, brokerapi.ConsumerUsage{
			Name: g.Name, Kind: control.ConsumerGroup, Lag: int64(g.Ready + g.InFlight + g.Delayed), Active: len(g.Consumers) > 0,
			InFlight: int64(g.InFlight), Delayed: int64(g.Delayed), Dead: int64(g.Dead), Paused: g.Settings.Paused,
			Unrouted: g.Unrouted,
		})
	}
	return all
}

func segmentBytes(log storage.Log) (n int64) {
	for _, seg := range log.Segments() {
		n += seg.Bytes
	}
	return n
}
