// SPDX-License-Identifier: Apache-2.0

package agent

import "margay.dev/wire/control"

// This file has what the agent does only for shards whose leader the control plane still elects.

// exceeding returns the promises that are above their shard's generation. Replicas that elect their
// leader are ahead of the catalog after each election, and report that in heartbeats.
func (c *catalog) exceeding(promises []control.Promise) (ahead []control.Promise) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range promises {
		if a, ok := c.shards[p.Shard]; ok && !a.Elects() && p.Generation > a.Generation {
			ahead = append(ahead, p)
		}
	}
	return ahead
}
