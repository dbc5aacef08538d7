// SPDX-License-Identifier: Apache-2.0

package diskhealth

import (
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/wire/batch"
)

// recoveries are the logs that are being recovered or waiting for it.
type recoveries struct {
	permits  chan struct{} // holds one value for each log that is being recovered
	advanced atomic.Int64  // the uptime at which any recovery last made progress

	mu      sync.Mutex
	pending int       // logs that hold a permit or wait for one
	logged  time.Time // when the series began or was last logged
}

// BeginRecovery waits until another log may be replayed, and returns the function that ends the replay.
func (m *Monitor) BeginRecovery() (end func()) {
	m.countRecoveries(1)
	m.recoveries.permits <- struct{}{}
	began := m.cfg.Clock()
	return func() {
		m.cfg.Recovered(m.cfg.Clock().Sub(began))
		<-m.recoveries.permits
		m.noteRecoveryProgress()
		m.countRecoveries(-1)
	}
}

// WithProgress returns a visitor for a replay that reports each batch as progress. visit may be nil.
func (m *Monitor) WithProgress(visit func(batch.Batch) error) func(batch.Batch) error {
	if visit == nil {
		return nil
	}
	return func(b batch.Batch) error {
		m.noteRecoveryProgress()
		return visit(b)
	}
}

func (m *Monitor) noteRecoveryProgress() { m.recoveries.advanced.Store(int64(m.uptime())) }

// countRecoveries adjusts the count and logs it periodically. Storage logs the progress of a single
// slow recovery; this covers a long series of quick ones.
func (m *Monitor) countRecoveries(delta int) {
	r, now := &m.recoveries, m.cfg.Clock()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.pending == 0 {
		r.logged = now // a short series is not logged at all
	}
	r.pending += delta
	if now.Sub(r.logged) >= recoveryLogEvery {
		r.logged = now
		m.cfg.Logger.Info("recovering shards", "remaining", r.pending)
	}
}
