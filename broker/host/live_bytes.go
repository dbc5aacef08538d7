// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"

	"margay.dev/broker/shard"
)

// LiveBytes estimates the size of the records that the shard still needs: a cache's current values,
// a queue's unsettled messages and schedules, or a stream's retained records. Unlike the size of the
// files, it falls as soon as records are deleted, settled or trimmed.
func (s *Shard) LiveBytes(ctx context.Context) (int64, error) {
	v, log := s.View(), s.log.Load()
	switch {
	case log == nil:
		return 0, nil
	case s.cfg.KeepNewest && v.Keys != nil:
		return v.Keys.LiveBytes(), nil
	case s.cfg.KeepUnsettled && v.Groups > 0:
		var unsettled int64
		if err := s.Ask(ctx, func(c *shard.Core) { unsettled = c.UnsettledBytes(s.log.Load().ForCore()) }); err != nil {
			return 0, err
		}
		return unsettled + v.ScheduleBytes, nil
	}
	var retained int64
	for _, seg := range log.Segments() {
		switch start := v.Start.Offset; {
		case seg.BaseOffset >= start:
			retained += seg.Bytes
		case seg.NextOffset > start:
			retained += int64(float64(seg.Bytes) * float64(seg.NextOffset-start) / float64(seg.NextOffset-seg.BaseOffset))
		}
	}
	return retained, nil
}
