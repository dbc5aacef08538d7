// SPDX-License-Identifier: Apache-2.0

package host

import (
	"time"

	"margay.dev/broker/internal/historypool"
	"margay.dev/broker/internal/meter"
	"margay.dev/broker/replica"
)

// This file connects the readers of history to the broker's [historypool.Pool].

// liveFor is how long after a leader's append the broker counts as having live traffic.
const liveFor = time.Second

// History returns the pool in which the broker works on history. It is nil in a simulation.
func (h *Host) History() *historypool.Pool { return h.shards.history }

// SearchJob returns a job for one search of the log. A short search takes no slot.
func (s *Shard) SearchJob() *historypool.Job { return s.log.Job(historypool.Reading).Exempt() }

// ReplayJob returns a job for a subscriber that reads the log. One that begins near the tail takes no
// slot. wake is called when a refused job may continue, and must not block.
func (s *Shard) ReplayJob(wake func()) *historypool.Job {
	return s.log.History.Polling(s.log.Tenant, historypool.Reading, wake).Exempt()
}

var _ replica.History = replicaEnv{}

// MayReadHistory implements [replica.History].
func (e replicaEnv) MayReadHistory() bool { return e.r.catchUp.Try() }

// HasLiveTraffic implements [replica.History].
func (e replicaEnv) HasLiveTraffic() bool { return int64(e.c.cfg.Boot()) < e.c.liveUntil.Load() }

// noteAppend records that one of the broker's leaders has appended batches.
func (c *Cluster) noteAppend() {
	until := int64(c.cfg.Boot() + liveFor)
	if until-c.liveUntil.Load() > int64(liveFor/10) { // all cores share this word, so it is seldom written
		c.liveUntil.Store(until)
	}
}

func (h *Host) historyMetrics(on meter.Set) {
	on.GaugeFunc("margay_history_waiting", "Replays, searches and background jobs that wait for a slot of the history pool.", func() float64 {
		return float64(h.History().Waiting())
	})
	on.CounterFunc("margay_history_slices_total", "Times that a job got a slot of the history pool.", func() uint64 {
		return h.History().Granted()
	})
}
