// SPDX-License-Identifier: Apache-2.0

package leader

import (
	"context"
	"sync"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/storage"
)

// LiveBytes estimates the size of the records that the shard still needs: a cache's current values,
// a queue's unsettled messages and schedules, or a stream's retained records in both tiers. Unlike
// the size of the files, it falls as soon as records are deleted, settled or trimmed.
func (s *Shard) LiveBytes(ctx context.Context) (int64, error) {
	v, log := s.View(), s.log.Load()
	switch {
	case log == nil:
		return 0, nil
	case s.cfg.KeepNewest && v.Keys != nil:
		return v.Keys.LiveBytes(), nil
	case s.cfg.KeepUnsettled && !v.Tiered():
		unsettled, err := s.unsettledBytes(ctx)
		return unsettled + v.ScheduleBytes, err
	}
	return retainedBytes(&v, log), nil
}

// measurePatience is how long a report waits for a queue's log to be read. It then gives an estimate.
const measurePatience = 250 * time.Millisecond

// unsettledBytes returns the size of the messages and replies that a queue keeps.
func (s *Shard) unsettledBytes(ctx context.Context) (int64, error) {
	var estimate int64
	var measured chan struct{} // nil if the log is not being read
	err := s.Ask(ctx, func(c *shard.Core) {
		var m *shard.Measure
		estimate, m = c.MeasureUnsettled(s.Now(), s.log.Load().ForCore())
		if m != nil {
			measured = make(chan struct{})
			s.groups.Measure(m, sync.OnceFunc(func() { close(measured) }))
		}
	})
	if err != nil {
		return 0, err
	}
	if measured == nil || s.inbox.simulated != nil { // a simulator runs the read only after this call
		return estimate, nil
	}
	select {
	case <-measured:
	case <-time.After(measurePatience):
		return estimate, nil
	case <-ctx.Done():
		return estimate, nil
	}
	var exact int64
	if err := s.Ask(ctx, func(c *shard.Core) { exact = c.UnsettledBytes(s.log.Load().ForCore()) }); err != nil {
		return 0, err
	}
	return exact, nil
}

// retainedBytes estimates the size of a stream from its start on. A segment that is in both tiers counts
// once.
func retainedBytes(v *shard.View, log storage.Log) (retained int64) {
	add := func(from, to uint64, bytes int64) {
		switch start := v.Start.Offset; {
		case from >= start:
			retained += bytes
		case to > start:
			retained += int64(float64(bytes) * float64(v.Records(start, to)) / float64(max(v.Records(from, to), 1)))
		}
	}
	if v.Tiered() {
		for _, row := range v.Manifest.Rows {
			add(row.FromOffset, row.ToOffset, row.SegmentBytes)
		}
	}
	uploaded := v.Manifest.End().Sequence
	for _, seg := range log.Segments() {
		if seg.BaseSequence >= uploaded {
			add(seg.BaseOffset, seg.NextOffset, seg.Bytes)
		}
	}
	return retained
}
