// SPDX-License-Identifier: Apache-2.0

package host

// CopyCount returns the number of shards that the broker has open, as leader or follower. Unlike
// [Host.Copies] it touches no log, so a hung disk does not block it.
func (h *Host) CopyCount() (n int) {
	for _, s := range h.Shards() {
		if s.lease == nil { // a replicated shard is counted by its replica
			n++
		}
	}
	if c := h.cfg.Cluster; c != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		n += len(c.replicas)
	}
	return n
}
