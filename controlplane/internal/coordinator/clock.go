// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"slices"
	"time"

	"margay.dev/controlplane/internal/store"
)

// maxSkew is the difference between a broker's clock and this instance's that the status reports.
const maxSkew = 500 * time.Millisecond

// BrokerTime returns a time that most live brokers' clocks have passed, or zero if none is live.
func (c *Coordinator) BrokerTime() time.Time {
	var times []time.Time
	c.store.Cached(func(st *store.State) {
		for _, r := range c.fleet().live(st) {
			if r.Status != nil {
				times = append(times, r.Status.Time)
			}
		}
	})
	if len(times) == 0 {
		return time.Time{}
	}
	slices.SortFunc(times, time.Time.Compare)
	return times[(len(times)-1)/2]
}
