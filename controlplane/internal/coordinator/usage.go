// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"time"

	"margay.dev/internal/brokerapi"
)

// usageElsewhere returns the quota usage that brokers other than node have recently reported.
func (c *Coordinator) usageElsewhere(node string) (usage []brokerapi.Usage) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for name, r := range c.reports {
		if name != node && time.Since(r.received) < brokerapi.HeartbeatLife {
			usage = append(usage, r.Usage...)
		}
	}
	return usage
}
