// SPDX-License-Identifier: Apache-2.0

package host

import (
	"margay.dev/broker/internal/accounting/meter"
	"margay.dev/broker/internal/reading/historypool"
)

// This file connects the readers of history to the broker's [historypool.Pool].

// History returns the pool in which the broker works on history. It is nil in a simulation.
func (h *Host) History() *historypool.Pool { return h.history }

func (h *Host) historyMetrics(on meter.Set) {
	on.GaugeFunc("margay_history_waiting", "Replays, searches and background jobs that wait for a permit of the history pool.", func() float64 {
		return float64(h.History().Waiting())
	})
	on.CounterFunc("margay_history_slices_total", "Times that a job got a permit of the history pool.", func() uint64 {
		return h.History().Granted()
	})
}
