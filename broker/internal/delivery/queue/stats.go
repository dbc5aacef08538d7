// SPDX-License-Identifier: Apache-2.0

package queue

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"margay.dev/broker/group"
	"margay.dev/wire"
)

// Stats holds counters shared by all lanes.
type Stats struct {
	Lanes      atomic.Int64
	Messages   atomic.Uint64                            // messages written
	Frames     atomic.Uint64                            // frames of messages written
	Bytes      atomic.Uint64                            // bytes of messages written
	Unreadable atomic.Uint64                            // messages released or rejected because they could not be read
	Asked      [wire.SettleErrorReply + 1]atomic.Uint64 // by op; see [Stats.Requested]
	Refused    atomic.Uint64                            // messages settled after their claim had ended
	// Waited and Worked observe, for a sample of messages, the seconds from ready to delivered and
	// from delivered to settled. Either may be nil.
	Waited, Worked prometheus.Observer
}

// Requested returns the counter of the messages that consumers asked to settle with op.
func (s *Stats) Requested(op wire.SettleOp) *atomic.Uint64 {
	if op == wire.SettleReply {
		op = wire.SettleAck
	}
	return &s.Asked[op]
}

// samples holds the unsettled messages of a lane that are being timed.
type samples struct{ out []sample }

type sample struct {
	shard      uint32
	deliveryID uint64
	at         time.Time
}

// maxSamples is how many messages of a lane are measured at a time.
const maxSamples = 16

// delivered observes the wait of the first message in h and starts timing its processing.
func (s *Stats) delivered(x *samples, shard uint32, h *group.Hand, now int64) {
	if len(h.Items) == 0 {
		return
	}
	first := &h.Items[0]
	if s.Waited != nil {
		s.Waited.Observe(max(0, time.Duration(now-first.At)*time.Microsecond).Seconds())
	}
	if s.Worked == nil {
		return
	}
	if len(x.out) == maxSamples { // the oldest may never be settled
		x.out = append(x.out[:0], x.out[1:]...)
	}
	x.out = append(x.out, sample{shard, first.HandOut, time.Now()})
}

// settled observes the processing time of the sampled messages in runs.
func (s *Stats) settled(x *samples, shard uint32, runs []wire.SettleRun) {
	x.out = slices.DeleteFunc(x.out, func(p sample) bool {
		for i := range runs {
			if r := &runs[i]; p.shard == shard && p.deliveryID >= r.HandOut && p.deliveryID-r.HandOut < uint64(r.Count) {
				s.Worked.Observe(time.Since(p.at).Seconds())
				return true
			}
		}
		return false
	})
}

func (s *Stats) wrote(messages, bytes int) {
	s.Messages.Add(uint64(messages))
	s.Frames.Add(1)
	s.Bytes.Add(uint64(bytes))
}
